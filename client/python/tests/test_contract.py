"""Layers and failure modes, where the table of middleware cases cannot reach."""

import subprocess
import sys
from typing import Any

import pytest
from harness import Server
from test_middleware import messages, scope_of

import stint
from stint import asgi
from stint._calls.modes import MAX_UNDECIDED, FailureModeCache

USED = "api:192.0.2.1"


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
