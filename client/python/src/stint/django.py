"""Rate limiting for Django, as an entry of MIDDLEWARE with its options in the setting STINT.

The check always blocks. Under ASGI it runs in the request's thread, as Django's own middleware does, so that the
application's functions can use `request.user` and the ORM.
"""

# mypy: disable-error-code="import-not-found, import-untyped"

import asyncio
import inspect
import weakref
from collections.abc import AsyncIterator, Callable, Mapping
from typing import Any

from asgiref.sync import async_to_sync, iscoroutinefunction, markcoroutinefunction, sync_to_async
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.http import HttpResponse
from django.urls import is_valid_path

from ._connection.runtime import run_sync
from ._limiter import AsyncLimiter, Limiter
from ._web.environ import EnvironRequest, LeaseHoldingBody, wait_for_delay
from ._web.layers import LISTS
from ._web.middleware import EXPOSE, MiddlewareLayer, RequestCheck
from ._web.preflight import PreflightResponse, Routing
from ._web.refunding_body import RefundingBody
from ._web.request import SetupHints

__all__ = ["RateLimitMiddleware", "Request"]

_EXAMPLE = 'STINT = {"limiter": stint.Limiter("redis://localhost:6390"), "policy": "api"}'
_DEFAULTS = {
    "policy": None,
    "key": None,
    "cost": 1,
    "limits": None,
    "skip": None,
    "fail": None,
    "on_error": None,
    "refund": None,
}
_PROXY_FIX = (
    "Have your proxy set X-Forwarded-For. Under WSGI, wrap the application in Werkzeug's ProxyFix; "
    "under uvicorn, name the proxy in --forwarded-allow-ips"
)
_CORS_FIRST = "Put corsheaders.middleware.CorsMiddleware before stint.django.RateLimitMiddleware in MIDDLEWARE"
_NOT_FOUND = b"The requested resource was not found on this server."  # text of Django's default 404 page


class Request(EnvironRequest):
    """An HTTP request. `django` is the HttpRequest, with what earlier middleware has added, such as `user`."""

    _hints = SetupHints(
        no_address=_PROXY_FIX,
        proxy=f"{_PROXY_FIX}. Trust all your proxies, and not only the last",
        spoofable="Trust only your own proxies, in x_for of ProxyFix or in uvicorn's --forwarded-allow-ips",
        cors=_CORS_FIRST,
        preflights=f"Answer preflights before the limiter. {_CORS_FIRST}",
    )

    def __init__(self, request: Any) -> None:
        super().__init__(request.META)
        self.django = request
        self.path = request.path_info
        self._store = getattr(request, "scope", request.META)


class RateLimitMiddleware:
    """Checks each request, and responds to a denied request without calling later middleware or the view.

    STINT has the arguments of stint.wsgi.RateLimitMiddleware. Limiters and callbacks may be sync or async, under both
    WSGI and ASGI.
    """

    sync_capable = async_capable = True

    def __init__(self, get_response: Callable[[Any], Any]) -> None:
        self.get_response = get_response
        self._limiter, self._layer = _read_setting()
        self._is_async = iscoroutinefunction(get_response)
        if self._is_async:
            markcoroutinefunction(self)

    def __call__(self, request: Any) -> Any:
        if self._is_async:
            return self._call_async(request)
        checks: list[RequestCheck] = []
        try:
            self._begin_check(request, checks)
            if not checks:
                return self.get_response(request)
            wait_for_delay(checks[0])
            response = _make_denial(checks[0]) or self.get_response(request)
            return _finish_response(checks[0], request, response)
        except BaseException as error:
            _end_checks(checks, error)
            raise

    async def _call_async(self, request: Any) -> Any:
        checks: list[RequestCheck] = []  # an output parameter, because a cancelled task would not get a return value
        try:
            await sync_to_async(self._begin_check)(request, checks)
            if not checks:
                return await self.get_response(request)
            check = checks[0]
            if check.result.delay:
                await asyncio.sleep(check.result.delay)
            response = _make_denial(check) or await self.get_response(request)
            if check.preflight_pending or check.refund_pending or check.hold is not None:
                return await sync_to_async(_finish_response)(check, request, response)
            return _finish_response(check, request, response)
        except BaseException as error:
            # A disconnect cancels this task. The request's thread ends the check after finishing its current work.
            await sync_to_async(_end_checks)(checks, error)
            raise

    def _begin_check(self, request: Any, checks: list[RequestCheck]) -> None:
        check = run_sync(self._layer.new_check(self._limiter._driver(), Request(request)))
        if check is not None:
            checks.append(check)
            run_sync(check.begin())


def _read_setting() -> tuple[Limiter, MiddlewareLayer]:
    setting = getattr(settings, "STINT", None)
    if not isinstance(setting, Mapping):
        found = "missing" if setting is None else f"of type {type(setting).__name__}"
        raise ImproperlyConfigured(f"the setting STINT is {found}: want {_EXAMPLE}")
    options: dict[str, Any] = {**_DEFAULTS, **setting}
    limiter = options.pop("limiter", None)
    if unknown := [name for name in options if name not in _DEFAULTS]:
        raise ImproperlyConfigured(
            f"the setting STINT has the unknown key {unknown[0]!r}: want limiter, {', '.join(_DEFAULTS)}"
        )
    if not isinstance(limiter, Limiter | AsyncLimiter):
        # Do not print the value, which may be a URL with a password.
        found = "missing" if limiter is None else f"of type {type(limiter).__name__}"
        raise ImproperlyConfigured(f"the limiter in the setting STINT is {found}: want {_EXAMPLE}")
    for name, option in options.items():
        if inspect.iscoroutinefunction(option):
            options[name] = async_to_sync(option)
    try:
        layer = MiddlewareLayer(limiter, **options)
    except (TypeError, ValueError) as error:
        raise ImproperlyConfigured(f"the setting STINT is wrong: {error}") from None
    return limiter if isinstance(limiter, Limiter) else _make_blocking(limiter), layer


def _make_blocking(limiter: AsyncLimiter) -> Limiter:
    """Returns a Limiter that shares the settings and settlement queue of `limiter`. Either can flush the queue."""
    blocking = Limiter.__new__(Limiter)
    vars(blocking).update(vars(limiter), _drivers={})
    return blocking


class _Denial(HttpResponse):  # type: ignore[misc, unused-ignore]
    """A denial that merges its Access-Control-Expose-Headers with the value that django-cors-headers sets."""

    def __setitem__(self, name: str, value: Any) -> None:
        if name.lower() == EXPOSE.lower() and name in self:
            value = f"{value}, {self[name]}"
        super().__setitem__(name, value)


def _make_denial(check: RequestCheck) -> Any:
    result = check.result
    if result.allowed:
        return None
    response = _Denial(result._body, status=result.status, headers=check.denial_headers())
    # Suppress Django's error log for a 503, which by default emails the admins. This package already logs the outage.
    response._has_been_logged = result.status == 503
    return response


def _read_routing(request: Any, response: Any) -> Routing:
    has_view = request.resolver_match is not None
    status, body = response.status_code, b"" if response.streaming else response.content
    if status == 404 or status == 301:  # 301 appends a slash
        is_plain = _NOT_FOUND in body if status == 404 else not body
        is_own = is_plain and not is_valid_path(request.path_info, getattr(request, "urlconf", None))
    else:  # django-cors-headers responds to a disallowed origin without any CORS header
        is_own = status == 200 and not body and not has_view and getattr(request, "_cors_enabled", False)
    return Routing(has_handler=request.method != "OPTIONS", has_view=has_view, own_bodies=[body] if is_own else ())


def _finish_response(check: RequestCheck, request: Any, response: Any) -> Any:
    """Adds the headers, and arranges for any refund and for the leases to end.

    Blocks only if `check.preflight_pending`, `check.refund_pending` or `check.hold` is set.
    """
    if check.preflight_pending:
        preflight = PreflightResponse(response.status_code, response.items(), _read_routing(request, response))
        if not response.streaming:
            preflight.inspect_body(response.content, complete=True)
        run_sync(check.finish_preflight(preflight))
    if check.result.allowed:
        for name, value in check.response_headers(response.items()):
            is_list = name.lower() in LISTS and name in response
            response[name] = f"{response[name]}, {value}" if is_list else value
    if check.refund_pending:
        _report_status(check, request, response)
    if check.hold is not None and response.streaming:
        body_class = _LeaseHoldingAsyncBody if response.is_async else LeaseHoldingBody
        response.streaming_content = body_class(response.streaming_content, check)
    elif check.hold is not None:
        run_sync(check.end())
    return response


def _report_status(check: RequestCheck, request: Any, response: Any) -> None:
    status = response.status_code
    is_wsgi = not hasattr(request, "scope")  # under ASGI, Django sends the status before it reads the body
    is_file = getattr(response, "file_to_stream", None) is not None  # a file stays unwrapped, for sendfile
    if response.streaming and is_wsgi and not response.is_async and not is_file:
        response.streaming_content = RefundingBody(response.streaming_content, check, lambda: status)
    else:
        run_sync(check.refund_by_status(status))


def _end_checks(checks: list[RequestCheck], error: BaseException) -> None:
    for check in checks:
        run_sync(check.end(raised=isinstance(error, Exception)))


class _LeaseHoldingAsyncBody:
    """An async LeaseHoldingBody. Django calls `close` in the request's thread, but not after an exception."""

    def __init__(self, body: AsyncIterator[bytes], check: RequestCheck) -> None:
        self._body, self._check = body, check
        weakref.finalize(self, check.release_in_background)

    def __aiter__(self) -> "_LeaseHoldingAsyncBody":
        return self

    async def __anext__(self) -> bytes:
        try:
            return await anext(self._body)
        except Exception:  # includes StopAsyncIteration
            await sync_to_async(self.close)()
            raise

    def close(self) -> None:
        run_sync(self._check.end())
