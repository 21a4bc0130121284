"""Rate limiting for any WSGI application. For Flask and Django, use stint.flask and stint.django."""

from collections.abc import Callable, Iterable
from typing import Any, Literal

from ._connection.runtime import run_sync
from ._errors import StintError
from ._limiter import Limiter
from ._web import middleware as _middleware
from ._web.environ import EnvironRequest, LeaseHoldingBody, format_status, read_routing, wait_for_delay
from ._web.keys import RequestKey
from ._web.layers import Field
from ._web.preflight import PreflightResponse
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
        cors="Use stint.flask or stint.django, or put the CORS layer around the middleware. Until then, "
        "a preflight that a handler answers without a body is not charged, except in Flask",
        preflights="Answer preflights in a CORS layer around the middleware, or in Flask take OPTIONS out of the route",
    )


class RateLimitMiddleware:
    """Checks each request, and responds to a denied request without calling the application.

    `policy` and `cost` are values or functions of the request. `key` is a function; without it, or if it returns
    nothing, the client's address is the key. `limits` replaces those three with a function that returns a list of
    (policy, key[, cost]). `fail` says whether requests pass while stint is unavailable; by default, the policies'
    failure modes decide. `refund` is a function of the response's status; if it returns true, the request's cost is
    given back in the background.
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
                return [] if check.request.method == "HEAD" else [result._body]
            wait_for_delay(check)
            if self._layer.refund is not None:
                return self._serve_refundable(check, environ, start_with_fields)
            if check.preflight_pending:
                return self._serve_preflight(check, environ, start_with_fields)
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

        if check.preflight_pending:
            return RefundingBody(self._serve_preflight(check, environ, note_status), check, lambda: code)
        body = self.app(environ, note_status)
        if code is not None and _is_ready_made(body, environ):
            run_sync(check.refund_by_status(code))
        else:
            body = RefundingBody(body, check, lambda: code)
        return body if check.hold is None else LeaseHoldingBody(body, check)

    def _serve_preflight(
        self, check: _middleware.RequestCheck, environ: dict[str, Any], start_response: Callable[..., Any]
    ) -> Iterable[bytes]:
        """Runs the application, and buffers the response until it is clear whether a handler has run."""
        head: tuple[str, list[Field]] = "", []
        preflight: PreflightResponse | None = None
        chunks: list[bytes] = []

        def hold_head(status: str, headers: list[Field], exc_info: Any = None) -> Any:
            nonlocal head, preflight
            if not check.preflight_pending:
                return start_response(status, headers, exc_info)
            head, code = (status, headers), int(status[:3])
            preflight = PreflightResponse(code, headers, read_routing(environ, code))
            return chunks.append

        body = self.app(environ, hold_head)
        try:
            rest, complete = iter(body), False
            while True:
                if preflight is not None:
                    preflight.inspect_body(b"".join(chunks), complete)
                    if preflight.is_free is not None:
                        break
                if complete:
                    raise RuntimeError("the application has not called start_response")
                chunk = next(rest, None)
                complete = chunk is None
                chunks += [chunk] if chunk else []
            run_sync(check.finish_preflight(preflight))
            start_response(*head)
        except BaseException:
            LeaseHoldingBody(body, check).close()
            raise
        return LeaseHoldingBody(body, check, chunks, rest)


def _is_ready_made(body: Iterable[bytes], environ: dict[str, Any]) -> bool:
    """Whether a body runs no more code of the application. Wrapping it would hide its length, or disable sendfile."""
    return isinstance(body, list | tuple) or type(body) is environ.get("wsgi.file_wrapper")
