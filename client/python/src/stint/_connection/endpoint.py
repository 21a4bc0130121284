"""Parses URLs into nodes, and classifies the errors of their connections."""

import errno
import os
import re
import ssl
import traceback
from collections.abc import Iterable
from dataclasses import dataclass, field
from urllib.parse import parse_qsl, unquote, unquote_to_bytes, urlsplit

from hiredis import ProtocolError, ReplyError

from .._errors import AuthError, InternalError, StintError, Unavailable
from .._nodes import Refused
from .replies import decode_error
from .sockets import TLS, Address

DEFAULT_PORT = 6390
TLS_FILES = ("ssl_ca_certs", "ssl_certfile", "ssl_keyfile")

# These errors mean that nothing listens on the port, at the socket path, or at ::1 on a host without IPv6.
REFUSALS = (errno.ECONNREFUSED, errno.ENOENT, errno.EADDRNOTAVAIL)

# Exceptions caused by the network or the peer, as opposed to a bug in the client.
NETWORK_ERRORS = (OSError, ProtocolError)

Command = tuple[bytes | int, ...]


@dataclass(frozen=True)
class Node:
    name: str  # the address without credentials, for messages
    address: Address
    tls: TLS | None
    handshake: list[Command] = field(repr=False)

    def classify_error(self, error: BaseException, connected: bool) -> StintError:
        """Classifies the exception that ended a connection or its handshake."""
        if isinstance(error, StintError):
            return type(error)(f"{self.name}: {error}")
        if not isinstance(error, NETWORK_ERRORS):
            return InternalError(f"{self.name}: internal error in the client library: {_describe_exception(error)}")
        if not connected and isinstance(error, ssl.SSLError):  # its errno is OpenSSL's, not the system's
            if type(error) in (ssl.SSLError, ssl.SSLCertVerificationError) and "EOF" not in str(error):
                return AuthError(f"{self.name}: {error}")
        elif not connected and _is_refusal(error):
            return Refused(f"{self.name}: the connection was refused")
        return Unavailable(f"{self.name}: {str(error) or type(error).__name__}")


def _is_refusal(error: BaseException) -> bool:
    """An error with a file name is about a TLS file that has vanished."""
    return isinstance(error, OSError) and error.errno in REFUSALS and error.filename is None


def _describe_exception(error: BaseException) -> str:
    """Formats an exception with its file and line, because callers get a copy without the traceback."""
    places = [f" ({frame.f_code.co_filename}:{line})" for frame, line in traceback.walk_tb(error.__traceback__)]
    return f"{type(error).__name__}: {error}{''.join(places[-1:])}"


def check_handshake(command: Command, reply: object) -> None:
    if isinstance(reply, ReplyError):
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
    address: Address
    if url.scheme == "unix" and url.path and not url.hostname:
        name = address = unquote(url.path)
    elif url.scheme in ("redis", "rediss") and url.hostname and not url.fragment:
        name = f"[{url.hostname}]:{port}" if ":" in url.hostname else f"{url.hostname}:{port}"
        address = url.hostname, port
        db = url.path.strip("/") or db
    else:
        raise ValueError("a URL must be like redis://host:6390, rediss://host:6390, unix:///path or host:6390")
    tls = _take_tls_options(address[0], query) if url.scheme == "rediss" else None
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
    return Node(name, address, tls, handshake)


def _take_tls_options(host: str, query: dict[str, str]) -> TLS:
    """Removes the TLS options from `query`. Checks them now, because at connect time they would look like an outage."""
    for option in TLS_FILES:
        if option in query and not os.access(query[option], os.R_OK):
            raise ValueError(f"{option}: cannot read {query[option]}")
    ca_certs, certfile, keyfile = (query.pop(option, None) for option in TLS_FILES)
    if keyfile and not certfile:
        raise ValueError("a URL has ssl_keyfile without ssl_certfile: add the certificate of that key")
    # A trailing dot is only for the resolver. Certificates and SNI have the name without it.
    return TLS(host.removesuffix("."), ca_certs, certfile, keyfile)
