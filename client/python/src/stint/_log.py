"""The package's log. Its lines are errors and warnings, so they show without any logging setup."""

import logging
from collections.abc import Callable

LOG_INTERVAL = 10.0  # seconds between lines about one kind of error


def log(message: object, level: int = logging.ERROR) -> None:
    # The logger is not created at import time, because dictConfig and fileConfig disable existing loggers, and Django
    # runs them after the import.
    logging.getLogger("stint").log(level, "stint: %s", message)


class ErrorLog:
    """Logs each kind of error at most once per LOG_INTERVAL, so that an outage does not flood the log."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        # By kind: when the next line is allowed, and how many errors were suppressed.
        self._kinds: dict[object, tuple[float, int]] = {}

    def write(self, error: Exception, effect: str) -> None:
        self.write_line((type(error), effect), f"{effect}: {type(error).__name__}: {error}", logging.ERROR)

    def write_line(self, kind: object, line: str, level: int) -> None:
        # There is no lock, because a fork could copy it while it is held. A race only affects a log line or a count.
        now = self._now()
        due, left_out = self._kinds.get(kind, (now, 0))
        if now < due:
            self._kinds[kind] = due, left_out + 1
            return
        self._kinds[kind] = now + LOG_INTERVAL, 0
        more = f" ({left_out} more since the last line)" if left_out else ""
        log(line + more, level)
