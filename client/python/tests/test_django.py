"""The Django middleware, where the table of middleware cases does not go."""

import asyncio
import contextlib
import threading
from collections.abc import AsyncIterator, Iterator
from io import BytesIO
from typing import Any

import django
import pytest
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.core.handlers.asgi import ASGIHandler
from django.core.handlers.wsgi import WSGIHandler
from django.http import HttpResponse, StreamingHttpResponse
from django.test import Client, override_settings
from django.urls import path
from django.utils.asyncio import async_unsafe
from harness import Server

import stint

settings.configure(
    ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], LOGGING_CONFIG=None, MIDDLEWARE=["stint.django.RateLimitMiddleware"]
)
django.setup()

LEASE = "one:127.0.0.1"


def stream(request: Any) -> Any:
    def chunks() -> Iterator[str]:
        for i, chunk in enumerate(["first", "second"]):
            if request.GET.get("fail") == str(i):
                raise BrokenPipeError
            yield chunk

    return StreamingHttpResponse(chunks())


async def async_stream(request: Any, end: str) -> Any:
    async def chunks() -> AsyncIterator[str]:
        yield "first"
        if end == "raised":
            raise BrokenPipeError
        if end == "hung-up":
            await asyncio.Event().wait()

    return StreamingHttpResponse(chunks())


async def hang(request: Any) -> Any:
    request.scope["hang_up"].set()
    await asyncio.Event().wait()


urlpatterns = [
    path("", lambda request: HttpResponse()),
    path("error", lambda request: 1 / 0),
    path("stream", stream),
    path("stream/<end>", async_stream),
    path("hang", hang),
]


@pytest.fixture
def limiter(server: Server) -> Iterator[stint.Limiter]:
    with stint.Limiter(server.url) as limiter:
        yield limiter


class Handler(ASGIHandler):
    async def read_body(self, receive: Any) -> BytesIO:
        """Django leaves its temporary file open after a stream has raised, and the warning would fail the tests."""
        await receive()
        return BytesIO()


def make_handler(**options: Any) -> Any:
    with override_settings(STINT=options):
        return Handler()


async def get(handler: Any, path: str, on_chunk: Any = lambda hang_up: None) -> int | None:
    hang_up, events, statuses = asyncio.Event(), [{"type": "http.request"}], []

    async def receive() -> Any:
        if not events:
            await hang_up.wait()
        return events.pop() if events else {"type": "http.disconnect"}

    async def send(message: Any) -> None:
        statuses.append(message.get("status"))
        if message.get("more_body"):
            on_chunk(hang_up)

    scope = {"type": "http", "method": "GET", "path": path, "client": ("127.0.0.1", 1), "hang_up": hang_up}
    await handler(scope, receive, send)
    return statuses[0] if statuses else None


@pytest.mark.parametrize(
    ("setting", "message"),
    [
        (None, "STINT is missing"),
        ("api", "STINT is of type str"),
        ({"policy": "api"}, "limiter in the setting STINT is missing"),
        ({"limiter": "redis://:secret@host", "policy": "api"}, "is of type str"),
        ({"limiter": stint.Limiter("unused"), "POLICY": "api"}, "STINT has the unknown key 'POLICY'"),
        ({"limiter": stint.Limiter("unused")}, "needs either policy"),
        ({"limiter": stint.Limiter("unused"), "policy": "api", "fail": "close"}, "fail is 'close'"),
    ],
)
def test_a_wrong_setting_fails_at_the_start(setting: object, message: str) -> None:
    with override_settings(STINT=setting), pytest.raises(ImproperlyConfigured, match=message) as error:
        WSGIHandler()
    assert "secret" not in str(error.value)


def test_leases_and_fields_under_wsgi(limiter: stint.Limiter, server: Server) -> None:
    with override_settings(STINT={"limiter": limiter, "policy": "one"}):
        client = Client(raise_request_exception=False)
        error = client.get("/error")
        assert (error.status_code, "RateLimit" in error, server.used(LEASE)) == (500, True, 0)
        response = client.get("/stream")
        assert (next(response.streaming_content), client.get("/").status_code) == (b"first", 429)
        response.close()
    assert server.used(LEASE) == 0


@pytest.mark.parametrize(("path", "used"), [("/stream", 1), ("/stream?fail=0", 0), ("/stream?fail=1", 1)])
def test_a_stream_is_refunded_if_it_raises_before_its_first_chunk(
    path: str, used: int, limiter: stint.Limiter, server: Server
) -> None:
    server.send("POLICY", "SET", "api", "calendar-window", 20, "month")
    with override_settings(STINT={"limiter": limiter, "policy": "api", "refund": lambda status: status == 500}):
        response = Client().get(path)
        with pytest.raises(BrokenPipeError) if "fail" in path else contextlib.nullcontext():
            list(response.streaming_content)
    limiter.close()
    assert server.used("api:127.0.0.1") == used


def test_a_propagated_exception_is_refunded(limiter: stint.Limiter, server: Server) -> None:
    server.send("POLICY", "SET", "api", "calendar-window", 20, "month")
    options = {"limiter": limiter, "policy": "api", "refund": lambda status: status == 500}
    with override_settings(STINT=options, DEBUG_PROPAGATE_EXCEPTIONS=True), pytest.raises(ZeroDivisionError):
        Client().get("/error")
    limiter.close()
    assert server.used("api:127.0.0.1") == 0


async def test_an_async_refund_applies_to_an_error_but_not_to_a_hang_up(limiter: stint.Limiter, server: Server) -> None:
    async def refund(status: int) -> bool:
        return status == 500

    server.send("POLICY", "SET", "api", "calendar-window", 20, "month")
    handler = make_handler(limiter=limiter, policy="api", refund=refund)
    assert [await get(handler, path) for path in ("/", "/error", "/hang")] == [200, 500, None]
    limiter.close()
    assert server.used("api:127.0.0.1") == 2


def test_an_outage_does_not_mail_the_admins(limiter: stint.Limiter, caplog: pytest.LogCaptureFixture) -> None:
    with override_settings(STINT={"limiter": limiter, "policy": "absent", "fail": "closed"}):
        assert Client().get("/").status_code == 503
    assert [record.name for record in caplog.records] == ["stint"]


@pytest.mark.parametrize("end", ["read", "hung-up", "raised"])
async def test_an_async_stream_holds_its_lease(end: str, limiter: stint.Limiter, server: Server) -> None:
    held = []

    def on_chunk(hang_up: asyncio.Event) -> None:
        held.append(server.used(LEASE))
        if end == "hung-up":
            hang_up.set()

    response = get(make_handler(limiter=limiter, policy="one"), f"/stream/{end}", on_chunk)
    if end == "raised":
        with pytest.raises(BrokenPipeError):
            await response
    else:
        await response
    assert (held, server.used(LEASE)) == ([1], 0)


async def test_a_hang_up_during_the_view_ends_the_lease(limiter: stint.Limiter, server: Server) -> None:
    handler = make_handler(limiter=limiter, limits=lambda _: [("one", None), ("api", None)])
    assert (await get(handler, "/hang"), server.used(LEASE), server.used("api:127.0.0.1")) == (None, 0, 1)


async def test_functions_may_block_or_be_async(limiter: stint.Limiter, server: Server) -> None:
    loop, answered = asyncio.get_running_loop(), threading.Event()

    @async_unsafe  # as the ORM is
    def key(request: Any) -> str:
        loop.call_soon_threadsafe(answered.set)
        return str(answered.wait(30)) + request.django.path

    async def cost(request: Any) -> int:
        return 3

    assert await get(make_handler(limiter=limiter, policy="api", key=key, cost=cost), "/") == 200
    assert server.used("api:True/") == 3


async def test_a_request_waits_for_its_turn(limiter: stint.Limiter, monkeypatch: pytest.MonkeyPatch) -> None:
    slept: list[float] = []

    async def sleep(seconds: float) -> None:
        slept.append(seconds)

    monkeypatch.setattr("asyncio.sleep", sleep)
    handler = make_handler(limiter=limiter, policy="leaky-bucket:3:1/h")
    assert ([await get(handler, "/") for _ in range(2)], slept) == ([200, 200], [3600])
    with override_settings(STINT={"limiter": limiter, "policy": "leaky-bucket:3:1/h"}), monkeypatch.context() as patch:
        patch.setattr("time.sleep", slept.append)
        assert (Client().get("/").status_code, slept) == (200, [3600, 7200])


def test_a_preflight_is_charged(limiter: stint.Limiter, caplog: pytest.LogCaptureFixture) -> None:
    preflight = {"Origin": "https://page.example", "Access-Control-Request-Method": "POST"}
    with override_settings(STINT={"limiter": limiter, "policy": "api", "cost": 20}):
        assert [Client().options("/absent", headers=preflight).status_code for _ in range(2)] == [404, 429]
    (warning,) = [record.getMessage() for record in caplog.records if record.name == "stint"]
    assert "preflights are charged" in warning and "CorsMiddleware before" in warning
