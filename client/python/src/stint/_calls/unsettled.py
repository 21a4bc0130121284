"""Reports of settlements that were given up: a line in the log, and a call of on_unsettled."""

import contextlib
from collections import deque
from collections.abc import Callable

from .._log import log
from .._unsettled import Unsettled
from .worker import Worker

MAX_REPORTS = 100_000  # max reports queued behind a blocked callback; further reports are only logged


class Reporter:
    """Runs on_unsettled in its own thread, so that a blocking callback delays neither callers nor retries."""

    def __init__(self, callback: Callable[[Unsettled], object] | None, expects_more: Callable[[], bool]) -> None:
        self._callback, self._expects_more = callback, expects_more
        self._worker = Worker(self._deliver_reports)
        self.reports: deque[Unsettled] = deque()  # a report is removed only after its callback has returned

    def report(self, record: Unsettled, in_thread: bool) -> None:
        cause = f": {str(record.error)!r}" if record.error else ""
        verdict = "perhaps not settled" if record.maybe_applied else "not settled"
        charged = "unknown" if record.charged is None else record.charged
        at = record.reserved_at.isoformat(timespec="milliseconds").replace("+00:00", "Z")
        id = record.id if record.id.isprintable() else repr(record.id)  # the application may have chosen the ID
        request = f"key {record.key!r}, ID {id}, cost {record.cost}, charged {charged}, reserved at {at}"
        log(f"{verdict} ({record.reason}): {request}{cause}")
        if self._callback is None or len(self.reports) >= MAX_REPORTS:
            return
        if in_thread and self.wake():
            self.reports.append(record)
            self._worker.wake()
        else:
            self._run_callback(record)

    def wake(self) -> bool:
        """Starts the thread before it is needed, because starting a thread can fail during interpreter exit."""
        return self._callback is not None and self._worker.wake()

    def _deliver_reports(self) -> float | None:
        while self.reports:
            self._run_callback(self.reports[0])
            self.reports.popleft()
        return 1.0 if self._expects_more() else None

    def _run_callback(self, record: Unsettled) -> None:
        assert self._callback is not None
        try:
            self._callback(record)
        except BaseException as error:  # SystemExit would end the thread
            with contextlib.suppress(Exception):
                log(f"on_unsettled has failed: {error!r}")
