"""URLs, and how a redis-py connection to a node is set up."""

import asyncio
import contextlib
import errno
import os
import re
import socket
import ssl
import struct
import traceback
from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import cache
from typing import Any
from urllib.parse import parse_qsl, unquote, unquote_to_bytes, urlsplit

import redis
from redis.exceptions import ResponseError

from .._errors import AuthError, InternalError, StintError, Unavailable
from .._nodes import Refused
from .replies import decode_error

DEFAULT_PORT = 6390
TLS_FILES = ("ssl_ca_certs", "ssl_certfile", "ssl_keyfile")

# These errors mean that nothing listens on the port, at the socket path, or at ::1 on a host without IPv6.
REFUSALS = (errno.ECONNREFUSED, errno.ENOENT, errno.EADDRNOTAVAIL)

# Exceptions caused by the network or the peer, as opposed to a bug in the client.
NETWORK_ERRORS = (OSError, asyncio.TimeoutError, redis.ConnectionError, redis.TimeoutError, redis.InvalidResponse)

Command = tuple[bytes | int, ...]


@dataclass(frozen=True)
class Node:
    name: str  # the address without credentials, for messages
    kind: str  # the name of the connection class, in redis and in redis.asyncio
    options: dict[str, Any]
    handshake: list[Command] = field(repr=False)

    def new_connection(self, module: Any, **options: Any) -> Any:
        """Returns an unconnected connection of redis.connection or redis.asyncio.connection, which never retries."""
        kind, parser = _connection_classes(module, self.kind, ssl.SSLContext)
        return kind(protocol=2, parser_class=parser, redis_connect_func=start_parser, **self.options, **options)

    def classify_error(self, error: BaseException, connected: bool) -> StintError:
        """Classifies the exception that ended a connection or its handshake."""
        if isinstance(error, StintError):
            return type(error)(f"{self.name}: {error}")
        if not isinstance(error, NETWORK_ERRORS):
            return InternalError(f"{self.name}: internal error in the client library: {_describe_exception(error)}")
        cause: BaseException | None = error
        while cause is not None and not connected:  # redis-py wraps the socket's errors
            if isinstance(cause, OSError) and cause.errno in REFUSALS:
                return Refused(f"{self.name}: the connection was refused")
            if type(cause) in (ssl.SSLError, ssl.SSLCertVerificationError) and "EOF" not in str(cause):
                return AuthError(f"{self.name}: {cause}")
            cause = cause.__cause__ or cause.__context__
        return Unavailable(f"{self.name}: {str(error) or type(error).__name__}")


def _describe_exception(error: BaseException) -> str:
    """Formats an exception with its file and line, because callers get a copy without the traceback."""
    places = [f" ({frame.f_code.co_filename}:{line})" for frame, line in traceback.walk_tb(error.__traceback__)]
    return f"{type(error).__name__}: {error}{''.join(places[-1:])}"


@cache
def _connection_classes(module: Any, kind: str, ssl_context: type) -> tuple[type, type]:
    """Returns the connection class and the parser class.

    redis-py caches TLS contexts by connection class, and a context created before gevent patches SSLContext fails
    afterwards. So each `ssl_context` type gets its own connection class.
    """
    # Without hiredis, the default may be a RESP3 parser, which hangs on a RESP2 null.
    parser = getattr(module, module.DefaultParser.__name__.replace("RESP3", "RESP2"))
    # With EXCEPTION_CLASSES empty, the parser keeps error codes and does not treat LOADING as a broken connection.
    return type(kind, (getattr(module, kind),), {}), type("Parser", (parser,), {"EXCEPTION_CLASSES": {}})


def start_parser(connection: Any) -> None:
    """Replaces redis-py's handshake, which takes several round trips and discards the protected mode error."""
    connection._parser.on_connect(connection)


def set_reset_on_close(sock: Any, reset: bool) -> None:
    """Sets whether closing the socket sends a TCP reset (SO_LINGER with a zero timeout).

    After a graceful close, the kernel would still deliver buffered requests when a partition heals, and they would be
    charged again. Callers set the option right after dialling, because redis-py and asyncio close a socket by
    themselves after an error.
    """
    linger = struct.pack("HH" if os.name == "nt" else "ii", reset, 0)
    if sock is not None and sock.fileno() >= 0:
        with contextlib.suppress(OSError):  # fails on macOS after a reset by the peer
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)


def close_connection(connection: Any, reset: bool) -> None:
    """Closes a blocking connection. In a forked child, only the file descriptor is closed."""
    sock = connection._sock
    if sock is not None and connection.pid == os.getpid():
        set_reset_on_close(sock, reset)
        if reset:  # close before redis-py calls shutdown(), which would send a FIN first
            with contextlib.suppress(OSError):
                sock.close()
    connection.disconnect()


def check_handshake(command: Command, reply: object) -> None:
    if isinstance(reply, ResponseError):
        error = decode_error(str(reply))
        # Ignore a server's rejection of HELLO FALLBACK. The first call reports more clearly that it is not stint.
        if command[0] != b"HELLO" or isinstance(error, AuthError | Unavailable):
            raise error


def parse_urls(urls: str | Iterable[str]) -> list[Node]:
    if isinstance(urls, str):
        # A password may contain commas, so commas before the last @ of a URL are not separators.
        urls = re.findall(r"\s*(\w+://(?:(?!,\s*\w+://).)*@[^,]*|[^,]+)", urls)
    texts = [url.strip() for url in urls if url.strip()]
    if not texts:
        raise ValueError("a limiter needs a URL, like redis://localhost:6390")
    nodes = [_parse_url(text, fallback=len(texts) > 1) for text in texts]
    # Reject mismatched databases and missing credentials or TLS now, because they would only show after a failover.
    # Another database would give every caller a fresh quota.
    if len({tuple(command for command in node.handshake if command[0] == b"SELECT") for node in nodes}) > 1:
        raise ValueError("the URLs name different databases: use the same database in all of them")
    bare = any("/" not in text and "@" not in text for text in texts)
    if bare and any("@" in text or "rediss:" in text for text in texts):
        raise ValueError("a bare host does not inherit another URL's password or TLS: give each node a whole URL")
    return nodes


def _parse_url(text: str, fallback: bool) -> Node:
    # No message quotes the URL: if it is malformed, its password can be in any part.
    try:
        scheme = "" if "://" in text or text.startswith("unix:/") else "unix://" if text[0] == "/" else "redis://"
        url = urlsplit(scheme + text)
        port = url.port or DEFAULT_PORT
    except ValueError:
        raise ValueError("a URL has an invalid host or port: percent-encode its password") from None
    query = dict(parse_qsl(url.query, keep_blank_values=True))
    db = query.pop("db", "0")
    options: dict[str, Any]
    if url.scheme == "unix" and url.path and not url.hostname:
        name, kind, options = unquote(url.path), "UnixDomainSocketConnection", {"path": unquote(url.path)}
    elif url.scheme in ("redis", "rediss") and url.hostname and not url.fragment:
        name = f"[{url.hostname}]:{port}" if ":" in url.hostname else f"{url.hostname}:{port}"
        kind, options, db = "Connection", {"host": url.hostname, "port": port}, url.path.strip("/") or db
    else:
        raise ValueError("a URL must be like redis://host:6390, rediss://host:6390, unix:///path or host:6390")
    if url.scheme == "rediss":
        files = {option: query.pop(option) for option in TLS_FILES if option in query}
        for option, path in files.items():
            if not os.access(path, os.R_OK):  # at connect time, an unreadable file would look like an outage
                raise ValueError(f"{option}: cannot read {path}")
        kind, options = "SSLConnection", {**options, **files, "ssl_cert_reqs": "required", "ssl_check_hostname": True}
    if query:
        raise ValueError(f"a URL has an unknown option: want db or, with rediss://, {', '.join(TLS_FILES)}")
    if not db.isdecimal():
        raise ValueError("a URL has a database that is not a number")

    handshake: list[Command] = []
    if url.username or url.password:
        user = [unquote_to_bytes(url.username)] if url.username else []
        handshake.append((b"AUTH", *user, unquote_to_bytes(url.password or "")))
    # HELLO needs no permission, and its reply proves that the node is running. A successful connect does not, because
    # the kernel accepts connections for a frozen process.
    handshake.append((b"HELLO", 2, b"FALLBACK") if fallback else (b"HELLO", 2))
    if int(db):
        handshake.append((b"SELECT", int(db)))
    return Node(name, kind, options, handshake)
