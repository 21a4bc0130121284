"""Rate limiting for the routes of FastAPI, as dependencies. For a limit on all requests, use stint.asgi."""

# mypy: disable-error-code="import-not-found"

import inspect
from collections.abc import Awaitable, Callable, Mapping
from typing import Annotated, Any, Literal, TypeVar, get_origin

from fastapi import FastAPI, HTTPException, params
from fastapi.requests import HTTPConnection

from ._errors import StintError
from ._limiter import AsyncLimiter
from ._web.asgi_messages import App, Message, Receive, Send, close_socket, run_lifespan, send_denial, wrap_send
from ._web.keys import RequestKey
from ._web.middleware import MiddlewareLayer, RequestCheck, RequestLimits
from .asgi import Request

__all__ = ["RateLimit"]

_T = TypeVar("_T")
_Option = Callable[[Request], _T | Awaitable[_T]] | params.Depends

_RESPONSE_KEY = "stint.response"  # in the ASGI scope


class RateLimit:
    """Makes dependencies that limit a route or a router. Pass `app`, or call `init_app` once the application exists.

    `fail` and `on_error` are as in stint.asgi.RateLimitMiddleware. At the server's shutdown the limiter's queued
    settlements and refunds are flushed.
    """

    def __init__(
        self,
        app: FastAPI | None = None,
        *,
        limiter: AsyncLimiter,
        fail: Literal["open", "closed"] | None = None,
        on_error: Callable[[StintError, Request], object] | None = None,
    ) -> None:
        if not isinstance(limiter, AsyncLimiter):
            raise TypeError("FastAPI's dependencies need a stint.AsyncLimiter")
        self._limiter, self._fail, self._on_error = limiter, fail, on_error
        if app is not None:
            self.init_app(app)

    def init_app(self, app: FastAPI) -> None:
        """Adds the middleware through which the dependencies see the response. It limits nothing itself."""
        if not isinstance(app, FastAPI):
            raise TypeError(f"app is of type {type(app).__name__}: want a FastAPI application")
        app.add_middleware(_ResponseMiddleware, limiter=self._limiter)
        # Make the middleware the innermost, so that all others, such as CORSMiddleware, also process a denial.
        app.user_middleware.append(app.user_middleware.pop(0))

    def __call__(
        self,
        policy: str | _Option[str] | None = None,
        *,
        key: _Option[RequestKey] | None = None,
        cost: int | _Option[int] = 1,
        limits: _Option[RequestLimits] | None = None,
        fail: Literal["open", "closed"] | None = None,
        refund: Callable[[int], bool | Awaitable[bool]] | None = None,
    ) -> params.Depends:
        """Returns an item for `dependencies`. The options are those of stint.asgi.RateLimitMiddleware.

        For `policy`, `key`, `cost` and `limits`, Depends(...) can supply the value in place of a function.
        """
        options: dict[str, Any] = {"policy": policy, "key": key, "cost": cost, "limits": limits}
        parameters = [inspect.Parameter("connection", inspect.Parameter.KEYWORD_ONLY, annotation=HTTPConnection)]
        for name, option in options.items():
            # Annotated[str, Depends(...)] is callable, and would make each request a key of its own.
            if get_origin(option) is Annotated:
                raise TypeError(f"{name} is an Annotated type: want Depends(...) itself")
            if isinstance(option, params.Depends):
                parameters.append(inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=option))
                options[name] = lambda request, name=name: request._supplied[name]
        layer = MiddlewareLayer(
            self._limiter, **options, fail=fail or self._fail, on_error=self._on_error, refund=refund, awaits=True
        )

        async def rate_limit(connection: HTTPConnection, **supplied: Any) -> None:
            await self._check_request(layer, _RouteRequest(connection.scope, supplied))

        vars(rate_limit)["__signature__"] = inspect.Signature(parameters)
        return params.Depends(rate_limit)

    async def _check_request(self, layer: MiddlewareLayer, request: Request) -> None:
        response: _Response | None = request.scope.get(_RESPONSE_KEY)
        if response is None:
            raise RuntimeError("the limit cannot see the response: pass the application to RateLimit or to init_app")
        driver = self._limiter._driver()
        check = await layer.new_check(driver, request)
        assert check is not None  # a route's limit has no option `skip`
        response.checks.append(check)
        await check.begin()
        if not check.result.allowed:
            response.denied = check
            raise HTTPException(check.result.status)
        response.send = wrap_send(check, request.scope, response.send)
        if check.result.delay:
            await driver.sleep(check.result.delay)


class _RouteRequest(Request):
    def __init__(self, scope: Message, supplied: Mapping[str, Any]) -> None:
        super().__init__(scope)
        self._supplied = supplied  # the values of the options that are dependencies


class _Response:
    """The response to one request, and the checks of that request's dependencies."""

    def __init__(self, send: Send) -> None:
        self.send = send  # wrapped by each check that allows the request
        self.checks: list[RequestCheck] = []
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

    async def end_checks(self, scope: Message, raised: bool) -> None:
        """Ends the checks from the innermost on, and ends all even if the task is cancelled meanwhile."""
        if self.checks:
            try:
                await self.checks.pop().end(raised and scope["type"] == "http")
            finally:
                await self.end_checks(scope, raised)


class _ResponseMiddleware:
    """Does the part of a check that a dependency cannot, because a dependency does not see the response."""

    def __init__(self, app: App, limiter: AsyncLimiter) -> None:
        self.app, self._limiter = app, limiter

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        if scope["type"] == "lifespan":
            return await run_lifespan(self.app, self._limiter, scope, receive, send)
        response = scope[_RESPONSE_KEY] = _Response(send)
        raised = False
        try:
            await self.app(scope, receive, response.send_unless_denied)
            if response.denied is not None:
                await response.send_denial(response.denied, scope, receive)
        except Exception:
            raised = True
            raise
        finally:
            await response.end_checks(scope, raised)
