"""Layers, preflights and failure modes, where the table of middleware cases cannot reach."""

import asyncio
import os
import subprocess
import sys
from types import SimpleNamespace
from typing import Any

import pytest
from harness import Server
from test_middleware import messages, scope_of

import stint
from stint import asgi, wsgi
from stint._calls.driver import LoopDriver
from stint._calls.modes import MAX_UNDECIDED, FailureModeCache, mode_cache_for
from stint._web.preflight import is_preflight
from stint._web.shared import shared_state_for
from stint._web.turns import ALL_MARKED_FOR, MAX_MARKS, MAX_WAIT, PreflightTurns

USED = "api:192.0.2.1"
PREFLIGHT = {
    "REQUEST_METHOD": "OPTIONS",
    "REMOTE_ADDR": "192.0.2.1",
    "HTTP_ORIGIN": "https://page.example",
    "HTTP_ACCESS_CONTROL_REQUEST_METHOD": "GET",
}


def preflight_scope() -> dict[str, Any]:
    return scope_of() | {
        "method": "OPTIONS",
        "headers": [(b"origin", b"o"), (b"access-control-request-method", b"GET")],
    }


async def respond(scope: Any, receive: Any, send: Any) -> None:
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body"})


def test_importing_stint_imports_no_framework() -> None:
    program = "import sys, stint.asgi, stint.wsgi; print({'flask', 'django', 'werkzeug', 'asgiref'} & set(sys.modules))"
    assert subprocess.check_output([sys.executable, "-c", program], text=True, timeout=60) == "set()\n"


@pytest.mark.parametrize(("skips", "used"), [(False, 4), (True, 3)])
async def test_a_batch_pays_for_each_subrequest(skips: bool, used: int, server: Server) -> None:
    async def app(scope: Any, receive: Any, send: Any) -> None:
        for _ in range(3 if scope["path"] == "/" else 0):
            await messages(limited, scope | {"path": "/part"})
        await respond(scope, receive, send)

    async with stint.AsyncLimiter(server.url) as limiter:
        limited: Any = app
        for _ in range(2):
            limited = asgi.RateLimitMiddleware(limited, limiter, "api", skip=lambda r: skips and r.path == "/")
        await messages(limited, scope_of())
    assert server.used(USED) == used


async def test_a_layer_after_the_end_of_a_lease_takes_its_own(server: Server) -> None:
    held = []

    async def app(scope: Any, receive: Any, send: Any) -> None:
        held.append(server.used("one:192.0.2.1"))

    async with stint.AsyncLimiter(server.url) as limiter:
        scope = scope_of()
        for _ in range(2):
            await messages(asgi.RateLimitMiddleware(app, limiter, limits=lambda _: [("one", ""), ("api", "")]), scope)
    assert (held, server.used(USED)) == ([1, 1], 1)


@pytest.mark.parametrize("request_ids", [True, False])
def test_a_free_preflight_of_a_marked_address_is_given_back(request_ids: bool, server: Server) -> None:
    def app(environ: Any, start_response: Any) -> Any:
        write = start_response("200 OK", [("Allow", "GET")])
        write(b"GE")
        return [b"", b"T", environ["rest"]]

    heads: list[Any] = []
    with stint.Limiter(server.url, request_ids=request_ids) as limiter:
        limited = wsgi.RateLimitMiddleware(app, limiter, limits=lambda _: [("api", None), ("one", None)])
        bodies = [
            b"".join(limited(PREFLIGHT | {"rest": rest}, lambda *head: heads.append(head))) for rest in (b"!", b"")
        ]
    assert (bodies, heads[1][1]) == ([b"GET!", b"GET"], [("Allow", "GET")])
    assert (server.used(USED), server.used("one:192.0.2.1")) == (1, 0)


@pytest.mark.parametrize("responds", [False, True])
async def test_a_cancelled_preflight_is_charged_and_leaves_no_lease(responds: bool, server: Server) -> None:
    async def app(scope: Any, receive: Any, send: Any) -> None:
        if responds:
            await respond(scope, receive, send)
        await asyncio.Event().wait()

    async with stint.AsyncLimiter(server.url) as limiter:
        limited = asgi.RateLimitMiddleware(app, limiter, limits=lambda _: [("api", None), ("one", None)])
        request = asyncio.create_task(messages(limited, preflight_scope()))
        await asyncio.sleep(0)
        while not request.done():  # as anyio does
            request.cancel()
            await asyncio.sleep(0)
        await limiter.limit("api", "follows the check")
        await limiter.limit("api", "follows its end")
    assert (server.used(USED), server.used("one:192.0.2.1")) == (1, 0)


@pytest.mark.virtual
async def test_preflights_take_turns() -> None:
    loop, turns = asyncio.get_running_loop(), PreflightTurns()
    driver: LoopDriver = stint.AsyncLimiter("unused")._driver()
    assert await turns.take("a", driver) and await turns.take("b", driver)
    cancelled, second, third = (asyncio.create_task(turns.take("a", driver)) for _ in range(3))
    await asyncio.sleep(0)
    turns.release("a")
    cancelled.cancel()
    assert await second and loop.time() == 0
    assert not await third and loop.time() == MAX_WAIT


@pytest.mark.virtual
async def test_marks_and_turns_share_a_bound() -> None:
    loop, turns, driver = asyncio.get_running_loop(), PreflightTurns(), stint.AsyncLimiter("unused")._driver()
    for i in range(MAX_MARKS - 1):
        turns.mark_address(str(i))
    assert await turns.take("a", driver)
    second, third = (asyncio.create_task(turns.take(address, driver)) for address in "bc")
    await asyncio.sleep(0)
    turns.release("a")
    assert await second and not third.done()
    turns.mark_address("b")
    assert not await third and loop.time() == 0


async def test_the_last_mark_holds_for_all_addresses_for_an_hour(monkeypatch: pytest.MonkeyPatch) -> None:
    turns, driver = PreflightTurns(), stint.AsyncLimiter("unused")._driver()
    monkeypatch.setattr("stint._web.turns.clock", lambda: 0)
    assert [turns.mark_address(str(i)) for i in range(MAX_MARKS)] == [False] * (MAX_MARKS - 1) + [True]
    monkeypatch.setattr("stint._web.turns.clock", lambda: ALL_MARKED_FOR - 1)
    assert not turns.mark_address("late") and not await turns.take("new", driver)
    monkeypatch.setattr("stint._web.turns.clock", lambda: ALL_MARKED_FOR)
    assert await turns.take("new", driver) and await turns.take("0", driver)


CORS = [(b"access-control-allow-methods", b"GET")]


@pytest.mark.parametrize(
    ("shown", "status", "fields", "body", "used"),
    [
        ({"router": 1}, 404, [], b"Not Found", 0),
        ({"router": 1}, 307, [], b"", 0),
        ({"router": 1}, 404, [], b"an error handler's page", 1),
        ({}, 400, CORS, b"Disallowed CORS origin", 0),
        ({}, 401, CORS, b"", 1),
        ({"method": "POST"}, 204, CORS, b"", 1),
        ({"router": 1, "endpoint": object}, 204, CORS, b"", 1),
        ({"router": 1, "endpoint": object}, 405, [], b"", 0),
    ],
)
async def test_the_scope_and_the_response_judge_a_preflight(
    shown: dict[str, Any], status: int, fields: Any, body: bytes, used: int, server: Server
) -> None:
    async def app(scope: Any, receive: Any, send: Any) -> None:
        scope.update(shown)
        await send({"type": "http.response.start", "status": status, "headers": fields})
        await send({"type": "http.response.body", "body": body})

    async with stint.AsyncLimiter(server.url) as limiter:
        await messages(asgi.RateLimitMiddleware(app, limiter, "api"), preflight_scope())
    assert server.used(USED) == used


def test_a_key_that_browsers_send_leaves_a_preflight_free() -> None:
    stint.header("Origin")
    assert is_preflight(wsgi.Request(PREFLIGHT))


async def test_a_denial_has_no_capitals_in_http_3(server: Server) -> None:
    scope = scope_of() | {"http_version": "3", "headers": [(b"origin", b"o")]}
    async with stint.AsyncLimiter(server.url) as limiter:
        start, _ = await messages(asgi.RateLimitMiddleware(respond, limiter, "absent", fail="closed"), scope)
    assert dict(start["headers"])[b"access-control-expose-headers"] == b"Retry-After"


def learn(modes: FailureModeCache, policy: bytes, mode: bytes | None, reason: bytes = b"ok") -> None:
    modes.learn_modes([(policy, b"k", 1)], stint.Result([200, [], b"", 0, [[policy, 1, 1, 1, 0, 0, reason]], [mode]]))


def test_a_flood_does_not_change_what_is_known_of_a_policy() -> None:
    modes = FailureModeCache()
    learn(modes, b"before@pro", b"closed")
    for i in range(2 * MAX_UNDECIDED):
        learn(modes, b"made-up-%d" % i, b"closed", b"closed")
        learn(modes, b"token-bucket:%d:1/s" % i, b"closed")
    learn(modes, b"after", b"local")
    learn(modes, b"before", None)
    assert [modes.fails_closed([(policy, b"k", 1)]) for policy in (b"before", b"after@x", b"x")] == [True, True, False]
    assert len(modes._closed) <= MAX_UNDECIDED + 1


def test_a_child_knows_the_modes_but_not_the_turns(monkeypatch: pytest.MonkeyPatch) -> None:
    limiter = stint.Limiter("unused")
    learn(mode_cache_for(limiter), b"login", b"closed")
    turns = shared_state_for(limiter).preflight_turns()
    monkeypatch.setattr("stint._web.shared.os", SimpleNamespace(getpid=lambda: os.getpid() + 1))
    assert (
        mode_cache_for(limiter).fails_closed([(b"login", b"k", 1)])
        and shared_state_for(limiter).preflight_turns() is not turns
    )
