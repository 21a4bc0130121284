"""A runtime with the state that the calls on it share."""

import itertools
import secrets

from .._clock import clock
from .._connection.asyncio import LoopRuntime
from .._connection.runtime import Runtime
from .._connection.settings import Settings
from .._connection.threads import ThreadRuntime
from .._log import ErrorLog
from .backlog import Backlog
from .waiters import WaitQueue


class Driver(Runtime):
    # The reply to a grant waits for the server's disk, and so does every later command on its connection.
    grants: Runtime

    def __init__(self, settings: Settings, backlog: Backlog) -> None:
        super().__init__(settings)
        self.backlog = backlog
        self.log = ErrorLog(clock)
        self.wait_queues: dict[tuple[bytes, bytes], WaitQueue] = {}
        self.lease_policies: set[bytes] = (
            set()
        )  # the policies, without tiers, that the middleware has found to take leases
        self.seen_policies: set[bytes] = set()  # those of which it has seen a row, and so knows whether they are
        self._prefix = secrets.token_urlsafe(12).encode()
        self._counter = itertools.count()

    def new_id(self) -> bytes:
        return b"%s%x" % (self._prefix, next(self._counter))


class ThreadDriver(Driver, ThreadRuntime):
    """That of a Limiter in one process."""

    grants: ThreadRuntime

    def __init__(self, settings: Settings, backlog: Backlog) -> None:
        super().__init__(settings, backlog)
        self.grants = ThreadRuntime(settings)

    def close(self) -> None:
        try:
            super().close()
        finally:
            self.grants.close()


class LoopDriver(Driver, LoopRuntime):
    """That of an AsyncLimiter in the running event loop."""

    grants: LoopRuntime

    def __init__(self, settings: Settings, backlog: Backlog) -> None:
        super().__init__(settings, backlog)
        self.grants = LoopRuntime(settings)

    async def close(self) -> None:
        try:
            await super().close()
        finally:
            await self.grants.close()
