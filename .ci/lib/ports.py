"""Ports for servers that cannot be given a listening socket."""

import contextlib
import socket
import sys

RESERVED: list[socket.socket] = []


def free_port() -> int:
    """A free port of 127.0.0.1.

    On Linux it stays bound until the script ends. The kernel then gives it to no other process that
    runs beside this one, but lets a server that sets SO_REUSEADDR listen on it.
    """
    s = socket.socket()
    s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    s.bind(("127.0.0.1", 0))
    port: int = s.getsockname()[1]
    RESERVED.append(s)
    if sys.platform != "linux":
        s.close()
    return port


def is_listening(port: int) -> bool:
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 1):
        return True
    return False
