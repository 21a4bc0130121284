"""Applies the option `refund` to a streamed WSGI response, whose status is not final until its first chunk."""

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from .._connection.runtime import run_sync
from .middleware import EXCEPTION_STATUS, RequestCheck


class RefundingBody:
    """A response body that reports the status to its RequestCheck when the server sends the status.

    A WSGI server holds the status back until the first chunk, and responds with 500 if the body raises before that.
    `get_status` returns None until the application has called start_response.
    """

    def __init__(self, body: Iterable[Any], check: RequestCheck, get_status: Callable[[], int | None]) -> None:
        self._body, self._check, self._get_status = body, check, get_status

    def __iter__(self) -> Iterator[Any]:
        try:
            for chunk in self._body:
                self._report_status()
                yield chunk
        except Exception:
            run_sync(self._check.refund_by_status(EXCEPTION_STATUS))
            raise
        self._report_status()

    def close(self) -> None:
        self._report_status()
        if hasattr(self._body, "close"):
            self._body.close()

    def _report_status(self) -> None:
        status = self._get_status() if self._check.refund_pending else None
        if status is not None:
            run_sync(self._check.refund_by_status(status))
