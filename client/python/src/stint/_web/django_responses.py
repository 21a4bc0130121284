"""Applies a check to a Django response or exception: the denial, the headers, refunds, and the end of the leases."""

# mypy: disable-error-code="import-not-found, import-untyped"

import threading
import weakref
from collections.abc import AsyncIterator
from typing import Any

from asgiref.sync import sync_to_async
from django.core.exceptions import BadRequest, PermissionDenied, SuspiciousOperation
from django.core.signals import got_request_exception, request_finished, request_started
from django.http import Http404, HttpResponse, HttpResponseBase
from django.http.multipartparser import MultiPartParserError

from .._connection.runtime import run_sync
from .environ import LeaseHoldingBody
from .layers import LISTS
from .middleware import EXCEPTION_STATUS, EXPOSE, RequestCheck
from .refunding_body import RefundingBody

_RAISED_KEY = "stint.raised"  # in request.META: the checks whose view has raised, until the status is known
_ERROR_STATUSES = {
    Http404: 404,
    PermissionDenied: 403,
    BadRequest: 400,
    MultiPartParserError: 400,
    SuspiciousOperation: 400,
}

# By class, because gevent may replace threading.local after this import, as under gunicorn --preload. An instance of
# the original class would be shared by all requests of a worker.
_locals: dict[type, threading.local] = {}


def _get_open_checks() -> weakref.WeakSet[RequestCheck]:
    """Returns the checks of this thread's request whose response is yet to be rendered or streamed.

    After a disconnect or an error, Django may drop that response. The check's finalizer may run late, because REST
    framework's request and response form a cycle. Under ASGI too, each request has a thread, in which Django sends the
    signals. The references are weak, because Django sends no signal if the server raises for the response.
    """
    if threading.local not in _locals:
        _locals.setdefault(threading.local, threading.local())
    local = _locals[threading.local]
    if not hasattr(local, "checks"):
        local.checks = weakref.WeakSet()
    checks: weakref.WeakSet[RequestCheck] = local.checks
    return checks


class _Denial(HttpResponse):  # type: ignore[misc, unused-ignore]
    """A denial that merges its Access-Control-Expose-Headers with the value that django-cors-headers sets."""

    def __setitem__(self, name: str, value: Any) -> None:
        if name.lower() == EXPOSE.lower() and name in self:
            value = f"{value}, {self[name]}"
        super().__setitem__(name, value)


def make_denial(check: RequestCheck) -> Any:
    result = check.result
    if result.allowed:
        return None
    response = _Denial(check.denial_body, status=result.status, headers=check.denial_headers())
    # Suppress Django's error log for a 503, which by default emails the admins. This package already logs the outage.
    response._has_been_logged = result.status == 503
    return response


def finish_response(check: RequestCheck, request: Any, response: Any) -> Any:
    """Adds the headers, and arranges for any refund and for the leases to end.

    Blocks only if `check.refund_pending` or `check.hold` is set.
    """
    if not isinstance(response, HttpResponseBase):
        raise TypeError(
            f"the limited view has returned a {type(response).__name__}: want an HttpResponse. "
            "In Django Ninja, write @decorate_view(limit(...))"
        )
    if not getattr(response, "is_rendered", True):
        return _finish_after_rendering(check, request, response)
    if check.result.allowed:
        for name, value in check.response_headers(response.items()):
            is_list = name.lower() in LISTS and name in response
            response[name] = f"{response[name]}, {value}" if is_list else value
    if check.refund_pending:
        _report_status(check, request, response)
    if check.hold is not None and response.streaming:
        body_class = _LeaseHoldingAsyncBody if response.is_async else LeaseHoldingBody
        response.streaming_content = body_class(response.streaming_content, check)
        _get_open_checks().add(check)
    elif check.hold is not None:
        run_sync(check.end())
    return response


def _finish_after_rendering(check: RequestCheck, request: Any, response: Any) -> Any:
    """Defers finish_response for a template, which Django renders after the view's decorators have returned.

    This wraps `render`, because a post-render callback does not run if the template raises.
    """
    render = response.render
    if check.hold is not None:
        _get_open_checks().add(check)

    def render_and_finish() -> Any:
        vars(response).pop("render", None)  # a cache may pickle the response
        try:
            return finish_response(check, request, render())
        except BaseException as error:
            run_sync(check.end())
            _report_error(check, request, error)  # REST framework's view has already returned
            raise

    response.render = render_and_finish
    return response


def _report_status(check: RequestCheck, request: Any, response: Any) -> None:
    status = response.status_code
    is_wsgi = not hasattr(request, "scope")  # under ASGI, Django sends the status before it reads the body
    is_file = getattr(response, "file_to_stream", None) is not None  # a file stays unwrapped, for sendfile
    if response.streaming and is_wsgi and not response.is_async and not is_file:
        response.streaming_content = RefundingBody(response.streaming_content, check, lambda: status)
    else:
        run_sync(check.refund_by_status(status))


def end_after_error(check: RequestCheck, request: Any, error: BaseException) -> None:
    """Releases the leases, and gives the option `refund` the status that `error` becomes."""
    run_sync(check.end())
    if not check.refund_pending:
        return
    api_view = (getattr(request, "parser_context", None) or {}).get("view")  # set by REST framework
    if api_view is None:
        _report_error(check, request, error)
    else:
        _report_api_error(check, request, api_view)


def _report_error(check: RequestCheck, request: Any, error: BaseException) -> None:
    """Reports the status of an exception that goes to Django.

    Any other exception than a known 4xx counts as 500 only once Django reports it as unhandled. The application may
    still turn that exception into a 401, and a refund would then make wrong passwords free.
    """
    status = next((status for kind, status in _ERROR_STATUSES.items() if isinstance(error, kind)), None)
    if status is None:
        request.META.setdefault(_RAISED_KEY, []).append(check)
    else:
        run_sync(check.refund_by_status(status))


def _report_api_error(check: RequestCheck, request: Any, view: Any) -> None:
    """Waits for the response that this request's view of REST framework makes of the exception.

    The exception's own status is not final: the view turns 401 into 403 if it has no challenge to send, and the
    application may have its own exception handler.
    """
    handle_exception = view.handle_exception

    def handle_and_report(error: Exception) -> Any:
        try:
            response = handle_exception(error)
        except Exception as unhandled:
            _report_error(check, request, unhandled)
            raise
        run_sync(check.refund_by_status(response.status_code))
        return response

    view.handle_exception = handle_and_report


def _report_unhandled_error(request: Any = None, **_: object) -> None:
    for check in getattr(request, "META", {}).pop(_RAISED_KEY, ()):
        run_sync(check.refund_by_status(EXCEPTION_STATUS))


def _forget_open_checks(**_: object) -> None:
    """A test client can start a request in the thread of a stream that is still open."""
    _get_open_checks().clear()


def _end_open_checks(**_: object) -> None:
    checks = _get_open_checks()
    for check in list(checks):
        checks.discard(check)
        run_sync(check.end())


got_request_exception.connect(_report_unhandled_error)
request_started.connect(_forget_open_checks)
request_finished.connect(_end_open_checks)


class _LeaseHoldingAsyncBody:
    """An async LeaseHoldingBody. Django calls `close` in the request's thread, but not after an exception."""

    def __init__(self, body: AsyncIterator[bytes], check: RequestCheck) -> None:
        self._body, self._check = body, check

    def __aiter__(self) -> _LeaseHoldingAsyncBody:
        return self

    async def __anext__(self) -> bytes:
        try:
            return await anext(self._body)
        except Exception:  # includes StopAsyncIteration
            await sync_to_async(self.close)()
            raise

    def close(self) -> None:
        run_sync(self._check.end())
