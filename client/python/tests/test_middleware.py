"""The middleware, called as a server calls it."""

import asyncio
import contextlib
import json
import subprocess
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import dataclass
from typing import Any
from uuid import UUID
from wsgiref.util import setup_testing_defaults
from wsgiref.validate import validator

import pytest
from harness import Server

import stint
from stint import asgi, wsgi


@dataclass
class Response:
    status: int
    headers: dict[str, str]
    body: bytes


def scope_of(kind: str = "http", key: str | None = None) -> dict[str, Any]:
    headers = [] if key is None else [(b"x-api-key", key.encode("latin-1")), (b"x-api-key", b"second")]
    return {"type": kind, "path": "/", "headers": headers, "client": ("192.0.2.1", 1)}


async def messages(app: Any, scope: dict[str, Any]) -> list[Any]:
    sent: list[Any] = []

    async def receive() -> dict[str, str]:
        return {"type": "websocket.connect"}

    async def send(message: Any) -> None:
        sent.append(message)

    await app(scope, receive, send)
    return sent


@contextlib.asynccontextmanager
async def asgi_site(url: str, during: Callable[[], object], settings: Any, **options: Any) -> AsyncIterator[Any]:
    async def app(scope: Any, receive: Any, send: Any) -> None:
        await send({"type": "http.response.start", "status": 201, "headers": [(b"content-type", b"text/plain")]})
        await send({"type": "http.response.body", "body": b"hel", "more_body": True})
        during()
        await send({"type": "http.response.body", "body": b"lo"})

    async def get(key: str | None = None) -> Response:
        start, *chunks = await messages(limited, scope_of(key=key))
        headers = {name.decode(): value.decode() for name, value in start["headers"]}
        return Response(start["status"], headers, b"".join(chunk["body"] for chunk in chunks))

    async with stint.AsyncLimiter(url, **settings) as limiter:
        limited = asgi.RateLimitMiddleware(app, limiter, **options)
        yield get


@contextlib.asynccontextmanager
async def wsgi_site(url: str, during: Callable[[], object], settings: Any, **options: Any) -> AsyncIterator[Any]:
    def app(environ: Any, start_response: Any) -> Iterator[bytes]:
        start_response("201 Created", [("Content-Type", "text/plain")])
        yield b"hel"
        during()
        yield b"lo"

    async def get(key: str | None = None) -> Response:
        environ = {"REMOTE_ADDR": "192.0.2.1", "QUERY_STRING": ""} | ({} if key is None else {"HTTP_X_API_KEY": key})
        setup_testing_defaults(environ)
        started: list[Any] = []
        chunks: Any = limited(environ, lambda *args: started.extend(args))
        with contextlib.closing(chunks):
            body = b"".join(chunks)
        return Response(int(started[0][:3]), {name.lower(): value for name, value in started[1]}, body)

    with stint.Limiter(url, **settings) as limiter:
        limited: Any = validator(wsgi.RateLimitMiddleware(app, limiter, **options))
        yield get


@pytest.fixture(params=[asgi_site, wsgi_site], ids=["asgi", "wsgi"])
def site(request: pytest.FixtureRequest, server: Server) -> Any:
    return lambda url=server.url, during=lambda: None, settings={}, **options: request.param(
        url, during, settings, **options
    )


def api_key(request: stint.Request) -> str | None:
    return stint.plain_header("X-Api-Key")(request)


async def test_it_copies_the_response_of_the_server(site: Any) -> None:
    async with site(policy="api", cost=20) as get:
        allowed, denied = await get(), await get()
    assert (allowed.status, allowed.body, allowed.headers["content-type"]) == (201, b"hello", "text/plain")
    assert allowed.headers["ratelimit"].startswith('"api";r=0')
    assert (denied.status, denied.headers["retry-after"]) == (429, "12")
    assert json.loads(denied.body)["violated-policies"] == ["api"]
    assert denied.headers["content-length"] == str(len(denied.body))


async def test_functions_choose_the_limit(site: Any, server: Server) -> None:
    server.send("POLICY", "SET", "pro", 100, "100/m")
    options = {
        "policy": lambda request: "pro" if api_key(request) == "acme" else "api",
        "cost": lambda request: 3,
        "skip": lambda request: api_key(request) == "probe" and (request.method, request.path) == ("GET", "/"),
    }
    async with site(key=api_key, **options) as get:
        limited = ["ratelimit" in (await get(key)).headers for key in ("acme", None, "", "probe")]
    assert limited == [True, True, True, False]
    assert (server.used("pro:acme"), server.used("api:192.0.2.1")) == (3, 6)


@pytest.mark.parametrize(
    "key", ["a" * 4093, "a" * 100_000, "\ud800", b"\xff", 0, UUID(int=1)], ids=lambda key: ascii(key)[:9]
)
async def test_any_key_is_limited(key: object, site: Any, server: Server) -> None:
    async with site(policy="api", key=lambda request: key, cost=20) as get:
        assert [(await get()).status for _ in range(2)] == [201, 429]
    assert server.used("api:192.0.2.1") == 0


async def test_an_object_is_no_key(site: Any) -> None:
    async with site(policy="api", key=lambda request: request) as get:
        with pytest.raises(TypeError, match="of type Request"):
            await get()


async def test_several_limits_charge_a_counter_once(site: Any, server: Server) -> None:
    async with site(limits=lambda request: [("api", None), ("api", api_key(request), 2)]) as get:
        assert [(await get(key)).status for key in ("acme", None)] == [201, 201]
    assert (server.used("api:acme"), server.used("api:192.0.2.1")) == (2, 3)


@pytest.mark.parametrize(
    ("error", "fail", "status"),
    [
        (stint.Unavailable, "open", 201),
        (stint.Unavailable, "closed", 503),
        (stint.UnknownPolicy, "open", 201),
        (stint.UnknownPolicy, "closed", 503),
        (stint.AuthError, "open", 503),
        (stint.InvalidRequest, "open", 503),
    ],
)
async def test_errors_are_never_silent(
    error: type, fail: str, status: int, site: Any, server: Server, refusing: str, caplog: pytest.LogCaptureFixture
) -> None:
    causes: dict[type, dict[str, Any]] = {
        stint.Unavailable: {"url": refusing, "settings": {"timeout": 0.05}},
        stint.UnknownPolicy: {"policy": "nope"},
        stint.AuthError: {"url": f"redis://nobody:wrong@127.0.0.1:{server.port}"},
        stint.InvalidRequest: {"cost": -1},
    }
    seen = []

    def on_error(error: stint.StintError, request: stint.Request) -> None:
        seen.append(type(error))
        raise RuntimeError

    async with site(**{"policy": "api", "fail": fail, "on_error": on_error} | causes[error]) as get:
        responses = [await get(), await get()]
    assert [response.status for response in responses] == [status] * 2 and seen == [error] * 2
    assert responses[0].headers.get("retry-after") == ("1" if status == 503 else None)
    if status == 503:
        assert responses[0].headers["cache-control"] == "no-store"
        assert json.loads(responses[0].body)["type"].endswith("#temporary-reduced-capacity")
    logged, callback = caplog.messages
    assert error.__name__ in logged and ("pass unlimited" in logged) == (status == 201) and "on_error" in callback


CONFIGURES_LOGGING = """
import logging.config, sys, stint.wsgi

logging.config.dictConfig({"version": 1})
stint.wsgi.RateLimitMiddleware(lambda *args: [], stint.Limiter(sys.argv[1]), "nope")({}, print)
"""


def test_logging_that_is_configured_after_the_import_does_not_hide_errors(server: Server) -> None:
    command = [sys.executable, "-c", CONFIGURES_LOGGING, server.url]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True)
    assert "requests pass unlimited: UnknownPolicy" in done.stderr


async def test_an_exception_of_a_function_goes_to_the_framework(site: Any) -> None:
    async with site(policy="api", key=lambda request: request.headers["absent"]) as get:
        with pytest.raises(KeyError):
            await get()


@pytest.mark.parametrize("request_ids", [True, False])
async def test_a_lease_lasts_as_long_as_the_response(request_ids: bool, site: Any, server: Server) -> None:
    held = []

    def during() -> None:
        held.append(server.used("one:192.0.2.1"))
        if len(held) == 2:
            raise BrokenPipeError

    settings = {"request_ids": request_ids}
    async with site(limits=lambda request: [("one", None), ("api", None)], during=during, settings=settings) as get:
        await get()
        with pytest.raises(BrokenPipeError):
            await get()
        await get()
    assert (held, server.used("one:192.0.2.1"), server.used("api:192.0.2.1")) == ([1, 1, 1], 0, 3)


async def test_a_request_waits_for_its_turn(site: Any, server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    slept: list[float] = []

    async def sleep(seconds: float) -> None:
        slept.append(seconds)

    monkeypatch.setattr("time.sleep", slept.append)
    monkeypatch.setattr("asyncio.sleep", sleep)
    async with site(policy="leaky-bucket:3:1/h") as get:
        assert [(await get()).status for _ in range(3)] == [201] * 3
    assert slept == [3600, 7200]


@pytest.mark.parametrize("turns", range(8))
async def test_a_cancelled_request_leaves_no_lease(turns: int, server: Server) -> None:
    async def app(scope: Any, receive: Any, send: Any) -> None:
        await asyncio.Event().wait()

    async with stint.AsyncLimiter(server.url) as limiter:
        await limiter.limit("api", "connect")
        request = asyncio.create_task(messages(asgi.RateLimitMiddleware(app, limiter, "one"), scope_of()))
        for _ in range(turns):
            server.send("PING")  # meanwhile, the server gets to run
            await asyncio.sleep(0)
        request.cancel()
        await asyncio.wait([request])
    assert server.used("one:192.0.2.1") == 0


async def test_closing_waits_for_the_release_of_a_check_that_is_still_under_way(server: Server) -> None:
    """The backlog's release overtakes the check, so only the release on the check's own connection ends the lease."""
    held, applied = asyncio.Event(), asyncio.Event()

    async def forward_with_slow_checks(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", server.port)
        try:
            while data := await reader.read(65536):
                if b"CHECK" in data:
                    held.set()
                    await asyncio.sleep(0.1)
                far_writer.write(data)
                writer.write(await far_reader.read(65536))
                if b"CHECK" in data:
                    applied.set()
        except ConnectionError:
            pass
        finally:
            far_writer.close()
            writer.close()

    async with await asyncio.start_server(forward_with_slow_checks, "127.0.0.1", 0) as proxy:
        async with stint.AsyncLimiter(f"127.0.0.1:{proxy.sockets[0].getsockname()[1]}") as limiter:
            request = asyncio.create_task(messages(asgi.RateLimitMiddleware(None, limiter, "one"), scope_of()))
            await held.wait()
            request.cancel()
            await asyncio.wait([request])
        await applied.wait()
    assert server.used("one:192.0.2.1") == 0


async def test_websocket_handshakes_are_limited(server: Server) -> None:
    async def app(scope: Any, receive: Any, send: Any) -> None:
        await send({"type": "websocket.accept" if scope["type"] == "websocket" else "lifespan.startup.complete"})

    async def cost(request: asgi.Request) -> int:
        return 20

    async with stint.AsyncLimiter(server.url) as limiter:
        limited = asgi.RateLimitMiddleware(app, limiter, "api", cost=cost)
        assert await messages(limited, {"type": "lifespan"}) == [{"type": "lifespan.startup.complete"}]
        (accepted,), (closed,) = [await messages(limited, scope_of("websocket")) for _ in range(2)]
        start, _ = await messages(limited, scope_of("websocket") | {"extensions": {"websocket.http.response": {}}})
    assert b"ratelimit" in dict(accepted["headers"]) and closed["type"] == "websocket.close"
    assert (start["type"], start["status"]) == ("websocket.http.response.start", 429)


@pytest.mark.parametrize(
    ("root_path", "path", "want"),
    [
        ("/api", "/api/login", "/login"),
        ("/api", "/api", ""),
        ("/api", "/api/api/login", "/api/login"),
        ("/api", "/login", "/login"),
        ("/api", "/apiary", "/apiary"),
        ("", "/login", "/login"),
    ],
)
def test_the_path_omits_the_root_path(root_path: str, path: str, want: str) -> None:
    assert asgi.Request(scope_of() | {"root_path": root_path, "path": path}).path == want


def test_wrong_options_fail_at_the_start() -> None:
    async def key(request: stint.Request) -> None:
        return None

    app: Any = object()
    right: dict[str, Any] = {"limiter": stint.Limiter("unused"), "policy": "api"}
    wrong: list[dict[str, Any]] = [
        {"policy": None},
        {"limits": list},
        {"fail": "close"},
        {"key": "x-api-key"},
        {"key": key},
        {"limiter": stint.AsyncLimiter("unused")},
    ]
    for options in wrong:
        with pytest.raises((TypeError, ValueError)):
            wsgi.RateLimitMiddleware(app, **right | options)


@pytest.mark.parametrize("request_ids", [True, False])
async def test_middleware_releases_a_lease_under_any_tier(request_ids: bool, site: Any, server: Server) -> None:
    server.send("POLICY", "SET", "jobs", "concurrency", 1, "1m", "TIER", "pro", 2)
    tiers, held = iter(["pro", "free", "pro"]), []
    options = {"settings": {"request_ids": request_ids}, "during": lambda: held.append(server.used("jobs:192.0.2.1"))}
    async with site(policy=lambda request: f"jobs@{next(tiers)}", **options) as get:
        assert [(await get()).status for _ in range(3)] == [201] * 3
    assert (held, server.used("jobs:192.0.2.1")) == ([1, 1, 1], 0)


async def test_middleware_has_one_counter_for_all_tiers(site: Any, server: Server) -> None:
    server.send("POLICY", "SET", "quota", "calendar-window", 1000, "month", "TIER", "pro", 100000)
    key = "k" * 4090  # the longest that is not hashed
    async with site(limits=lambda request: [("quota@pro", key, 2000), ("quota", key, 3)]) as get:
        assert (await get()).status == 201
    assert server.used(f"quota:{key}") == 2000
