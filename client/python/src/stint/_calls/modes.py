"""The failure modes that a limiter has seen. The middleware applies them when no node replies."""

from weakref import WeakKeyDictionary

from .._names import strip_tier
from .._result import FAILURE_MODES, REASON, Result
from .arguments import Entry

# Once the cache has this many entries, it accepts only policies that the server has decided normally. Those policies
# exist, so their number is bounded, whereas a node that cannot decide may report a mode for any name.
MAX_UNDECIDED = 4096

INLINE = b":"  # the cache key of all inline limits, which share the server's default failure mode


class FailureModeCache:
    def __init__(self) -> None:
        self._closed: set[bytes] = set()  # policies, without tiers, whose last known failure mode is closed or local

    def learn_modes(self, entries: list[Entry], result: Result) -> None:
        for i, mode in enumerate(result._modes or ()):
            if mode == b"closed" or mode == b"local":
                if len(self._closed) < MAX_UNDECIDED or result._rows[i][REASON] not in FAILURE_MODES:
                    self._closed.add(_cache_key(entries[i]))
            elif mode is not None and self._closed:
                self._closed.discard(_cache_key(entries[i]))

    def fails_closed(self, entries: list[Entry]) -> bool:
        return any(_cache_key(entry) in self._closed for entry in entries)


def _cache_key(entry: Entry) -> bytes:
    name = strip_tier(entry[0])
    return INLINE if INLINE in name else name


_modes: "WeakKeyDictionary[object, FailureModeCache]" = WeakKeyDictionary()


def mode_cache_for(limiter: object) -> FailureModeCache:
    return _modes.setdefault(limiter, FailureModeCache())
