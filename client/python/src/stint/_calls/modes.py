"""The failure modes that a limiter has seen. The middleware applies them when no node replies."""

from weakref import WeakKeyDictionary

from .._names import strip_tier
from .._result import FAILURE_MODES, REASON, Result
from .arguments import Entry

# A node that cannot decide may give a mode to a name that is no policy. One that it has decided exists, so the server
# bounds those.
MAX_UNDECIDED = 4096

INLINE = b":"  # stands for all inline limits, which have the server's default mode


class FailureModeCache:
    def __init__(self) -> None:
        self._closed: set[bytes] = set()  # the policies, without tiers, that were last seen as closed or local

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
