"""The options of a limiter."""

import inspect
from collections.abc import Callable, Iterable

from .._clock import format_duration
from .._unsettled import Unsettled
from .endpoint import parse_urls

# Seconds by which a receipt outlives its request's retry window. The last attempt has this long to reach the server.
RECEIPT_MARGIN = 2.0


class _Default(float):
    """Distinguishes the default value from the same number passed explicitly."""


DEFAULT_TIMEOUT: float = _Default(5.0)


class Settings:
    def __init__(
        self,
        urls: str | Iterable[str],
        timeout: float,
        request_ids: bool,
        on_unsettled: Callable[[Unsettled], object] | None,
        max_unsettled: int,
        flush_timeout: float,
    ) -> None:
        if not 0 < timeout <= 3600:
            raise ValueError(f"timeout is {timeout!r}: want seconds, above 0 and up to 3600")
        if not 0 < flush_timeout <= 3600:
            raise ValueError(f"flush_timeout is {flush_timeout!r}: want seconds, above 0 and up to 3600")
        if not isinstance(max_unsettled, int) or max_unsettled < 1:
            raise ValueError(f"max_unsettled is {max_unsettled!r}: want a positive integer")
        if on_unsettled is not None and (not callable(on_unsettled) or inspect.iscoroutinefunction(on_unsettled)):
            raise TypeError("on_unsettled must be a non-async function: it runs in a thread, outside the event loop")
        self.on_unsettled, self.max_unsettled, self.flush_timeout = on_unsettled, max_unsettled, flush_timeout
        self.nodes = parse_urls(urls)
        self.timeout = float(timeout)
        self.has_timeout = not isinstance(timeout, _Default)
        self.request_ids = request_ids
        self.receipt_ttl = format_duration(timeout + RECEIPT_MARGIN)
