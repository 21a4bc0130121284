"""Reports the running counts of a limiter's open reservations to the server, in one process.

The server settles a reservation that expires unsettled at its last report, so a killed process is billed for what it
has streamed. Reports have a thread and a connection of their own: they go on while an event loop is blocked, and delay
no other call. A failed report is made up by a later one, and is never logged.
"""

import math
import os
import threading
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NamedTuple

from .._calls.worker import Worker
from .._connection.endpoint import Command, Node
from .._connection.pipeline import Pipeline
from .._errors import StintError, Unavailable

BATCH = 64  # max reports per command
MAX_RATE = 2000  # max reports in any INTERVAL
MAX_EARLY = MAX_RATE // 2  # how many of them may be sent ahead of their round, so that older streams do not starve

# In seconds:
INTERVAL = 1.0  # between rounds
MIN_PAUSE = 0.05  # between writes, so that the first reports of a burst share their commands
REJECTED_PAUSE = 10.0  # after a rejection, as for a missing permission
FLUSH_TIMEOUT = 1.0  # how long closing and exiting wait for the last round
IDLE_TIMEOUT = 10.0  # time without reports after which the thread exits and the connection is closed


@dataclass(eq=False, slots=True)
class Report:
    """The reporting of one request on one counter."""

    name: bytes
    id: bytes
    expires_at: float  # the latest end of the receipt, in clock time
    read_count: Callable[[], int] | None  # None once reporting has stopped
    is_last: bool = False  # the reservation has ended without a settlement, so its count cannot change
    sent_count: int | None = None  # the count that was last written to a server, whatever the reply
    resend_at: float = -math.inf  # when to send `sent_count` again; never once the server has accepted it

    def is_finished(self, now: float) -> bool:
        is_delivered = self.is_last and self.resend_at == math.inf
        return self.read_count is None or is_delivered or now >= self.expires_at

    def is_due(self, now: float) -> bool:
        read_count = self.read_count
        return read_count is not None and (now >= self.resend_at or read_count() != self.sent_count)


class _Write(NamedTuple):
    at: float
    reports: int
    early: int  # how many of `reports` were sent ahead of their round


class ReportSender:
    """Sends a new report at once, and then visits all reports in a round once a second.

    If a round exceeds MAX_RATE, the next round goes on where it has stopped.
    """

    def __init__(self, nodes: list[Node], clock: Callable[[], float], lock: threading.RLock) -> None:
        self._clock, self._lock = clock, lock
        self._pid = os.getpid()
        self._pipeline = Pipeline(nodes, clock)
        self._worker = Worker(self.run_step)
        self._active: set[Report] = set()  # the queues drop a stopped report only when they reach it
        self._new: deque[Report] = deque()
        self._rotation: deque[Report] = deque()  # the least recently visited first
        self._writes: deque[_Write] = deque()  # those of the last INTERVAL
        self._round_at = self._paused_until = self._linger_until = -math.inf
        self._flush_until: float | None = None  # set during a flush
        self._step_pending = False  # the worker will look at `_new` soon, so `add` need not wake it

    def add(self, reports: list[Report]) -> None:
        if not reports:
            return
        self._active.update(reports)
        self._new.extend(reports)
        self._linger_until = self._clock() + IDLE_TIMEOUT
        if not self._step_pending or not self._worker.running:
            self._step_pending = True
            self._worker.wake()

    def stop(self, report: Report) -> bool:
        """Stops the reporting, and returns whether any count has been sent."""
        with self._lock:
            report.read_count = None
            self._active.discard(report)
            return report.sent_count is not None

    def flush(self) -> None:
        """Starts a round now. Reports of reservations that have ended are given up after it."""
        if self._worker.running:
            self._linger_until = -math.inf
            self._pipeline.end_backoff()
            self._flush_until = self._clock() + FLUSH_TIMEOUT
            self._worker.wake()

    def is_flushing(self) -> bool:
        until = self._flush_until
        return until is not None and self._clock() < until and bool(self._active)

    def run_step(self) -> float | None:
        """Sends the reports that are due. Returns the seconds until the next step, or None to end the thread."""
        now, flush_until = self._clock(), self._flush_until
        while self._writes and self._writes[0].at + INTERVAL <= now:
            self._writes.popleft()
        if self._active and self._writes and now < self._writes[-1].at + MIN_PAUSE:
            return self._writes[-1].at + MIN_PAUSE - now
        self._step_pending = False
        if now >= self._paused_until:
            visited_all = self._send_due(now, is_round=flush_until is not None or now >= self._round_at)
            if flush_until is not None and now < flush_until and not visited_all:
                return MIN_PAUSE
        if flush_until is not None:
            self._end_flush()
        now = self._clock()
        if not self._active and now >= self._linger_until:
            self._pipeline.close()
            return None
        return max(self._round_at - now, self._paused_until - now, MIN_PAUSE)

    def _send_due(self, now: float, is_round: bool) -> bool:
        """Returns whether this was a round that has visited every report."""
        budget = MAX_RATE - sum(write.reports for write in self._writes)
        early_budget = MAX_EARLY - sum(write.early for write in self._writes)
        waiting = len(self._rotation)
        due, _ = self._visit(self._new, len(self._new), min(budget, early_budget), now)
        early, visited_all = len(due), False
        if is_round:
            changed, visited_all = self._visit(self._rotation, waiting, budget - early, now)
            due += changed
            visited_all = visited_all and not self._new
            self._rotation.extend(self._new.popleft() for _ in range(len(self._new)))
        sent_at = self._send(due, early) if due else now
        if is_round:
            self._round_at = sent_at + INTERVAL
        return visited_all

    def _visit(self, queue: deque[Report], count: int, budget: int, now: float) -> tuple[list[Report], bool]:
        """Moves the first `count` reports to the end of the rotation, but stops once `budget` of them are due.

        Returns those that are due, and whether it has visited all `count`.
        """
        due: list[Report] = []
        for _ in range(count):
            if len(due) >= budget:
                return due, False
            report = queue.popleft()
            if report.is_finished(now):
                self.stop(report)
                continue
            self._rotation.append(report)
            if report.is_due(now):
                due.append(report)
        return due, True

    def _send(self, reports: list[Report], early: int) -> float:
        """Returns the time of the write, or of the failure to connect."""
        self._pipeline.discard_if_closed()
        try:
            self._pipeline.connect()
        except StintError:
            return self._clock()
        entries = [(report, count) for report in reports if (count := self._take_count(report)) is not None]
        batches = [entries[start : start + BATCH] for start in range(0, len(entries), BATCH)]
        commands = [_make_command(batch) for batch in batches]
        write = _Write(self._clock(), len(entries), early)
        self._writes.append(write)
        # One write has all commands, so that they wait together for a disk or for a lost shard. Their replies are small
        # enough for the socket's buffers. A command with keys of a lost shard still applies to the other shards.
        replies = self._pipeline.round_trip(commands)
        if os.getpid() == self._pid:  # greenlets survive a fork
            for batch, (reply, _) in zip(batches, replies, strict=True):
                self._apply_reply([report for report, _ in batch], reply)
        return write.at

    def _take_count(self, report: Report) -> int | None:
        with self._lock:
            read_count = report.read_count
            if read_count is None:
                return None
            report.sent_count, report.resend_at = read_count(), -math.inf
            return report.sent_count

    def _apply_reply(self, reports: list[Report], reply: Any) -> None:
        if isinstance(reply, Unavailable):
            return
        retry_at = self._clock() + REJECTED_PAUSE
        if isinstance(reply, StintError):
            self._paused_until = retry_at
            return
        # A server without room for a report may have some later.
        for report, stored in zip(reports, reply if isinstance(reply, list) else [reply], strict=False):
            report.resend_at = math.inf if stored == 1 else retry_at

    def _end_flush(self) -> None:
        for report in self._active.copy():
            if report.is_last:
                self.stop(report)
        self._pipeline.close()
        self._flush_until = None


def _make_command(batch: list[tuple[Report, int]]) -> Command:
    return b"SETTLE", *(arg for report, count in batch for arg in (report.name, report.id, count)), b"REPORT"
