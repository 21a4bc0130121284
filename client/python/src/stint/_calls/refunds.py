"""Sends the middleware's refunds in the background, so that no response waits for one.

REFUND is not idempotent, so a refund is written to a connection at most once. SETTLE could be retried, but only while
the server has the check's receipt, which a slow response outlives.
"""

import math
import os
import threading
from collections import deque
from collections.abc import Callable, Iterator
from typing import NamedTuple

from .._clock import clock, format_duration
from .._connection.endpoint import Command
from .._connection.pipeline import Pipeline
from .._connection.settings import Settings
from .._errors import Overloaded, StintError, Unavailable
from .._log import ErrorLog, log
from .worker import Worker

BATCH = 128  # max refunds per write

# In seconds:
DIAL_PAUSE = 0.05  # between attempts to connect
IDLE_TIMEOUT = 10.0  # time without work after which the thread exits and the connection is closed
MIN_AGE = 0.001  # to the server, an age of 0 means that the request is unknown

FAILED = "a refund has failed, so the request may stay charged"


class Refund(NamedTuple):
    counter: bytes
    units: int
    taken: int  # units that the check has charged, less earlier refunds
    checked_at: float  # clock time before the check's first attempt

    def make_command(self, now: float) -> Command:
        """With AGE and OF, the server keeps the units that have refilled, or that belong to a past window."""
        age = max(now - self.checked_at, MIN_AGE)
        return b"REFUND", self.counter, self.units, b"AGE", format_duration(age), b"OF", self.taken


class _Queued(NamedTuple):
    refund: Refund
    deadline: float  # clock time until which the refund waits for a connection


class RefundQueue:
    """A bounded queue with a thread and a connection of its own, so that refunds never hold up settlements."""

    def __init__(self, settings: Settings, is_exiting: Callable[[], bool]) -> None:
        self._settings, self._is_exiting = settings, is_exiting
        self._pid = os.getpid()
        self._pipeline = Pipeline(settings.nodes, clock)
        self._worker = Worker(self._run_step)
        self._log = ErrorLog(clock)
        self._lock = threading.RLock()  # reentrant, because a signal handler may close the limiter
        self._queue: deque[_Queued] = deque()
        self._in_flight = 0  # refunds that have left the queue and await their replies
        self._linger_until = -math.inf

    def add(self, refund: Refund) -> None:
        """Queues a refund without waiting."""
        if self._is_exiting():
            self._log.write(Unavailable("the process is exiting"), FAILED)
        elif len(self._queue) >= self._settings.max_unsettled:
            self._log.write(Overloaded(f"the queue is at max_unsettled, {self._settings.max_unsettled}"), FAILED)
        else:
            now = clock()
            self._linger_until = now + IDLE_TIMEOUT
            self._queue.append(_Queued(refund, now + self._settings.timeout))
            self._worker.wake()

    def flush(self, deadline: float) -> Iterator[None]:
        """Waits for the refunds until `deadline`, and logs those that are left. The caller sleeps at each yield."""
        while unfinished := self._count_unfinished():
            if clock() >= deadline:
                with self._lock:
                    self._queue.clear()
                log(f"{FAILED}: the limiter was closed, and flush_timeout has passed with {unfinished} unconfirmed")
                break
            if not self._worker.running and not self._worker.wake():
                self._run_step()
            yield
        self._linger_until = -math.inf
        if self._worker.running:
            self._worker.wake()

    def _count_unfinished(self) -> int:
        with self._lock:
            return len(self._queue) + self._in_flight

    def _run_step(self) -> float | None:
        """Runs one step of the worker, and returns the seconds until the next step, or None to end the thread."""
        if not self._queue:
            linger = self._linger_until - clock()
            if linger > 0:
                return linger
            self._pipeline.close()
            return None
        self._pipeline.discard_if_closed()
        try:
            self._pipeline.connect()
        except StintError as error:  # nothing was written, so the refunds can wait for the next attempt
            self._drop_overdue(error)
            return DIAL_PAUSE
        if os.getpid() == self._pid:  # greenlets survive a fork
            self._send_batch()
        return 0.0

    def _drop_overdue(self, error: StintError) -> None:
        now = clock()
        with self._lock:
            while self._queue and self._queue[0].deadline <= now:
                self._queue.popleft()
                self._log.write(error, FAILED)

    def _send_batch(self) -> None:
        with self._lock:
            self._in_flight = min(len(self._queue), BATCH)
            batch = [self._queue.popleft().refund for _ in range(self._in_flight)]
        try:
            now = clock()  # read just before the write, because too low an age would refund units that have refilled
            for reply, _ in self._pipeline.round_trip([refund.make_command(now) for refund in batch]):
                if isinstance(reply, StintError):
                    self._log.write(reply, FAILED)
        finally:
            self._in_flight = 0
