"""Opens sockets, and makes their TLS contexts.

It looks up everything in socket and ssl on use, so that gevent can patch them after this module is imported.
"""

import contextlib
import functools
import os
import socket
import ssl
import struct
from typing import Any, NamedTuple

# TCP keepalive, which finds an idle connection whose peer has vanished: seconds until the first probe, seconds between
# probes, and their number. TCP_KEEPALIVE is macOS's name for TCP_KEEPIDLE.
KEEPALIVE = {"TCP_KEEPIDLE": 30, "TCP_KEEPALIVE": 30, "TCP_KEEPINTVL": 5, "TCP_KEEPCNT": 3}

Address = str | tuple[str, int]  # the path of a Unix socket, or a host and a port


class TLS(NamedTuple):
    host: str  # the name or IP address that the server's certificate must have
    ca_certs: str | None  # trusted in addition to the system's authorities
    certfile: str | None
    keyfile: str | None

    def load_context(self) -> ssl.SSLContext:
        """Returns a context that verifies the server. The files are read again if they have been rotated."""
        paths = self.ca_certs, self.certfile, self.keyfile, ssl.get_default_verify_paths().cafile
        versions = tuple(_read_version(path) for path in paths if path)
        return _build_context(self.ca_certs, self.certfile, self.keyfile, (versions, ssl.SSLContext))


def _read_version(path: str) -> tuple[int, ...]:
    status = os.stat(path)
    return status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns


@functools.lru_cache(maxsize=8)
def _build_context(ca_certs: str | None, certfile: str | None, keyfile: str | None, version: object) -> ssl.SSLContext:
    """Cached, because loading the system's authorities is slow, and an outage causes several dials a second.

    `version` is only a cache key. It includes the class, because a context from before gevent's patch fails afterwards.
    """
    context = ssl.create_default_context()
    if ca_certs:
        context.load_verify_locations(ca_certs)
    if certfile:
        context.load_cert_chain(certfile, keyfile)
    return context


def open_socket(address: Address, timeout: float) -> socket.socket:
    """Returns a connected socket without TLS, which is set to reset its connection when it is closed."""
    sock = socket.socket(socket.AF_UNIX) if isinstance(address, str) else socket.create_connection(address, timeout)
    try:
        if isinstance(address, str):
            sock.settimeout(timeout)
            sock.connect(address)
        else:
            _set_tcp_options(sock)
        set_reset_on_close(sock, True)
    except BaseException:
        sock.close()
        raise
    return sock


def _set_tcp_options(sock: socket.socket) -> None:
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in KEEPALIVE.items():
        with contextlib.suppress(AttributeError, OSError):  # the platform lacks the option
            sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


def set_reset_on_close(sock: Any, reset: bool) -> None:
    """Sets whether closing the socket sends a TCP reset (SO_LINGER with a zero timeout).

    After a graceful close, the kernel would still deliver buffered requests when a partition heals, and they would be
    charged again. The option is set right after dialling, because asyncio closes a socket by itself after an error.
    """
    linger = struct.pack("HH" if os.name == "nt" else "ii", reset, 0)
    if sock is not None and sock.fileno() >= 0:
        with contextlib.suppress(OSError):  # fails on macOS after a reset by the peer
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
