"""Reports of settlements that were given up: a line in the log, and a call of on_unsettled."""

import contextlib
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime

from ._errors import StintError
from ._log import log
from ._settlement import Reason
from ._worker import Worker

MAX_REPORTS = 100_000  # that wait for a callback that blocks; further ones are only logged


@dataclass(frozen=True, slots=True)
class Unsettled:
    """A final cost that may not have reached the server. `key`, `id` and `cost` are the arguments of its SETTLE."""

    key: str  # as in "tokens:acme"; bytes that are not UTF-8 become surrogate escapes
    id: str
    cost: int  # 0 for a cancellation
    reason: Reason
    error: StintError | None  # of the last attempt that failed
    maybe_applied: bool  # a reply was lost, so the server may have this cost after all
    charged: int | None  # what the bill has without the settlement; None if that is not known
    reserved_at: datetime  # in UTC; it tells in which period the request counts


class Reporter:
    """Calls the callback in a thread of its own, so that one that blocks stops neither callers nor retries."""

    def __init__(self, callback: Callable[[Unsettled], object] | None, expects_more: Callable[[], bool]) -> None:
        self._callback, self._expects_more = callback, expects_more
        self._worker = Worker(self._deliver)
        self.reports: deque[Unsettled] = deque()  # the first stays until its call has returned

    def report(self, record: Unsettled, in_thread: bool) -> None:
        cause = f": {str(record.error)!r}" if record.error else ""
        verdict = "perhaps not settled" if record.maybe_applied else "not settled"
        charged = "unknown" if record.charged is None else record.charged
        at = record.reserved_at.isoformat(timespec="milliseconds").replace("+00:00", "Z")
        id = record.id if record.id.isprintable() else repr(record.id)  # the application may have given it
        request = f"key {record.key!r}, ID {id}, cost {record.cost}, charged {charged}, reserved at {at}"
        log(f"{verdict} ({record.reason}): {request}{cause}")
        if self._callback is None or len(self.reports) >= MAX_REPORTS:
            return
        if in_thread and self.wake():
            self.reports.append(record)
            self._worker.wake()
        else:
            self._call_back(record)

    def wake(self) -> bool:
        """Starts the thread ahead of the reports, because the exit may be too late for that."""
        return self._callback is not None and self._worker.wake()

    def _deliver(self) -> float | None:
        while self.reports:
            self._call_back(self.reports[0])
            self.reports.popleft()
        return 1.0 if self._expects_more() else None

    def _call_back(self, record: Unsettled) -> None:
        assert self._callback is not None
        try:
            self._callback(record)
        except BaseException as error:  # SystemExit would end the thread
            with contextlib.suppress(Exception):
                log(f"on_unsettled has failed: {error!r}")
