"""The releases of leases that a node's failure mode `local` has granted.

Every node that was asked may hold such a lease, and a session changes nodes throughout an outage. So each node gets
each release once, ahead of its next checks. The reply is ignored: it is an error for as long as the outage lasts, and
the leases end with the outage.
"""

from collections import deque
from typing import Any

from .call import Call

MAX_PENDING = 4096  # for each node; the oldest release is dropped, and its lease is left to expire


class _NoWaiter:
    """Makes the session treat a call as one whose caller has gone, and so never resend it."""

    def done(self) -> bool:
        return True

    def set_result(self, result: Any, /) -> None:
        pass


class LocalRelease(Call):
    waiter = _NoWaiter()

    def __init__(self, name: bytes, id: bytes) -> None:
        super().__init__((b"RELEASE", name, id), len(name), 0.0)


class LocalReleases:
    def __init__(self, node_count: int) -> None:
        self._pending: list[deque[tuple[bytes, bytes]]] = [deque(maxlen=MAX_PENDING) for _ in range(node_count)]

    def add(self, name: bytes, id: bytes) -> None:
        """Needs no lock, so it is safe in any thread and in a finalizer."""
        for pending in self._pending:
            pending.append((name, id))

    def has_pending(self, node: int) -> bool:
        return bool(self._pending[node])

    def take_next(self, node: int) -> LocalRelease:
        return LocalRelease(*self._pending[node].popleft())
