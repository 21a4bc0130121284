"""The blocks and bans that a limiter has seen in replies. They stay in force while no node decides.

There is no lock, because a fork could copy it while it is held. Each change is a single operation on a dict.
"""

import contextlib
import hashlib
import math
import re
from collections import OrderedDict
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from .._names import counter_name
from .._result import FAILURE_MODES, REASON, WAIT_MS, Result
from .arguments import Entry
from .blocked import make_blocked_result

MAX_ENTRIES = 16_384  # in each table. Beyond it, a new entry replaces the one that was seen least recently
MAX_NAME = 128  # bytes. A longer name is hashed, so that long keys take no extra memory
SAME_END = 1.0  # seconds. Two replies whose blocks end this close together show the same block

# The argument of UNLESSBLOCKED, and for IPv6 also its /64, which is known to be blocked only if it was denied as a key.
# Empty for a check without that option.
Addresses = tuple[bytes, ...]

_ADDRESS = re.compile(rb"[0-9a-fA-F]*[.:][0-9a-fA-F.:/]+")


class _Block(NamedTuple):
    row: list[Any]
    until: float  # in clock time


class BlockCache:
    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._keys: OrderedDict[bytes, _Block] = OrderedDict()
        # A table of their own, so that the many addresses of one blocked network cannot evict keys.
        self._addresses: OrderedDict[bytes, _Block] = OrderedDict()

    def review_result(self, entries: Sequence[Entry], result: Result, addresses: Addresses = ()) -> Result | None:
        """Learns from a reply. Returns the denial that replaces it, if a failure mode has missed a known block.

        With `addresses`, the caller must record the blocks of `find_unexplained`.
        """
        if result.allowed and not self._keys and not self._addresses:
            return None
        undecided = False
        for (policy, key, _), row in zip(entries, result._rows, strict=False):
            if row[REASON] in FAILURE_MODES:
                undecided = True
            else:
                self._learn_from_row(policy, key, row, addresses)
        return self.find_denial(entries, addresses, result) if undecided and result.status != 429 else None

    def find_denial(
        self, entries: Sequence[Entry], addresses: Addresses = (), result: Result | None = None
    ) -> Result | None:
        """Returns a denial if a limit that `result` has not decided has a known block or ban."""
        blocked: dict[int, list[Any]] = {}
        for i, (policy, key, _) in enumerate(entries):
            is_decided = result is not None and result._rows[i][REASON] not in FAILURE_MODES
            block = None if is_decided else self._find_for_caller(policy, key, addresses)
            if block is not None:
                left = block.until - self._clock()
                wait_ms = -1 if left == math.inf else max(math.ceil(left * 1000), 1)
                blocked[i] = [policy, *block.row[1:WAIT_MS], wait_ms, wait_ms, *block.row[REASON:]]
        return make_blocked_result(entries, blocked, result) if blocked else None

    def find_unexplained(self, entries: Sequence[Entry], result: Result, addresses: Addresses) -> list[int]:
        """Returns the limits whose block may be on the key or on the address, and matches no known block of either."""
        unexplained = []
        for i, ((policy, key, _), row) in enumerate(zip(entries, result._rows, strict=False)):
            if row[REASON] == b"blocked" and key != addresses[0]:
                until = self._find_end(row)
                known = [self._find_block(policy, subject) for subject in (key, *addresses)]
                if not any(block and math.isclose(block.until, until, rel_tol=0, abs_tol=SAME_END) for block in known):
                    unexplained.append(i)
        return unexplained

    def record_block(self, policy: bytes, subject: bytes, row: list[Any]) -> None:
        """Records the block or ban of a key or an address."""
        self._add(self._addresses if _ADDRESS.fullmatch(subject) else self._keys, _make_name(policy, subject), row)

    def record_pair(self, policy: bytes, key: bytes, address: bytes, row: list[Any]) -> None:
        """Records a block for a key from one address, when it is not known which of the two is blocked."""
        self._add(self._addresses, _make_name(policy, _join_pair(key, address)), row)

    def forget_block(self, policy: bytes, subject: bytes) -> None:
        """Forgets the block of a key or an address. A ban stays."""
        if self._find_block(policy, subject) is not None:
            self._forget(_make_name(policy, subject))

    def forget_ban(self, policy: bytes, key: bytes) -> None:
        """Forgets the ban of a key. A block stays."""
        if self._find_block(policy, key) is None:
            self._forget(_make_name(policy, key))

    def clear(self) -> None:
        self._keys.clear()
        self._addresses.clear()

    def _learn_from_row(self, policy: bytes, key: bytes, row: list[Any], addresses: Addresses) -> None:
        reason = row[REASON]
        if reason == b"blocked":
            if not addresses or addresses[0] == key:
                self.record_block(policy, key, row)
        elif reason == b"banned":
            if row[WAIT_MS] >= 0:  # otherwise the cost exceeds the limit, and the row does not say when the ban ends
                self.record_block(policy, key, row)
        elif reason != b"repeat" and (self._keys or self._addresses):
            self._forget(_make_name(policy, key))
            if addresses and self._addresses:
                for subject in (*addresses, _join_pair(key, addresses[0])):
                    self.forget_block(policy, subject)

    def _find_for_caller(self, policy: bytes, key: bytes, addresses: Addresses) -> _Block | None:
        """A ban of an address applies only where that address is the key."""
        found = self._find(policy, key)
        for subject in (*addresses, _join_pair(key, addresses[0])) if addresses else ():
            found = found or self._find_block(policy, subject)
        return found

    def _find_block(self, policy: bytes, subject: bytes) -> _Block | None:
        found = self._find(policy, subject)
        return found if found is not None and found.row[REASON] == b"blocked" else None

    def _find(self, policy: bytes, subject: bytes) -> _Block | None:
        name = _make_name(policy, subject)
        found = self._keys.get(name) or self._addresses.get(name)
        if found is None or found.until > self._clock():
            return found
        self._forget(name)
        return None

    def _add(self, table: OrderedDict[bytes, _Block], name: bytes, row: list[Any]) -> None:
        table[name] = _Block(row, self._find_end(row))
        with contextlib.suppress(KeyError):  # another thread has removed the entry
            table.move_to_end(name)
            if len(table) > MAX_ENTRIES:
                table.popitem(last=False)

    def _forget(self, name: bytes) -> None:
        self._keys.pop(name, None)
        self._addresses.pop(name, None)

    def _find_end(self, row: list[Any]) -> float:
        wait_ms: int = row[WAIT_MS]
        return math.inf if wait_ms < 0 else self._clock() + wait_ms / 1000


def _make_name(policy: bytes, subject: bytes) -> bytes:
    name = counter_name(policy, subject)
    return hashlib.sha256(name).digest() if len(name) > MAX_NAME else name


def _join_pair(key: bytes, address: bytes) -> bytes:
    return b"%s\n%s" % (address, key)
