"""Rate limiting for any WSGI application. For Flask and Django, use stint.flask and stint.django."""

from collections.abc import Callable, Iterable
from typing import Any, Literal

from ._connection.runtime import run_sync
from ._errors import StintError
from ._limiter import Limiter
from ._result import Result
from ._web import middleware as _middleware
from ._web.denial import DenialBody
from ._web.environ import EnvironRequest, LeaseHoldingBody, format_status, wait_for_delay
from ._web.keys import RequestKey
from ._web.layers import Field
from ._web.refunding_body import RefundingBody
from ._web.request import SetupHints

__all__ = ["RateLimitMiddleware", "Request"]

_PROXY_FIX = "Wrap the middleware in Werkzeug's ProxyFix, and have your proxy set X-Forwarded-For"


class Request(EnvironRequest):
    """An HTTP request. `environ` is the WSGI environ, from which a framework can build its own request object."""

    _hints = SetupHints(
        no_address=_PROXY_FIX,
        proxy=f"{_PROXY_FIX}. x_for is the number of your proxies",
        spoofable="Set x_for of ProxyFix to the number of your proxies, and let nobody else reach the application",
        cors="Put the CORS layer around the middleware, or use stint.flask or stint.django",
    )


class RateLimitMiddleware:
    """Checks each request, and responds to a denied request without calling the application.

    `policy` and `cost` are values or functions of the request. `key` is a function; without it, or if it returns
    nothing, the client's address is the key. `limits` replaces those three with a function that returns a list of
    (policy, key[, cost]). `fail` says whether requests pass while stint is unavailable; by default, the policies'
    failure modes decide. `refund` is a function of the response's status; if it returns true, the request's cost is
    given back in the background.

    `denial_body` is a function of the result and the request, which returns the body and the content type of a 429.
    If it fails, the error is logged and the default body is sent.
    """

    def __init__(
        self,
        app: Callable[[dict[str, Any], Any], Iterable[bytes]],
        limiter: Limiter,
        policy: str | Callable[[Request], str] | None = None,
        *,
        key: Callable[[Request], RequestKey] | None = None,
        cost: int | Callable[[Request], int] = 1,
        limits: Callable[[Request], _middleware.RequestLimits] | None = None,
        skip: Callable[[Request], bool] | None = None,
        fail: Literal["open", "closed"] | None = None,
        on_error: Callable[[StintError, Request], object] | None = None,
        refund: Callable[[int], bool] | None = None,
        denial_body: Callable[[Result, Request], DenialBody] | None = None,
    ) -> None:
        if not isinstance(limiter, Limiter):
            raise TypeError("WSGI middleware needs a stint.Limiter")
        self.app, self._limiter = app, limiter
        self._layer = _middleware.MiddlewareLayer(
            limiter,
            policy=policy,
            key=key,
            cost=cost,
            limits=limits,
            skip=skip,
            fail=fail,
            on_error=on_error,
            refund=refund,
            denial_body=denial_body,
        )

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        check = run_sync(self._layer.new_check(self._limiter._driver(), Request(environ)))
        if check is None:
            return self.app(environ, start_response)

        def start_with_fields(status: str, headers: list[Field], exc_info: Any = None) -> Any:
            return start_response(status, [*headers, *check.response_headers(headers)], exc_info)

        try:
            run_sync(check.begin())
            result = check.result
            if not result.allowed:
                start_response(format_status(result.status), check.denial_headers())
                return [] if check.request.method == "HEAD" else [check.denial_body]
            wait_for_delay(check)
            if self._layer.refund is not None:
                return self._serve_refundable(check, environ, start_with_fields)
            body = self.app(environ, start_with_fields)
        except BaseException as error:
            run_sync(check.end(raised=isinstance(error, Exception)))
            raise
        return body if check.hold is None else LeaseHoldingBody(body, check)

    def _serve_refundable(
        self, check: _middleware.RequestCheck, environ: dict[str, Any], start_response: Callable[..., Any]
    ) -> Iterable[bytes]:
        """Runs the application, and reports the response's status to `check` once the status is final."""
        code: int | None = None

        def note_status(status: str, headers: list[Field], exc_info: Any = None) -> Any:
            nonlocal code
            write = start_response(status, headers, exc_info)
            code = int(status[:3])

            def report_and_write(chunk: bytes) -> Any:
                run_sync(check.refund_by_status(int(status[:3])))
                return write(chunk)

            return report_and_write

        body = self.app(environ, note_status)
        if code is not None and _is_ready_made(body, environ):
            run_sync(check.refund_by_status(code))
        else:
            body = RefundingBody(body, check, lambda: code)
        return body if check.hold is None else LeaseHoldingBody(body, check)


def _is_ready_made(body: Iterable[bytes], environ: dict[str, Any]) -> bool:
    """Whether a body runs no more code of the application. Wrapping it would hide its length, or disable sendfile."""
    return isinstance(body, list | tuple) or type(body) is environ.get("wsgi.file_wrapper")
