"""Rate limiting for FastAPI, Starlette and any other ASGI application."""

from collections.abc import Awaitable, Callable, Mapping, MutableMapping
from typing import Any, Literal, TypeVar

from . import _http
from ._errors import StintError
from ._limiter import AsyncLimiter
from ._result import Headers

__all__ = ["RateLimitMiddleware", "Request"]

_T = TypeVar("_T")
_Message = MutableMapping[str, Any]
_Receive = Callable[[], Awaitable[_Message]]
_Send = Callable[[_Message], Awaitable[None]]

_STARTS = ("http.response.start", "websocket.accept", "websocket.http.response.start")
_LIFESPAN_ENDS = ("lifespan.shutdown.complete", "lifespan.shutdown.failed")


class Request(_http.Request):
    """An HTTP request or a WebSocket handshake. `scope` has what outer middleware has added, such as "user"."""

    def __init__(self, scope: _Message) -> None:
        self.scope = scope
        self.method = scope.get("method", "GET")
        self.path = scope["path"]
        self._peer = (scope.get("client") or ("",))[0] or ""
        self._headers: Headers | None = None

    @property
    def headers(self) -> Mapping[str, str]:
        if self._headers is None:
            # The first of several counts, as in Starlette. Otherwise a caller could add one to get a new key.
            fields = reversed(list(self.scope["headers"]))
            self._headers = Headers((name.decode("latin-1").lower(), value.decode("latin-1")) for name, value in fields)
        return self._headers


_Function = Callable[[Request], _T | Awaitable[_T]]


class RateLimitMiddleware:
    """Checks each request, and responds to a denied one in place of the application.

    `policy` and `cost` are values or functions of the request. `key` is a function; without it, or if it returns
    nothing, the client's address is the key. `limits` replaces those three with a function that returns a list of
    (policy, key[, cost]). `fail` says whether requests pass while stint is unavailable. Functions may be async.

    At the server's shutdown it flushes the settlements that wait in the limiter.
    """

    def __init__(
        self,
        app: Callable[[Any, Any, Any], Awaitable[None]],
        limiter: AsyncLimiter,
        policy: str | _Function[str] | None = None,
        *,
        key: _Function[_http.RequestKey] | None = None,
        cost: int | _Function[int] = 1,
        limits: _Function[_http.RequestLimits] | None = None,
        skip: _Function[bool] | None = None,
        fail: Literal["open", "closed"] = "open",
        on_error: Callable[[StintError, Request], object] | None = None,
    ) -> None:
        if not isinstance(limiter, AsyncLimiter):
            raise TypeError("ASGI middleware needs a stint.AsyncLimiter")
        self.app, self._limiter = app, limiter
        self._gate = _http.Gate(
            policy=policy, key=key, cost=cost, limits=limits, skip=skip, fail=fail, on_error=on_error, awaits=True
        )

    async def __call__(self, scope: _Message, receive: _Receive, send: _Send) -> None:
        if scope["type"] == "lifespan":
            return await self._run_lifespan(scope, receive, send)
        if scope["type"] not in ("http", "websocket"):
            return await self.app(scope, receive, send)
        request, driver = Request(scope), self._limiter._driver()
        admission = await self._gate.admit(driver, request)
        if admission is None:
            return await self.app(scope, receive, send)
        result, fields = admission.result, [(name.lower(), value) for name, value in admission.fields()]
        if not result.allowed:
            return await _deny(scope, receive, send, result.status, fields, result._body)

        async def send_with_fields(message: _Message) -> None:
            if message["type"] in _STARTS:
                message = {**message, "headers": [*message.get("headers", ()), *fields]}
            await send(message)
            # The application may go on with background tasks, which hold no lease.
            if admission.lease and message["type"] == "http.response.body" and not message.get("more_body"):
                await self._gate.end(admission, request)

        try:
            if result.delay:
                await driver.sleep(result.delay)
            await self.app(scope, receive, send_with_fields)
        finally:
            await self._gate.end(admission, request)

    async def _run_lifespan(self, scope: _Message, receive: _Receive, send: _Send) -> None:
        """Flushes after the application's own shutdown. uvicorn then ends by SIGTERM, so atexit does not run."""
        supported = False

        async def receive_event() -> _Message:
            nonlocal supported
            supported = True
            return await receive()

        async def send_after_flush(message: _Message) -> None:
            nonlocal supported
            supported = True
            if message["type"] in _LIFESPAN_ENDS:
                await self._limiter._flush(self._limiter._driver().clock())
            await send(message)

        try:
            await self.app(scope, receive_event, send_after_flush)
        except Exception:  # which is how an application such as Django says that it has no lifespan
            if supported:
                raise
        if not supported:
            for event in ("lifespan.startup", "lifespan.shutdown"):
                await receive()
                await send_after_flush({"type": event + ".complete"})


async def _deny(
    scope: _Message, receive: _Receive, send: _Send, status: int, fields: list[tuple[bytes, bytes]], body: bytes
) -> None:
    response = "http.response"
    if scope["type"] == "websocket":
        response = "websocket.http.response"
        if (await receive())["type"] != "websocket.connect":
            return
        if response not in (scope.get("extensions") or ()):  # the server can only respond with 403
            await send({"type": "websocket.close", "code": 1013})
            return
    await send({"type": response + ".start", "status": status, "headers": fields})
    await send({"type": response + ".body", "body": body})
