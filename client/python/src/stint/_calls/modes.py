"""The failure modes that a limiter has seen. The middleware applies them when no node replies."""

from .._names import strip_tier
from .._result import FAILURE_MODES, REASON, Result
from .arguments import Entry

# Once the cache has this many entries, it accepts only policies that the server has decided normally. Those policies
# exist, so their number is bounded, whereas a node that cannot decide may report a mode for any name.
MAX_UNDECIDED = 4096

MAX_PINNED = 10_000  # as many as a server can have. An application may make a route's limit in each request
MAX_WATCHED = 1024  # bounds the policies that functions have named, which a caller may be able to choose

CLOSED_MODES = (b"closed", b"local")  # a client cannot count locally, so it denies

INLINE = b":"  # the cache key of all inline limits, which share the server's default failure mode


class FailureModeCache:
    def __init__(self) -> None:
        self._closed: set[bytes] = set()  # policies, without tiers, whose last known failure mode is closed or local

    def learn_modes(self, entries: list[Entry], result: Result) -> None:
        for i, mode in enumerate(result._modes or ()):
            if mode in CLOSED_MODES:
                if len(self._closed) < MAX_UNDECIDED or result._rows[i][REASON] not in FAILURE_MODES:
                    self._closed.add(_cache_key(entries[i][0]))
            elif mode is not None and self._closed:
                self._closed.discard(_cache_key(entries[i][0]))

    def set_mode(self, policy: bytes, mode: bytes) -> None:
        if mode in CLOSED_MODES:
            self._closed.add(_cache_key(policy))
        else:
            self._closed.discard(_cache_key(policy))

    def clear(self) -> None:
        self._closed.clear()

    def fails_closed(self, entries: list[Entry]) -> bool:
        return any(_cache_key(policy) in self._closed for policy, _, _ in entries)


class WatchedPolicies:
    """The policies, without tiers, whose failure modes are kept up to date."""

    def __init__(self) -> None:
        self._pinned: set[bytes] = set()  # named as text by middleware, or by `require`
        self._seen: dict[bytes, bytes] = {}  # named by functions, by cache key

    def pin(self, policy: bytes) -> None:
        if len(self._pinned) < MAX_PINNED:
            self._pinned.add(strip_tier(policy))

    def add(self, policy: bytes) -> None:
        key = _cache_key(policy)
        if key not in self._seen and len(self._seen) < MAX_WATCHED:
            self._seen[key] = strip_tier(policy)

    def discard(self, policy: bytes) -> None:
        """Stops watching a policy that does not exist, unless it is pinned."""
        self._seen.pop(_cache_key(policy), None)

    def forget_requests(self) -> None:
        self._seen.clear()

    def snapshot(self) -> list[bytes]:
        return [*self._pinned.union(self._seen.copy().values())]


def _cache_key(policy: bytes) -> bytes:
    name = strip_tier(policy)
    return INLINE if INLINE in name else name
