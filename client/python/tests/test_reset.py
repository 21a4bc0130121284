"""A connection that is given up is reset, so that the kernel discards the requests that it still holds."""

import asyncio
import socket
import time
from collections.abc import Iterator
from typing import Any

import pytest

import stint
from stint._connection.endpoint import parse_urls
from stint._connection.pipeline import Pipeline


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(30)
        yield listener


def accept_request(listener: socket.socket) -> socket.socket:
    """Replies to the handshake, and reads one request."""
    while True:
        peer, _ = listener.accept()
        peer.settimeout(30)
        peer.recv(4096)
        peer.sendall(b"+OK\r\n")
        if peer.recv(4096):
            return peer
        peer.close()  # the dial took too long


async def test_a_silent_connection_is_reset(listener: socket.socket, limiter_class: Any) -> None:
    async with limiter_class(f"127.0.0.1:{listener.getsockname()[1]}", timeout=30, request_ids=False) as limiter:
        accepted = asyncio.create_task(asyncio.to_thread(accept_request, listener))
        with pytest.raises(stint.Unavailable):
            await limiter.limit("api", "a")
    with await accepted as peer, pytest.raises(ConnectionResetError):
        peer.recv(4096)


async def test_a_silent_connection_of_the_backlog_is_reset(
    listener: socket.socket, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("stint._connection.pipeline.DIAL_TIMEOUT", 30)
    pipeline = Pipeline(parse_urls(f"127.0.0.1:{listener.getsockname()[1]}"), time.monotonic)
    accepted = asyncio.create_task(asyncio.to_thread(accept_request, listener))
    await asyncio.to_thread(pipeline.connect)
    pipeline._connection._sock.settimeout(0.01)
    pipeline.round_trip([(b"PING",)])
    with await accepted as peer, pytest.raises(ConnectionResetError):
        peer.recv(4096)
