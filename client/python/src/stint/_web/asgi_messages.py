"""Applies a check to the messages of an ASGI response, and flushes the limiter at the end of the lifespan."""

from collections.abc import Awaitable, Callable, MutableMapping
from typing import Any

from .._limiter import AsyncLimiter
from .layers import Field
from .middleware import EXPOSE, RequestCheck

Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
App = Callable[[Any, Any, Any], Awaitable[None]]
Fields = list[tuple[bytes, bytes]]

_STARTS = ("http.response.start", "websocket.accept", "websocket.http.response.start")
_LIFESPAN_ENDS = ("lifespan.shutdown.complete", "lifespan.shutdown.failed")


def wrap_send(check: RequestCheck, scope: Message, send: Send, refunds: bool = True) -> Send:
    """Returns the `send` for an allowed request. It adds the headers and releases the leases.

    With `refunds`, it also reports the status to the option `refund`.
    """

    async def send_with_fields(message: Message) -> None:
        if message["type"] in _STARTS:
            headers = list(message.get("headers", ()))
            message = {**message, "headers": headers + _response_headers(check, headers)}
            if refunds and check.refund_pending and scope["type"] == "http":
                await check.refund_by_status(message["status"])
        await send(message)
        # Release the leases when the response ends, because the application may go on to run background tasks.
        if check.hold and message["type"] == "http.response.body" and not message.get("more_body"):
            await check.end()

    return send_with_fields


async def send_denial(check: RequestCheck, scope: Message, receive: Receive, send: Send) -> None:
    response = "http.response"
    if scope["type"] == "websocket":
        response = "websocket.http.response"
        if (await receive())["type"] != "websocket.connect":
            return
        # Without this extension, the server can only respond with 403.
        if response not in (scope.get("extensions") or ()):
            return await close_socket(send)
    await send({"type": response + ".start", "status": check.result.status, "headers": _denial_headers(check, scope)})
    await send({"type": response + ".body", "body": check.denial_body})


async def close_socket(send: Send) -> None:
    await send({"type": "websocket.close", "code": 1013})  # Try Again Later


async def run_lifespan(app: App, limiter: AsyncLimiter, scope: Message, receive: Receive, send: Send) -> None:
    """Flushes settlements after the application's shutdown. uvicorn then exits by SIGTERM, which skips atexit."""
    supported = False

    async def receive_event() -> Message:
        nonlocal supported
        supported = True
        return await receive()

    async def send_after_flush(message: Message) -> None:
        nonlocal supported
        supported = True
        if message["type"] in _LIFESPAN_ENDS:
            await limiter._close_backlog(limiter._driver().clock())
        await send(message)

    try:
        await app(scope, receive_event, send_after_flush)
    except Exception:  # an application without lifespan support, such as Django, raises at once
        if supported:
            raise
    if not supported:
        for event in ("lifespan.startup", "lifespan.shutdown"):
            await receive()
            await send_after_flush({"type": event + ".complete"})


def _encode_headers(fields: list[Field], keeps_case: str = "") -> Fields:
    return [
        ((name if name == keeps_case else name.lower()).encode(), value.encode("latin-1")) for name, value in fields
    ]


def _denial_headers(check: RequestCheck, scope: Message) -> Fields:
    # Keep the capitals in Access-Control-Expose-Headers, because Starlette's CORS middleware overwrites the lowercase
    # header. uvicorn, hypercorn, daphne and granian accept any case. HTTP/3 is the exception: it forbids capitals, and
    # hypercorn does not convert them.
    return _encode_headers(check.denial_headers(), "" if scope.get("http_version") == "3" else EXPOSE)


def _decode_headers(fields: Fields) -> list[Field]:
    return [(name.decode("latin-1"), value.decode("latin-1")) for name, value in fields]


def _response_headers(check: RequestCheck, present: Fields) -> Fields:
    if check.has_other_layers:
        return _encode_headers(check.response_headers(_decode_headers(present)))
    fields = check.result._fields
    return [(fields[i].lower(), fields[i + 1]) for i in range(0, len(fields), 2)]
