"""One request that meets a counter in several layers of middleware is charged once, at the highest cost."""

import re
from collections.abc import Iterable, MutableMapping, Sequence
from typing import Any

from .._calls.arguments import Entry
from .._names import strip_tier
from .._result import REASON, Result

Field = tuple[str, str]

STORE_KEY = "stint.layers"  # in the scope or the environ
LISTS = ("ratelimit", "ratelimit-policy")  # the fields that have an item for each policy
NOT_CHARGED = (b"open", b"error")  # the reasons of limits that pass without a decision

_ITEM = re.compile(r'("(?:[^"\\]|\\.)*")(?:[^,"]|"[^"]*")*')


class RequestCharges:
    """What the layers have done with one request."""

    free: bool | None = None  # of a preflight, once a layer knows

    def __init__(self, layer: object) -> None:
        self.layers = [layer]
        self.unchecked: dict[object, bool] = {}  # by limiter: whether a preflight has gone first
        self._charges: list[tuple[object, Sequence[Entry]]] = []  # each with its limiter

    @classmethod
    def register_layer(cls, store: MutableMapping[str, Any], layer: object) -> "RequestCharges":
        """A layer that has taken part before meets a subrequest with a copy of the store, which pays for itself."""
        record: RequestCharges | None = store.get(STORE_KEY)
        if record is None or layer in record.layers:
            record = store[STORE_KEY] = cls(layer)
        else:
            record.layers.append(layer)
        return record

    @classmethod
    def note_skipped_layer(cls, store: MutableMapping[str, Any], layer: object) -> None:
        """For a layer that skips. It starts no record, which the subrequests of a batch would share."""
        record: RequestCharges | None = store.get(STORE_KEY)
        if record is not None and layer in record.layers:
            del store[STORE_KEY]
        elif record is not None:
            record.layers.append(layer)

    def subtract_charges(self, limiter: object, entries: list[Entry]) -> list[Entry]:
        """Returns what is still due. Another tier has another limit, so it is checked even if nothing is."""
        if not self._charges:
            return entries
        charged = [entry for owner, earlier in self._charges if owner is limiter for entry in earlier]
        due = []
        for policy, key, cost in entries:
            same = [entry for entry in charged if entry[1] == key and strip_tier(entry[0]) == strip_tier(policy)]
            rest = cost - sum(entry[2] for entry in same)
            if rest > 0 or all(entry[0] != policy for entry in same):
                due.append((policy, key, max(rest, 0)))
        return due

    def record_charges(self, limiter: object, entries: list[Entry], result: Result) -> Sequence[Entry]:
        """Returns what a check has charged."""
        if not result.allowed:
            return ()
        charged = [entries[i] for i, row in enumerate(result._rows) if row[REASON] not in NOT_CHARGED]
        self._charges.append((limiter, charged))
        return charged

    def forget_leases(self, limiter: object, charged: Sequence[Entry], leasing: set[bytes]) -> None:
        """A layer that comes after the end of a lease, as in a fallback to another application, takes its own."""
        kept = [entry for entry in charged if strip_tier(entry[0]) not in leasing]
        self._charges = [(limiter, kept) if charge[1] is charged else charge for charge in self._charges]


def drop_superseded_fields(fields: list[Field], present: Iterable[Field]) -> list[Field]:
    """Returns a layer's fields without what the response has from an inner layer, whose check is the later one."""
    later: dict[str, str] = {}
    for name, value in present:
        later[name.lower()] = f"{later.get(name.lower(), '')},{value}"
    kept = []
    for name, value in fields:
        inner = later.get(name.lower())
        if inner is None:
            kept.append((name, value))
        elif name.lower() in LISTS:
            policies = set(_ITEM.findall(inner))
            items = [item[0] for item in _ITEM.finditer(value) if item[1] not in policies]
            kept += [(name, ", ".join(items))] if items else []
    return kept
