"""A client of the Redis protocol."""

import contextlib
import io
import socket
from pathlib import Path
from typing import Any

from lib.script import DEADLINE, Failure

Address = int | Path  # a port of 127.0.0.1, or a Unix socket


def read_value(stream: io.BufferedIOBase) -> tuple[bytes, Any]:
    """Returns the bytes of a RESP value, and the value as bytes, a list or None."""
    raw = stream.readline()
    if not raw:
        raise ConnectionError("the connection has ended")
    kind, text = raw[:1], raw[1:-2]
    if kind in b"$*" and text == b"-1":
        return raw, None
    if kind in b"$=":
        data = stream.read(int(text) + 2)
        return raw + data, data[:-2]
    if kind in b"*%~":
        items = [read_value(stream) for _ in range(int(text) * (2 if kind == b"%" else 1))]
        return raw + b"".join(item[0] for item in items), [item[1] for item in items]
    return raw, text


class Connection(contextlib.ExitStack):
    def __init__(self, address: Address, timeout: float = DEADLINE) -> None:
        super().__init__()
        with contextlib.ExitStack() as on_error:
            self.socket = on_error.enter_context(socket.socket(socket.AF_INET if isinstance(address, int) else socket.AF_UNIX))
            self.socket.settimeout(timeout)
            self.socket.connect(("127.0.0.1", address) if isinstance(address, int) else str(address))
            self.push(on_error.pop_all())
        self.replies = self.enter_context(self.socket.makefile("rb"))

    def call(self, *args: str) -> Any:
        """An error reply raises Failure."""
        self.socket.sendall(b"*%d\r\n" % len(args) + b"".join(b"$%d\r\n%s\r\n" % (len(arg), arg) for arg in map(str.encode, args)))
        raw, value = read_value(self.replies)
        if raw.startswith(b"-"):
            raise Failure(f"{' '.join(args)[:100]} gets {value.decode()}")
        return value


def flatten(value: Any) -> list[str]:
    if value is None:
        return []
    if isinstance(value, list):
        return [line for item in value for line in flatten(item)]
    return value.decode().splitlines() or [""]


def call(address: Address, *args: str, password: str = "", timeout: float = DEADLINE) -> list[str]:
    """Sends one command on a new connection. Returns the numbers in its reply and the lines of its strings."""
    with Connection(address, timeout) as connection:
        if password:
            connection.call("AUTH", password)
        return flatten(connection.call(*args))
