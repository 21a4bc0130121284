"""Rate limiting for FastAPI, Starlette and any other ASGI application."""

import asyncio
import inspect
import itertools
from collections.abc import Awaitable, Callable, Mapping, MutableMapping
from typing import Any, Literal, TypeVar

from ._errors import StintError
from ._limiter import AsyncLimiter
from ._result import Headers
from ._web import middleware as _middleware
from ._web.address import parse_address
from ._web.keys import RequestKey
from ._web.layers import Field
from ._web.preflight import PreflightResponse, Routing
from ._web.request import Forwarding, SetupHints
from ._web.request import Request as _Request

__all__ = ["RateLimitMiddleware", "Request"]

_T = TypeVar("_T")
_Message = MutableMapping[str, Any]
_Receive = Callable[[], Awaitable[_Message]]
_Send = Callable[[_Message], Awaitable[None]]
_Fields = list[tuple[bytes, bytes]]

_FORWARDING = {b"x-forwarded-for": 0, b"forwarded": 1, b"x-real-ip": 2}  # values are indexes in Forwarding
_STARTS = ("http.response.start", "websocket.accept", "websocket.http.response.start")
_LIFESPAN_ENDS = ("lifespan.shutdown.complete", "lifespan.shutdown.failed")

# Response bodies by status: first those that Starlette and FastAPI send if no route matches (307 adds or removes a
# trailing slash), then those that their CORS middleware sends.
_NO_MATCH_BODIES = {307: [b""], 404: [b"Not Found", b'{"detail":"Not Found"}']}
_CORS_BODIES = {
    200: [b"OK"],
    400: [
        b"Disallowed CORS " + b", ".join(failures)
        for count in range(1, 5)
        for failures in itertools.combinations((b"origin", b"method", b"headers", b"private-network"), count)
    ],
}


class Request(_Request):
    """An HTTP request or a WebSocket handshake. `scope` has what outer middleware has added, such as "user"."""

    _hints = SetupHints(
        no_address="Have your proxy replace X-Forwarded-For, and run uvicorn with --forwarded-allow-ips='*'",
        proxy="Have your proxy set X-Forwarded-For, and name all your proxies in uvicorn's --forwarded-allow-ips",
        spoofable="Name only your own proxies in uvicorn's --forwarded-allow-ips, or have them replace X-Forwarded-For",
        cors="Add CORSMiddleware after RateLimitMiddleware, so that it runs first, or use stint.django. Until then, "
        "a preflight that a handler answers without a body is not charged, except in Starlette and FastAPI",
        preflights="Answer preflights before the limiter: add CORSMiddleware after RateLimitMiddleware",
    )

    def __init__(self, scope: _Message) -> None:
        self.scope = self._store = scope
        self.method = scope.get("method", "GET")
        self.path = scope["path"]
        self._client = parse_address((scope.get("client") or ("",))[0] or "")
        self._headers: Headers | None = None

    @property
    def headers(self) -> Mapping[str, str]:
        if self._headers is None:
            # For a repeated header the first value wins, as in Starlette. Otherwise a caller could repeat the header to
            # get a new key.
            fields = reversed(list(self.scope["headers"]))
            self._headers = Headers((name.decode("latin-1").lower(), value.decode("latin-1")) for name, value in fields)
        return self._headers

    def _get_header(self, name: str) -> str | None:
        wanted = name.encode()
        for field, value in self.scope["headers"]:
            if field.lower() == wanted:
                return str(value, "latin-1")
        return None

    def _find_forwarding(self) -> Forwarding | None:
        fields = None
        for name, value in self.scope["headers"]:
            if name in _FORWARDING:
                fields, place = fields or ["", "", ""], _FORWARDING[name]
                fields[place] += ("," if fields[place] else "") + value.decode("latin-1")
        return Forwarding(*fields) if fields else None

    def _is_from_test_client(self) -> bool:
        return (self.scope.get("client") or ("",))[0] == "testclient"  # Starlette's TestClient


_Function = Callable[[Request], _T | Awaitable[_T]]


class RateLimitMiddleware:
    """Checks each request, and responds to a denied request without calling the application.

    `policy` and `cost` are values or functions of the request. `key` is a function; without it, or if it returns
    nothing, the client's address is the key. `limits` replaces those three with a function that returns a list of
    (policy, key[, cost]). `fail` says whether requests pass while stint is unavailable; by default, the policies'
    failure modes decide. `refund` is a function of the response's status; if it returns true, the request's cost is
    given back in the background. WebSockets are never refunded. Functions may be async.

    At the server's shutdown the middleware flushes the limiter's queued settlements and refunds.
    """

    def __init__(
        self,
        app: Callable[[Any, Any, Any], Awaitable[None]],
        limiter: AsyncLimiter,
        policy: str | _Function[str] | None = None,
        *,
        key: _Function[RequestKey] | None = None,
        cost: int | _Function[int] = 1,
        limits: _Function[_middleware.RequestLimits] | None = None,
        skip: _Function[bool] | None = None,
        fail: Literal["open", "closed"] | None = None,
        on_error: Callable[[StintError, Request], object] | None = None,
        refund: Callable[[int], bool | Awaitable[bool]] | None = None,
    ) -> None:
        if not isinstance(limiter, AsyncLimiter):
            raise TypeError("ASGI middleware needs a stint.AsyncLimiter")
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
            awaits=True,
        )

    async def __call__(self, scope: _Message, receive: _Receive, send: _Send) -> None:
        if scope["type"] == "lifespan":
            return await self._run_lifespan(scope, receive, send)
        if scope["type"] not in ("http", "websocket"):
            return await self.app(scope, receive, send)
        driver = self._limiter._driver()
        check = await self._layer.new_check(driver, Request(scope))
        if check is None:
            return await self.app(scope, receive, send)

        async def send_with_fields(message: _Message) -> None:
            if message["type"] in _STARTS:
                headers = list(message.get("headers", ()))
                message = {**message, "headers": headers + _response_headers(check, headers)}
                if check.refund_pending and scope["type"] == "http":
                    await check.refund_by_status(message["status"])
            await send(message)
            # Release the leases when the response ends, because the application may go on to run background tasks.
            if check.hold and message["type"] == "http.response.body" and not message.get("more_body"):
                await check.end()

        raised = False
        try:
            await check.begin()
            result = check.result
            if not result.allowed:
                return await _send_denial(
                    scope, receive, send, result.status, _denial_headers(check, scope), result._body
                )
            if result.delay:
                await driver.sleep(result.delay)
            send_on = (
                _buffer_preflight_response(check, scope, send_with_fields)
                if check.preflight_pending
                else send_with_fields
            )
            await self.app(scope, receive, send_on)
        except Exception:
            raised = scope["type"] == "http"  # a WebSocket is never refunded
            raise
        finally:
            if check.preflight_pending:
                await _run_shielded(check, check.end(raised))
            elif check.hold or raised:
                await check.end(raised)

    async def _run_lifespan(self, scope: _Message, receive: _Receive, send: _Send) -> None:
        """Flushes settlements after the application's shutdown. uvicorn then exits by SIGTERM, which skips atexit."""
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
        except Exception:  # an application without lifespan support, such as Django, raises at once
            if supported:
                raise
        if not supported:
            for event in ("lifespan.startup", "lifespan.shutdown"):
                await receive()
                await send_after_flush({"type": event + ".complete"})


def _encode_headers(fields: list[Field], keeps_case: str = "") -> _Fields:
    return [
        ((name if name == keeps_case else name.lower()).encode(), value.encode("latin-1")) for name, value in fields
    ]


def _denial_headers(check: _middleware.RequestCheck, scope: _Message) -> _Fields:
    # Keep the capitals in Access-Control-Expose-Headers, because Starlette's CORS middleware overwrites the lowercase
    # header. uvicorn, hypercorn, daphne and granian accept any case. HTTP/3 is the exception: it forbids capitals, and
    # hypercorn does not convert them.
    return _encode_headers(check.denial_headers(), "" if scope.get("http_version") == "3" else _middleware.EXPOSE)


def _decode_headers(fields: _Fields) -> list[Field]:
    return [(name.decode("latin-1"), value.decode("latin-1")) for name, value in fields]


def _response_headers(check: _middleware.RequestCheck, present: _Fields) -> _Fields:
    if check.has_other_layers:
        return _encode_headers(check.response_headers(_decode_headers(present)))
    fields = check.result._fields
    return [(fields[i].lower(), fields[i + 1]) for i in range(0, len(fields), 2)]


async def _run_shielded(check: _middleware.RequestCheck, job: Awaitable[None]) -> None:
    """Finishes charging a preflight even if the caller disconnects, and in that case releases any lease taken."""
    task = asyncio.ensure_future(job)
    try:
        await asyncio.shield(task)
    except asyncio.CancelledError:
        task.add_done_callback(lambda _: check.release_in_background())
        raise


def _buffer_preflight_response(check: _middleware.RequestCheck, scope: _Message, send: _Send) -> _Send:
    """Returns a `send` that buffers the response until it is clear whether a handler has run."""
    held: list[_Message] = []

    async def hold_message(message: _Message) -> None:
        if not check.preflight_pending or not (held or message["type"] == "http.response.start"):
            return await send(message)
        held.append(message if held else {**message, "headers": list(message.get("headers", ()))})
        status = held[0]["status"]
        preflight = PreflightResponse(status, _decode_headers(held[0]["headers"]), _read_routing(scope, status))
        if message["type"] in ("http.response.start", "http.response.body"):
            complete = len(held) > 1 and not message.get("more_body")
            preflight.inspect_body(b"".join(part.get("body", b"") for part in held), complete)
            if preflight.is_free is None:
                return
        await _run_shielded(check, check.finish_preflight(preflight))
        for part in held:
            await send(part)

    return hold_message


def _read_routing(scope: _Message, status: int) -> Routing:
    """Reads what Starlette's router has left in the scope."""
    route, endpoint = scope.get("route"), scope.get("endpoint")
    # An endpoint with `routes` is a mounted application.
    has_no_match = "router" in scope and (endpoint is None or hasattr(endpoint, "routes"))
    return Routing(
        has_handler=scope["method"] != "OPTIONS" or "OPTIONS" in (getattr(route, "methods", None) or ()),
        has_view=inspect.isfunction(endpoint) or inspect.isclass(endpoint),
        own_bodies=_NO_MATCH_BODIES.get(status, ()) if has_no_match else (),
        cors_bodies=_CORS_BODIES.get(status, ()),
    )


async def _send_denial(
    scope: _Message, receive: _Receive, send: _Send, status: int, fields: _Fields, body: bytes
) -> None:
    response = "http.response"
    if scope["type"] == "websocket":
        response = "websocket.http.response"
        if (await receive())["type"] != "websocket.connect":
            return
        # Without this extension, the server can only respond with 403.
        if response not in (scope.get("extensions") or ()):
            await send({"type": "websocket.close", "code": 1013})
            return
    await send({"type": response + ".start", "status": status, "headers": fields})
    await send({"type": response + ".body", "body": body})
