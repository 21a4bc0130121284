"""CORS preflights.

Browsers send them automatically, without credentials, so they are charged only if a handler runs.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from .keys import KEY_HEADERS
from .layers import Field
from .request import Request


def is_preflight(request: Request) -> bool:
    if request.method != "OPTIONS":
        return False
    headers = request.headers
    has_body = headers.get("content-length", "").strip("0 ") or "transfer-encoding" in headers
    has_key = any(request._get_header(name) is not None for name in tuple(KEY_HEADERS))
    has_credentials = has_key or "authorization" in headers or headers.get("cookie")
    return "origin" in headers and "access-control-request-method" in headers and not has_body and not has_credentials


class Routing(NamedTuple):
    """How the framework routed a preflight, as far as that can be observed."""

    has_handler: bool = False  # the method was overridden, or the matched route is not a CORS layer
    has_view: bool = False  # a view may have run, and a hook may have added the CORS fields afterwards
    own_bodies: Sequence[bytes] = ()  # bodies that the framework itself sends with this status, such as its 404 page
    cors_bodies: Sequence[bytes] = ()  # non-empty bodies that the framework's CORS layer sends with this status


class PreflightResponse:
    """The response to a preflight. The preflight is free only if the framework itself or a CORS layer responded."""

    def __init__(self, status: int, fields: Iterable[Field], routing: Routing) -> None:
        self.has_cors = False
        self._is_ok = 200 <= status < 300
        self._is_empty = status == 204
        self._bodies = list(routing.own_bodies)  # response bodies that make the preflight free
        for name, value in fields:
            name = name.lower()
            varies = name == "vary" and "access-control-request-method" in value.lower()
            if (varies or name == "access-control-allow-methods") and not routing.has_view:
                self._bodies += [b"", *routing.cors_bodies] if self._is_ok else routing.cors_bodies
            if name == "allow" and self._is_ok:
                self._bodies += [b"", value.encode("latin-1", "replace")]
            self.has_cors = self.has_cors or varies or name.startswith("access-control-allow-")
            self._is_empty = self._is_empty or (name, value) == ("content-length", "0")
        self.is_free: bool | None = None  # None until enough of the body has been seen
        if routing.has_handler or status == 405:
            self.is_free = not routing.has_handler

    def inspect_body(self, body: bytes, complete: bool) -> None:
        """Updates `is_free` from `body`, which is the entire body received so far."""
        self._is_empty = self._is_empty or (complete and not body)
        if self.is_free is None and complete:
            self.is_free = body in self._bodies
        elif self.is_free is None and not any(free.startswith(body) for free in self._bodies):
            self.is_free = False

    @property
    def looks_like_cors_response(self) -> bool:
        return self._is_ok and self._is_empty and self.has_cors
