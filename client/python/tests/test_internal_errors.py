"""An unexpected exception in the client must not pass for an outage, in which middleware fails open."""

import asyncio
import threading
import warnings
from typing import Any

import pytest
from harness import Server

import stint
from stint import asgi
from stint._connection import blocking, stream


def break_io(patch: pytest.MonkeyPatch, function: str, once_for: bytes | None = None) -> list[bytes]:
    """Makes a function of both kinds of connection warn, which pytest turns into an exception, as -W error does.

    With `once_for`, only its first call with that command does. Returns the commands that have yet to fail.
    """
    pending = [once_for] if once_for else []

    def wrap(original: Any) -> Any:
        def warn(*args: Any, **options: Any) -> Any:
            due = bool(pending) and args[0][0][0] == once_for
            if due or once_for is None:
                pending.clear()
                warnings.warn("this is going away", DeprecationWarning, stacklevel=1)
            return original(*args, **options)

        return warn

    for module in blocking, stream:
        patch.setattr(module, function, wrap(getattr(module, function)))
    return pending


@pytest.mark.parametrize("function", ["open_socket", "pack_commands", "feed_reader"])
async def test_a_call_raises_what_has_happened(function: str, server: Server, limiter_class: Any) -> None:
    async with limiter_class(server.url) as limiter:
        why = r"in the client library: DeprecationWarning: this is going away \(.*test_internal_errors.py:\d+\)"
        with pytest.MonkeyPatch.context() as patch, pytest.raises(stint.StintError, match=why) as caught:
            break_io(patch, function)
            await limiter.limit("api", "a")
        assert not isinstance(caught.value, stint.Unavailable)
        assert (await limiter.limit("api", "a")).remaining == 19


async def test_middleware_does_not_fail_open(server: Server, caplog: pytest.LogCaptureFixture) -> None:
    sent = []

    async def app(*_: Any) -> None:
        pytest.fail("the request has passed")

    async def send(message: Any) -> None:
        sent.append(message)

    scope = {"type": "http", "method": "GET", "path": "/", "headers": [], "client": ("192.0.2.1", 1)}
    async with stint.AsyncLimiter(server.url) as limiter:
        with pytest.MonkeyPatch.context() as patch:
            break_io(patch, "open_socket")
            await asgi.RateLimitMiddleware(app, limiter, "api", fail="open")(scope, asyncio.Queue().get, send)
    assert sent[0]["status"] == 503
    assert "DeprecationWarning: this is going away" in caplog.text


async def test_a_settlement_is_tried_again(server: Server, limiter_class: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    pending = break_io(monkeypatch, "pack_commands", once_for=b"SETTLE")
    async with limiter_class(server.url) as limiter, limiter.reserve("api", "a", 10) as reservation:
        reservation.settle(3)
    assert (pending, server.used("api:a")) == ([], 3)


def test_a_lack_of_threads_is_no_outage(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    start = threading.Thread.start

    def start_last(thread: threading.Thread) -> None:
        monkeypatch.setattr(threading.Thread, "start", refuse)
        start(thread)

    def refuse(thread: threading.Thread) -> None:
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(threading.Thread, "start", start_last)  # the one that ticks
    with stint.Limiter(server.url) as limiter, pytest.raises(stint.StintError, match="start new thread") as caught:
        limiter.limit("api", "a")
    assert not isinstance(caught.value, stint.Unavailable)


async def test_a_later_outage_is_one(refusing: str, limiter_class: Any) -> None:
    async with limiter_class(refusing, timeout=0.2) as limiter:
        with pytest.MonkeyPatch.context() as patch, pytest.raises(stint.StintError, match="in the client library"):
            break_io(patch, "open_socket")
            await limiter.limit("api", "a")
        with pytest.raises(stint.Unavailable, match="refused"):
            await limiter.limit("api", "a")


async def test_a_reset_connection_is_not_written_to(server: Server) -> None:
    def refuse(data: object) -> None:
        raise RuntimeError("the handler is closed")  # as in uvloop

    writers: list[asyncio.StreamWriter] = []
    open_connection = asyncio.open_connection

    async def note_writer(**options: Any) -> Any:
        reader, writer = await open_connection(**options)
        writers.append(writer)
        return reader, writer

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(asyncio, "open_connection", note_writer)
        async with stint.AsyncLimiter(server.url) as limiter:
            await limiter.limit("api", "a")
            writers[0].transport.abort()
            patch.setattr(writers[0], "write", refuse)
            assert (await limiter.limit("api", "a")).remaining == 18
