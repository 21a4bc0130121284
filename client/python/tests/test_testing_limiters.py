"""stint.testing.Server keeps the limiters of its process in step, under each framework's test client."""

import asyncio
import contextlib
import gc
import inspect
from collections.abc import AsyncIterator, Callable, Iterator
from datetime import UTC, datetime
from typing import Any

import fastapi
import flask
import httpx2
import pytest
from django.http import HttpResponse
from starlette.testclient import TestClient
from test_django_routes import serve as serve_django
from test_open import until

import stint
import stint.django
import stint.flask
from stint import asgi
from stint.testing import Server

POLICIES = """
policies:
  rate: {sliding-log: {limit: 2, period: 1m}}
  bucket: {token-bucket: {capacity: 2, rate: 1/h}}
  fixed: {fixed-window: {limit: 2, period: 1m}}
  sliding: {sliding-window: {limit: 2, period: 1m}}
  quota: {calendar-window: {limit: 2, period: month}, fail: closed}
  tokens: {calendar-window: {limit: 1000, period: month}, history: 2}
  login: {token-bucket: {capacity: 1, rate: 1/m}, ban: {after: 1, within: 1m, for: 10m}}
  one: {concurrency: {limit: 1, ttl: 1m}}
"""

CLIENTS = "flask", "django", "django with AsyncLimiter", "TestClient", "with TestClient", "ASGITransport"


@pytest.fixture(scope="module")
def shared(stint_on_path: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    path = tmp_path_factory.mktemp("policies") / "policies.yaml"
    path.write_text(POLICIES)
    with Server(policies=path) as server:
        yield server


@pytest.fixture
def server(shared: Server) -> Server:
    shared.reset()
    return shared


@pytest.fixture
def quick_outages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("stint._connection.session.REFUSED_TIMEOUT", 0.1)


async def resolve(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


class App:
    """An application that responds with the status that a request asks for, and refunds a 500."""

    def __init__(self, limiter: Any, get: Callable[..., Any]) -> None:
        self.limiter, self._get = limiter, get

    async def get(self, policy: str, status: int = 200) -> tuple[int, bool]:
        """Returns the status, and whether the server has decided the request."""
        response = await resolve(self._get("/", headers={"policy": policy, "status": str(status)}))
        return response.status_code, "RateLimit" in response.headers

    async def read_remaining(self, policy: str) -> int:
        return (await resolve(self.limiter.peek(policy, "k", 0))).remaining


@contextlib.asynccontextmanager
async def serve(kind: str, server: Server) -> AsyncIterator[App]:
    options = {"policy": lambda r: r.headers["policy"], "key": lambda _: "k", "refund": lambda status: status >= 500}
    limiter: Any = (stint.Limiter if kind in ("flask", "django") else stint.AsyncLimiter)(server.url)
    async with contextlib.AsyncExitStack() as stack:
        if isinstance(limiter, stint.Limiter):
            stack.enter_context(limiter)
        else:
            await stack.enter_async_context(limiter)
        if kind == "flask":
            app: Any = flask.Flask(__name__)
            stint.flask.RateLimit(app, limiter=limiter, **options)
            app.get("/")(lambda: "" if flask.request.headers["status"] == "200" else flask.abort(500))
            client = app.test_client()
        elif kind.startswith("django"):
            view = stint.django.limit(**options)(lambda request: HttpResponse(status=int(request.headers["status"])))
            client = stack.enter_context(serve_django(view, limiter))
        else:
            app = fastapi.FastAPI()
            app.add_middleware(asgi.RateLimitMiddleware, limiter=limiter, **options)
            app.add_route("/", lambda request: fastapi.Response(status_code=int(request.headers["status"])))
            if kind == "ASGITransport":
                client = httpx2.AsyncClient(transport=httpx2.ASGITransport(app), base_url="http://test")
                await stack.enter_async_context(client)
            else:
                client = stack.enter_context(TestClient(app)) if kind == "with TestClient" else TestClient(app)
        yield App(limiter, client.get)


@pytest.mark.parametrize("kind", CLIENTS)
async def test_a_rate_and_a_quota_follow_the_clock(kind: str, server: Server) -> None:
    async with serve(kind, server) as app:
        for policy, almost, then in ("rate", 59.999, 0.001), ("quota", "2030-01-31T23:59:59", "2030-02-01"):
            assert [(await app.get(policy))[0] for _ in range(3)] == [200, 200, 429]
            server.advance(almost)
            assert await app.get(policy) == (429, True)
            server.advance(then)
            assert await app.get(policy) == (200, True)


@pytest.mark.parametrize("kind", CLIENTS)
async def test_a_refund_is_whole_at_the_start_of_a_window(kind: str, server: Server) -> None:
    async with serve(kind, server) as app:
        for policy in "rate", "bucket", "fixed", "sliding", "quota":
            assert [await app.get(policy), await app.get(policy, 500)] == [(200, True), (500, True)]
            await resolve(app.limiter.flush())
            assert (policy, await app.read_remaining(policy)) == (policy, 1)


@pytest.mark.parametrize("kind", CLIENTS)
@pytest.mark.usefixtures("quick_outages")
async def test_an_outage_begins_and_ends_with_its_block(kind: str, server: Server) -> None:
    async with serve(kind, server) as app:
        assert [await app.get("rate"), await app.get("rate", 500)] == [(200, True), (500, True)]
        with server.outage():
            assert await app.get("rate") == (200, False)
            assert await app.get("quota") == (200, False)  # as in production, nothing has shown its failure mode
        assert [await app.get("rate"), await app.get("rate")] == [(200, True), (429, True)]
        server.reset()
        with server.outage():
            assert await app.get("quota") == (200, False)  # whatever an earlier test has requested
        await resolve(app.limiter.require("quota"))
        server.reset()
        with server.outage():
            assert await app.get("quota") == (503, False)


@pytest.mark.parametrize("change", ["reset", "advance", "outage"])
@pytest.mark.parametrize("kind", ["flask", "ASGITransport"])
async def test_no_change_overtakes_a_refund(change: str, kind: str, server: Server) -> None:
    async with serve(kind, server) as app:
        backlog = app.limiter._get_backlog()
        backlog._worker.wake = lambda: False  # without a thread, a refund is sent only by whoever waits for it
        await app.get("tokens", 500)
        assert len(backlog._queue) == 1
        if change == "outage":
            with server.outage():
                assert backlog._queue == []
        elif change == "advance":
            server.advance("2030-02-01")
        else:
            server.reset()
        await app.get("tokens")
        await resolve(app.limiter.flush())
        backlog._pipeline.close()
        assert sum(period.used for period in await resolve(app.limiter.usage("tokens", "k"))) == 1


@pytest.mark.parametrize(("step", "remaining"), [(0.3, 1), (60, 0)])
def test_a_refund_has_the_age_of_the_servers_clock(step: float, remaining: int, server: Server) -> None:
    """After a minute the failed request's window is over, and its refund must not go to the next one."""
    app = flask.Flask(__name__)

    @app.get("/")
    def fail() -> tuple[str, int]:
        server.advance(step)
        assert limiter.limit("fixed", "k", 1 if remaining else 2)
        return "", 500

    with stint.Limiter(server.url.replace("127.0.0.1", "localhost")) as limiter:
        stint.flask.RateLimit(app, limiter=limiter, policy="fixed", key=lambda _: "k", refund=lambda _: True)
        server.advance(60)
        assert app.test_client().get("/").status_code == 500
        limiter.flush()
        assert limiter.peek("fixed", "k", 0).remaining == remaining


@pytest.mark.usefixtures("quick_outages")
async def test_a_settlement_lands_when_the_outage_ends(limiter_class: Any, server: Server) -> None:
    async with limiter_class(server.url) as limiter:
        with contextlib.ExitStack() as outage:
            async with limiter.reserve("tokens", "k", 500) as reservation:
                outage.enter_context(server.outage())
                reservation.settle(70)
            server.advance(60)
        assert (await limiter.usage("tokens", "k"))[0].used == 70


@pytest.mark.parametrize("end", [lambda server: server.reset(), lambda server: server.advance(600)])
@pytest.mark.usefixtures("quick_outages")
async def test_a_known_ban_ends_as_on_the_server(end: Any, limiter_class: Any, server: Server) -> None:
    async with limiter_class(server.url) as limiter:
        assert [(await limiter.limit("login", "k")).reason for _ in range(3)][-1] == "banned"
        with server.outage():
            assert (await limiter.limit("login", "k")).retry_after == 600
        end(server)
        with server.outage(), pytest.raises(stint.Unavailable):
            await limiter.limit("login", "k")


async def test_a_reset_restores_the_policies_and_forgets_their_modes(server: Server) -> None:
    async with serve("flask", server) as app:
        server._process.send(b"POLICY", b"SET", b"extra", 1, b"1/h", b"FAIL", b"closed")
        app.limiter.block("rate", "k")
        assert [await app.get("extra"), (await app.get("rate"))[0]] == [(200, True), 429]
        server.reset()
        assert [await app.get("extra"), await app.get("rate")] == [(200, False), (200, True)]


def test_a_request_of_an_earlier_test_is_not_refunded_in_the_next(server: Server) -> None:
    app = flask.Flask(__name__)

    @app.get("/")
    def fail() -> tuple[str, int]:
        server.reset()
        assert limiter.limit("fixed", "k")
        return "", 500

    with stint.Limiter(server.url) as limiter:
        stint.flask.RateLimit(app, limiter=limiter, policy="fixed", key=lambda _: "k", refund=lambda _: True)
        assert app.test_client().get("/").status_code == 500
        limiter.flush()
        assert limiter.peek("fixed", "k", 0).remaining == 1


def test_a_stream_of_an_earlier_test_is_not_billed_in_the_next(server: Server) -> None:
    unsettled: list[stint.Unsettled] = []
    with stint.Limiter(server.url, on_unsettled=unsettled.append) as limiter:
        stream = limiter.open("tokens", "k", 500).meter([7, 8], int)
        next(stream)
        server.reset()
        del stream
        gc.collect()
        limiter.flush()
        (period,) = limiter.usage("tokens", "k")
    assert (period.start, period.used, unsettled) == (datetime(2030, 1, 1, tzinfo=UTC), 0, [])


async def test_a_stream_that_outlasts_its_ttl_is_billed_its_latest_count(server: Server) -> None:
    with stint.Limiter(server.url) as limiter:
        stream = limiter.open("tokens", "k", 500, ttl=60).meter([7, 8, 9], int)
        next(stream)
        server.advance(30)
        next(stream)
        server.advance(60)
        await until(lambda: limiter.usage("tokens", "k")[0].used != 500)  # the server settles it in the background
        assert limiter.usage("tokens", "k")[0].used == 15


async def test_advance_wakes_a_waiter(limiter_class: Any, server: Server) -> None:
    async with limiter_class(server.url) as limiter:
        await limiter.limit("bucket", "k", 2)
        queues = getattr(limiter, "_limiter", limiter)._driver().wait_queues
        waiting = asyncio.ensure_future(limiter.wait("bucket", "k"))
        await until(lambda: any(queue.denial is not None for queue in list(queues.values())))
        server.advance(3600)
        assert await waiting


@pytest.mark.parametrize("change", [Server.reset, lambda server: server.advance(1)])
async def test_it_does_not_wait_for_a_task_of_the_calling_loop(change: Any, server: Server) -> None:
    async def work() -> None:
        async with limiter.reserve("tokens", "k", 500) as reservation:
            reservation.settle(70)
            ended.set()

    ended = asyncio.Event()
    async with stint.AsyncLimiter(server.url, flush_timeout=3600) as limiter:
        task = asyncio.create_task(work())
        await ended.wait()
        assert limiter._get_backlog()._in_flight
        change(server)
        await task
