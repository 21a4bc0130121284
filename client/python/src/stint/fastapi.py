"""Rate limiting for the routes of FastAPI, as dependencies. For a limit on all requests, use stint.asgi."""

# mypy: disable-error-code="import-not-found"

import inspect
from collections.abc import Awaitable, Callable
from typing import Annotated, Any, Literal, get_origin

from fastapi import FastAPI, HTTPException, params
from fastapi.exceptions import RequestValidationError, WebSocketRequestValidationError
from fastapi.requests import HTTPConnection

from ._errors import StintError
from ._limiter import AsyncLimiter
from ._result import Result
from ._web.asgi_messages import App, Message, Receive, Send, close_socket, run_lifespan, send_denial, wrap_send
from ._web.denial import DenialBody
from ._web.fastapi_status import add_status_reporter, defer_refund
from ._web.keys import RequestKey
from ._web.middleware import MiddlewareLayer, RequestCheck, RequestLimits
from .asgi import Request

__all__ = ["RateLimit"]

type _Option[T] = Callable[[Request], T | Awaitable[T]] | params.Depends

_RESPONSE_KEY = "stint.response"  # in the ASGI scope


class RateLimit:
    """Makes dependencies that limit a route or a router. Pass `app`, or call `init_app` once the application exists.

    `fail`, `on_error` and `denial_body` are as in stint.asgi.RateLimitMiddleware. At the server's shutdown the
    limiter's queued settlements and refunds are flushed.
    """

    def __init__(
        self,
        app: FastAPI | None = None,
        *,
        limiter: AsyncLimiter,
        fail: Literal["open", "closed"] | None = None,
        on_error: Callable[[StintError, Request], object] | None = None,
        denial_body: Callable[[Result, Request], DenialBody | Awaitable[DenialBody]] | None = None,
    ) -> None:
        if not isinstance(limiter, AsyncLimiter):
            raise TypeError("FastAPI's dependencies need a stint.AsyncLimiter")
        self._limiter, self._fail, self._on_error = limiter, fail, on_error
        self._denial_body = denial_body
        if app is not None:
            self.init_app(app)

    def init_app(self, app: FastAPI) -> None:
        """Adds the middleware through which the dependencies see the response. It limits nothing itself."""
        if not isinstance(app, FastAPI):
            raise TypeError(f"app is of type {type(app).__name__}: want a FastAPI application")
        app.add_middleware(_ResponseMiddleware, limiter=self._limiter)
        # Make the middleware the innermost, so that all others, such as CORSMiddleware, also process a denial.
        app.user_middleware.append(app.user_middleware.pop(0))
        build_stack = app.build_middleware_stack  # runs at the first request, once all middleware is known
        vars(app)["build_middleware_stack"] = lambda: add_status_reporter(build_stack())

    def __call__(
        self,
        policy: str | _Option[str] | None = None,
        *,
        key: _Option[RequestKey] | None = None,
        cost: int | _Option[int] = 1,
        limits: _Option[RequestLimits] | None = None,
        skip: Callable[[Request], bool | Awaitable[bool]] | None = None,
        fail: Literal["open", "closed"] | None = None,
        refund: Callable[[int], bool | Awaitable[bool]] | None = None,
        denial_body: Callable[[Result, Request], DenialBody | Awaitable[DenialBody]] | None = None,
    ) -> params.Depends:
        """Returns an item for `dependencies`. The options are those of stint.asgi.RateLimitMiddleware.

        For `policy`, `key`, `cost` and `limits`, Depends(...) can supply the value in place of a function. If
        the request fails that dependency's validation, it counts by address in the case of `key`, and is otherwise
        rejected at once.
        """
        options: dict[str, Any] = {"policy": policy, "key": key, "cost": cost, "limits": limits}
        suppliers: dict[str, params.Depends] = {}
        for name, option in options.items():
            # Annotated[str, Depends(...)] is callable, and would make each request a key of its own.
            if get_origin(option) is Annotated:
                raise TypeError(f"{name} is an Annotated type: want Depends(...) itself")
            if isinstance(option, params.Depends):
                suppliers[name] = option
                options[name] = lambda request, name=name: request._supplied.get(name)
        options |= {"skip": skip, "fail": fail or self._fail, "on_error": self._on_error, "refund": refund}
        layer = MiddlewareLayer(self._limiter, **options, denial_body=denial_body or self._denial_body, awaits=True)
        required = suppliers.keys() - {"key"}

        async def rate_limit(connection: HTTPConnection) -> None:
            supplied = _get_response(connection.scope).supplied.get(layer, {})
            await self._check_request(layer, _RouteRequest(connection.scope, supplied), required <= supplied.keys())

        # FastAPI skips a dependency if one of its own fails validation, but goes on to the others. So the check does
        # not depend on the suppliers, and only follows them.
        collectors = [_collect_value(layer, name, supplier) for name, supplier in suppliers.items()]
        check = params.Depends(rate_limit)
        return _join_dependencies([*collectors, check]) if collectors else check

    async def _check_request(self, layer: MiddlewareLayer, request: Request, has_options: bool) -> None:
        response = _get_response(request.scope)
        driver = self._limiter._driver()
        check = await layer.new_check(driver, request)
        if check is None:
            return
        if not has_options:
            raise _make_validation_error(request)
        response.checks.append(check)
        await check.begin()
        if not check.result.allowed:
            response.denied = check
            raise HTTPException(check.result.status)
        defer_refund(check, request.scope)
        response.send = wrap_send(check, request.scope, response.send, refunds=False)
        if check.result.delay:
            await driver.sleep(check.result.delay)


def _get_response(scope: Message) -> _Response:
    response: _Response | None = scope.get(_RESPONSE_KEY)
    if response is None:
        raise RuntimeError("the limit cannot see the response: pass the application to RateLimit or to init_app")
    return response


def _collect_value(layer: MiddlewareLayer, name: str, supplier: params.Depends) -> params.Depends:
    """Returns a dependency that stores the value of the option `name` for the layer's check."""

    async def collect(connection: HTTPConnection, value: Any = supplier) -> None:
        _get_response(connection.scope).supplied.setdefault(layer, {})[name] = value

    return params.Depends(collect)


def _join_dependencies(dependencies: list[params.Depends]) -> params.Depends:
    """Returns a dependency that runs the given ones in order."""

    async def join(**_: None) -> None:
        pass

    kind = inspect.Parameter.KEYWORD_ONLY
    parameters = [inspect.Parameter(f"step{i}", kind, default=each) for i, each in enumerate(dependencies)]
    vars(join)["__signature__"] = inspect.Signature(parameters)
    return params.Depends(join)


def _make_validation_error(request: Request) -> Exception:
    """FastAPI shows its own validation errors only after all dependencies have run, so this one has no details."""
    errors = [{"type": "value_error", "loc": (), "msg": "A parameter is missing or invalid", "input": None}]
    is_http = request.scope["type"] == "http"
    return RequestValidationError(errors) if is_http else WebSocketRequestValidationError(errors)


class _RouteRequest(Request):
    def __init__(self, scope: Message, supplied: dict[str, Any]) -> None:
        super().__init__(scope)
        self._supplied = supplied


class _Response:
    """The response to one request, and the checks of that request's dependencies."""

    def __init__(self, send: Send) -> None:
        self.send = send  # wrapped by each check that allows the request
        self.checks: list[RequestCheck] = []
        self.supplied: dict[MiddlewareLayer, dict[str, Any]] = {}  # the values of the options that are dependencies
        self.denied: RequestCheck | None = None
        self._accepted = False  # a dependency may accept a WebSocket, to read credentials from its first message

    async def send_unless_denied(self, message: Message) -> None:
        """Drops the response to a denial's HTTPException, which each application renders in its own way."""
        if self.denied is None:
            self._accepted |= message["type"] == "websocket.accept"
            await self.send(message)

    async def send_denial(self, check: RequestCheck, scope: Message, receive: Receive) -> None:
        if self._accepted:
            await close_socket(self.send)
        else:
            await send_denial(check, scope, receive, self.send)

    async def end_checks(self) -> None:
        """Ends the checks from the innermost on, and ends all even if the task is cancelled meanwhile."""
        if self.checks:
            try:
                await self.checks.pop().end()
            finally:
                await self.end_checks()


class _ResponseMiddleware:
    """Does the part of a check that a dependency cannot, because a dependency does not see the response."""

    def __init__(self, app: App, limiter: AsyncLimiter) -> None:
        self.app, self._limiter = app, limiter

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        if scope["type"] == "lifespan":
            return await run_lifespan(self.app, self._limiter, scope, receive, send)
        response = scope[_RESPONSE_KEY] = _Response(send)
        try:
            await self.app(scope, receive, response.send_unless_denied)
            if response.denied is not None:
                await response.send_denial(response.denied, scope, receive)
        finally:
            await response.end_checks()
