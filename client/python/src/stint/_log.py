"""The package's log. Its lines are errors and warnings, so they show without any logging setup."""

import logging
from collections.abc import Callable

LOG_INTERVAL = 10.0  # seconds between lines about one kind of error


def log(message: object, level: int = logging.ERROR) -> None:
    # Not looked up on import: dictConfig and fileConfig disable the loggers that exist, and Django runs them later.
    logging.getLogger("stint").log(level, "stint: %s", message)


class ErrorLog:
    """Logs each kind of error once in a while, because an outage fails every request and would bury its own cause."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._kinds: dict[object, tuple[float, int]] = {}  # the time of the next line, and errors left out

    def write(self, error: Exception, effect: str) -> None:
        self.write_line((type(error), effect), f"{effect}: {type(error).__name__}: {error}", logging.ERROR)

    def write_line(self, kind: object, line: str, level: int) -> None:
        # Without a lock, which a fork could copy while it is held. A race costs a line or a count.
        now = self._now()
        due, left_out = self._kinds.get(kind, (now, 0))
        if now < due:
            self._kinds[kind] = due, left_out + 1
            return
        self._kinds[kind] = now + LOG_INTERVAL, 0
        more = f" ({left_out} more since the last line)" if left_out else ""
        log(line + more, level)
