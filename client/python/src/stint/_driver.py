"""What the calls need of threads or of an event loop.

The calls are written once, as coroutines on a Driver. Those of the thread driver block instead of suspending, so
`run` completes them without an event loop.
"""

import functools
import inspect
import itertools
import math
import os
import secrets
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Iterable
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from ._log import ErrorLog
from ._nodes import parse_urls
from ._session import Call, Link, Session

if TYPE_CHECKING:
    from ._backlog import Backlog
    from ._calls import Line
    from ._unsettled import Unsettled

T = TypeVar("T")
Job = Coroutine[Any, Any, T]

# Receipts and leases also expire while this machine is suspended.
clock = time.monotonic
if hasattr(time, "CLOCK_BOOTTIME"):
    clock = functools.partial(time.clock_gettime, time.CLOCK_BOOTTIME)

# How much longer a receipt lives than its request is sent again, in seconds. The last attempt has that long to arrive.
RECEIPT_MARGIN = 2.0

SOCKET_TIMEOUT = 10.0  # seconds; the session decides when to give up, and this only lets an abandoned thread end


class Settings:
    def __init__(
        self,
        urls: str | Iterable[str],
        timeout: float,
        request_ids: bool,
        on_unsettled: Callable[["Unsettled"], object] | None,
        max_unsettled: int,
        flush_timeout: float,
    ) -> None:
        if not 0 < timeout <= 3600:
            raise ValueError(f"timeout is {timeout!r}: want seconds, above 0 and up to 3600")
        if not 0 < flush_timeout <= 3600:
            raise ValueError(f"flush_timeout is {flush_timeout!r}: want seconds, above 0 and up to 3600")
        if not isinstance(max_unsettled, int) or max_unsettled < 1:
            raise ValueError(f"max_unsettled is {max_unsettled!r}: want an integer from 1 on")
        if on_unsettled is not None and (not callable(on_unsettled) or inspect.iscoroutinefunction(on_unsettled)):
            raise TypeError("on_unsettled must be a plain function: it runs in a thread, perhaps after the event loop")
        self.on_unsettled, self.max_unsettled, self.flush_timeout = on_unsettled, max_unsettled, flush_timeout
        self.nodes = parse_urls(urls)
        self.timeout = timeout
        self.request_ids = request_ids
        self.receipt_ttl = period(timeout + RECEIPT_MARGIN)


def period(seconds: float) -> bytes:
    return b"%dms" % math.ceil(seconds * 1000)


class Event(Protocol):
    def set(self) -> None: ...

    async def wait(self, timeout: float | None = None) -> bool:
        """Returns whether the event is set."""


class Driver(ABC):
    """Runs the session of one process, or of one event loop."""

    lock: AbstractContextManager[Any]  # guards the session and `lines`

    def __init__(self, settings: Settings, backlog: "Backlog") -> None:
        self.settings = settings
        self.backlog = backlog
        self.clock = clock
        self.session = Session(settings.nodes, settings.timeout, self, lambda: self.clock())
        self.log = ErrorLog(clock)
        self.pid = os.getpid()
        self.lines: dict[tuple[bytes, bytes], Line] = {}
        self.renewals: set[Event] = set()  # setting one stops the renewal of a lease
        self.leasing: set[bytes] = set()  # the policies, without tiers, that the middleware has found to take leases
        self.seen: set[bytes] = set()  # those of which it has seen a row, and so knows whether they are
        self._prefix = secrets.token_urlsafe(12).encode()
        self._counter = itertools.count()

    def new_id(self) -> bytes:
        return b"%s%x" % (self._prefix, next(self._counter))

    def forked(self) -> bool:
        """Whether this is a child's copy of the driver, which must leave the parent's sockets and leases alone."""
        return os.getpid() != self.pid

    def may_wait(self) -> bool:
        """Whether the current thread may wait for a reply."""
        return True

    @abstractmethod
    def send(self, call: Call) -> None: ...

    @abstractmethod
    async def reply(self, call: Call) -> Any:
        """Waits for the reply to a call that was sent, and raises its error."""

    @abstractmethod
    async def sleep(self, seconds: float) -> None: ...

    @abstractmethod
    def event(self) -> Event: ...

    @abstractmethod
    def spawn(self, job: Job[None]) -> object:
        """Runs a job in the background. Closing the limiter waits for it."""

    @abstractmethod
    def dial(self, link: Link) -> None: ...

    @abstractmethod
    def wake(self, link: Link) -> None: ...

    @abstractmethod
    def hang_up(self, link: Link) -> None: ...

    @abstractmethod
    def start_ticks(self) -> None: ...


def run(job: Job[T]) -> T:
    """Completes a coroutine that never suspends."""
    try:
        job.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    job.close()
    raise RuntimeError("a blocking call was suspended: use AsyncLimiter with async functions")
