"""Rate limiting for Flask, Django and any other WSGI application."""

import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from http import HTTPStatus
from typing import Any, Literal

from . import _http
from ._driver import run
from ._errors import StintError
from ._limiter import Limiter
from ._result import Headers

__all__ = ["RateLimitMiddleware", "Request"]


class Request(_http.Request):
    """An HTTP request. `environ` has the rest, and a framework can make its own request of it."""

    def __init__(self, environ: dict[str, Any]) -> None:
        self.environ = environ
        self.method = environ.get("REQUEST_METHOD", "GET")
        self.path = environ.get("PATH_INFO", "").encode("latin-1", "replace").decode(errors="replace")
        self._peer = environ.get("REMOTE_ADDR") or ""
        self._headers: Headers | None = None

    @property
    def headers(self) -> Mapping[str, str]:
        if self._headers is None:
            self._headers = Headers(
                (name.removeprefix("HTTP_").replace("_", "-").lower(), value)
                for name, value in self.environ.items()
                if name.startswith("HTTP_") or name in ("CONTENT_TYPE", "CONTENT_LENGTH")
            )
        return self._headers


class RateLimitMiddleware:
    """Checks each request, and responds to a denied one in place of the application.

    `policy` and `cost` are values or functions of the request. `key` is a function; without it, or if it returns
    nothing, the client's address is the key. `limits` replaces those three with a function that returns a list of
    (policy, key[, cost]). `fail` says whether requests pass while stint is unavailable.
    """

    def __init__(
        self,
        app: Callable[[dict[str, Any], Any], Iterable[bytes]],
        limiter: Limiter,
        policy: str | Callable[[Request], str] | None = None,
        *,
        key: Callable[[Request], _http.RequestKey] | None = None,
        cost: int | Callable[[Request], int] = 1,
        limits: Callable[[Request], _http.RequestLimits] | None = None,
        skip: Callable[[Request], bool] | None = None,
        fail: Literal["open", "closed"] = "open",
        on_error: Callable[[StintError, Request], object] | None = None,
    ) -> None:
        if not isinstance(limiter, Limiter):
            raise TypeError("WSGI middleware needs a stint.Limiter")
        self.app, self._limiter = app, limiter
        self._gate = _http.Gate(
            policy=policy, key=key, cost=cost, limits=limits, skip=skip, fail=fail, on_error=on_error, awaits=False
        )

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        request = Request(environ)
        admission = run(self._gate.admit(self._limiter._driver(), request))
        if admission is None:
            return self.app(environ, start_response)
        result = admission.result
        fields = [(name.decode("latin-1"), value.decode("latin-1")) for name, value in admission.fields()]
        if not result.allowed:
            start_response(f"{result.status} {HTTPStatus(result.status).phrase}", fields)
            return [] if request.method == "HEAD" else [result._body]

        def start_with_fields(status: str, headers: list[tuple[str, str]], exc_info: Any = None) -> Any:
            return start_response(status, [*headers, *fields], exc_info)

        def end() -> None:
            run(self._gate.end(admission, request))

        try:
            if result.delay:
                time.sleep(result.delay)
            body = self.app(environ, start_with_fields)
        except BaseException:
            end()
            raise
        return body if admission.lease is None else _Leased(body, end)


class _Leased:
    """A response body that holds a lease. The server closes it when the response has ended or the caller has gone."""

    def __init__(self, body: Iterable[bytes], end: Callable[[], None]) -> None:
        self._body, self._end = body, end

    def __iter__(self) -> Iterator[bytes]:
        for chunk in self._body:  # noqa: UP028 (yield from would close the body a second time)
            yield chunk
        self._end()  # test clients do not always close a body that they have read

    def close(self) -> None:
        try:
            if hasattr(self._body, "close"):
                self._body.close()
        finally:
            self._end()
