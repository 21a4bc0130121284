"""FastAPI's dependency, where the table of middleware cases does not go."""

import asyncio
import contextlib
import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Annotated, Any

import pytest
from fastapi import APIRouter, BackgroundTasks, Depends, FastAPI, HTTPException, Request, Response, WebSocket
from harness import Server
from starlette.middleware.errors import ServerErrorMiddleware
from test_middleware import messages

import stint
from stint.fastapi import RateLimit

TWO, LEASE = "calendar-window:2:month", "one:192.0.2.1"


def make_scope(url: str, kind: str = "http", **fields: Any) -> dict[str, Any]:
    path, _, query = url.partition("?")
    request = {"path": path, "query_string": query.encode(), "headers": [], "client": ("192.0.2.1", 1)}
    return {"type": kind, "method": "GET", **request, **fields}


async def get_statuses(app: FastAPI, *urls: str, **fields: Any) -> list[int]:
    return [(await messages(app, make_scope(url, **fields)))[0]["status"] for url in urls]


def current_user(user: str = "") -> str:
    if not user:
        raise HTTPException(401)
    return user


def test_fastapi_is_an_optional_import() -> None:
    program = "import sys, stint, stint.asgi; sys.exit('fastapi' in sys.modules or 'starlette' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 0


async def test_mistakes_are_errors() -> None:
    limiter = stint.AsyncLimiter("unused")
    limit = RateLimit(limiter=limiter)
    for options in {}, {"policy": None}, {"key": Depends(current_user)}, {"cost": 2}:
        with pytest.raises(TypeError, match="needs either policy"):
            limit(**options)
    with pytest.raises(TypeError, match="Annotated"):
        limit("api", key=Annotated[str, Depends(current_user)])
    with pytest.raises(TypeError, match="AsyncLimiter"):
        RateLimit(limiter=stint.Limiter("unused"))
    with pytest.raises(TypeError, match="want a FastAPI application"):
        RateLimit(APIRouter(), limiter=limiter)
    with pytest.raises(TypeError, match="not callable"):
        limit("api")(current_user)
    app = FastAPI(dependencies=[limit("api")])
    app.get("/")(lambda: None)
    with pytest.raises(RuntimeError, match="init_app"):
        await get_statuses(app, "/")


async def test_dependencies_supply_the_values(server: Server) -> None:
    async with stint.AsyncLimiter(server.url) as limiter:
        limit = RateLimit(limiter=limiter)
        supplied = limit(Depends(lambda: "api"), key=Depends(current_user), cost=Depends(lambda: 8))
        router = APIRouter(dependencies=[limit("api"), supplied])
        router.get("/", dependencies=[supplied])(lambda: None)
        app = FastAPI()
        app.include_router(router)
        limit.init_app(app)
        assert await get_statuses(app, "/", *["/?user=a"] * 3, "/?user=b") == [401, 200, 200, 429, 200]
        assert [server.used(f"api:{key}") for key in ("192.0.2.1", "a", "b")] == [5, 16, 8]
        assert [each["name"] for each in app.openapi()["paths"]["/"]["get"]["parameters"]] == ["user"]


@pytest.mark.parametrize("given_to", ["outer", "mounted", "both"])
async def test_a_denial_keeps_its_body_in_a_mount_with_handlers(given_to: str, server: Server) -> None:
    async with stint.AsyncLimiter(server.url) as limiter:
        limit, outer, mounted = RateLimit(limiter=limiter), FastAPI(), FastAPI()
        for app in {"outer": [outer], "mounted": [mounted], "both": [outer, mounted]}[given_to]:
            limit.init_app(app)
        outer.mount("/v1", mounted)
        mounted.add_exception_handler(429, lambda *_: Response("the application's own page"))
        mounted.get("/login", dependencies=[limit(TWO)])(lambda: Response(status_code=201))
        scopes = [make_scope("/api/v1/login", root_path="/api") for _ in range(3)]
        first, _, denial = [await messages(outer, scope) for scope in scopes]
    assert (first[0]["status"], b"r=1" in dict(first[0]["headers"])[b"ratelimit"]) == (201, True)
    assert (len(denial), denial[0]["status"], json.loads(denial[1]["body"])["status"]) == (2, 429, 429)


async def test_a_dependency_inherits_fail_and_on_error(server: Server) -> None:
    errors = []
    async with stint.AsyncLimiter(server.url) as limiter:
        app = FastAPI()
        limit = RateLimit(app, limiter=limiter, fail="closed", on_error=lambda error, _: errors.append(type(error)))
        app.get("/closed", dependencies=[limit("absent")])(lambda: None)
        app.get("/open", dependencies=[limit("absent", fail="open")])(lambda: None)
        assert (await get_statuses(app, "/closed", "/open"), errors) == ([503, 200], [stint.UnknownPolicy] * 2)


async def test_refund_gets_the_status_of_a_rejected_request(server: Server) -> None:
    seen: list[int] = []
    async with stint.AsyncLimiter(server.url) as limiter:
        app = FastAPI()

        @app.get("/", dependencies=[RateLimit(app, limiter=limiter)("one", refund=seen.append), Depends(current_user)])
        async def view(number: int) -> None:
            pass

        assert await get_statuses(app, "/", "/?user=a", "/?user=a&number=1") == seen == [401, 422, 200]


class WrongPassword(Exception):
    pass


async def reject_wrong_password(request: Any, call_next: Any) -> Any:
    try:
        return await call_next(request)
    except WrongPassword:
        return Response(status_code=401)


async def rewrite_to_401(request: Any, call_next: Any) -> Any:
    await call_next(request)
    return Response(status_code=401)


async def respond_with_401(*_: Any) -> Any:
    return Response(status_code=401)


OUTER_LAYERS = {
    "none": (500, lambda app: None),
    "middleware": (401, lambda app: app.middleware("http")(reject_wrong_password)),
    "handler": (401, lambda app: app.add_exception_handler(Exception, lambda *_: Response(status_code=401))),
    "async handler": (401, lambda app: app.add_exception_handler(500, respond_with_401)),
}


@pytest.mark.parametrize("layer", OUTER_LAYERS)
async def test_refund_gets_the_status_that_an_exception_becomes(layer: str, server: Server) -> None:
    (status, add_layer), seen, sent = OUTER_LAYERS[layer], [], []

    async def send(message: Any) -> None:
        sent.append(message)

    async with stint.AsyncLimiter(server.url) as limiter:
        app = FastAPI()

        @app.get("/", dependencies=[RateLimit(app, limiter=limiter)("one", refund=seen.append)])
        async def login() -> None:
            raise WrongPassword

        add_layer(app)
        with contextlib.suppress(WrongPassword):
            await app(make_scope("/"), asyncio.Event().wait, send)
    assert (sent[0]["status"], seen, server.used(LEASE)) == (status, [status], 0)
    assert isinstance(app.middleware_stack, ServerErrorMiddleware)  # as OpenTelemetry requires


async def test_refund_gets_the_status_of_the_application_around_a_mount(server: Server) -> None:
    seen: list[int] = []
    async with stint.AsyncLimiter(server.url) as limiter:
        outer, mounted = FastAPI(), FastAPI()
        limit = RateLimit(outer, limiter=limiter)
        limit.init_app(mounted)
        outer.middleware("http")(rewrite_to_401)
        outer.mount("/v1", mounted)
        mounted.get("/", dependencies=[limit("api", refund=seen.append)])(lambda: Response(status_code=502))
        assert await get_statuses(outer, "/v1/") == seen == [401]


async def test_a_subrequest_has_its_own_status(server: Server) -> None:
    seen: list[int] = []
    async with stint.AsyncLimiter(server.url) as limiter:
        app = FastAPI()
        limit = RateLimit(app, limiter=limiter)
        app.get("/login", dependencies=[limit("api", refund=seen.append)])(lambda: Response(status_code=401))

        @app.get("/batch")
        async def batch(request: Request) -> Response:
            await messages(app, {**request.scope, "path": "/login"})
            return Response(status_code=500)

        assert (await get_statuses(app, "/batch"), seen) == ([500], [401])


@pytest.mark.parametrize(
    ("option", "value", "statuses"),
    [("key", "alice", [401, 401, 429]), ("policy", TWO, [422] * 3), ("cost", 1, [422] * 3), ("limits", [], [422] * 3)],
)
async def test_a_failed_validation_does_not_lift_the_limit(
    option: str, value: Any, statuses: list[int], server: Server
) -> None:
    def supply(account: int) -> Any:
        return value

    async with stint.AsyncLimiter(server.url) as limiter:
        app = FastAPI()
        options = ({} if option == "limits" else {"policy": TWO}) | {option: Depends(supply)}
        app.get("/", dependencies=[RateLimit(app, limiter=limiter)(**options), Depends(current_user)])(lambda: None)
        assert await get_statuses(app, "/", "/?account=x", "/") == statuses


async def test_a_request_without_its_key_counts_by_address_and_keeps_its_errors(server: Server) -> None:
    async with stint.AsyncLimiter(server.url) as limiter:
        app = FastAPI()
        limit = RateLimit(app, limiter=limiter)
        app.get("/", dependencies=[limit("api", key=Depends(lambda user: user), cost=Depends(lambda: 3))])(lambda: None)
        start, body = await messages(app, make_scope("/"))
    assert (start["status"], json.loads(body["body"])["detail"][0]["loc"]) == (422, ["query", "user"])
    assert server.used("api:192.0.2.1") == 3


async def test_a_websocket_without_its_limits_is_closed(server: Server) -> None:
    async with stint.AsyncLimiter(server.url) as limiter:
        app = FastAPI()
        limit = RateLimit(app, limiter=limiter)(limits=Depends(lambda user: [("api", user)]))
        app.websocket("/", dependencies=[limit, Depends(lambda: 1 / 0)])(lambda: None)
        (closed,) = await messages(app, make_scope("/", "websocket"))
    assert (closed["type"], closed["code"]) == ("websocket.close", 1008)


async def test_a_route_takes_skip(server: Server) -> None:
    async with stint.AsyncLimiter(server.url) as limiter:
        app = FastAPI()
        limit = RateLimit(app, limiter=limiter)(TWO, skip=lambda request: request.method != "POST")
        app.api_route("/", methods=["GET", "POST"], dependencies=[limit])(lambda: None)
        assert await get_statuses(app, "/", "/", "/") == [200] * 3
        assert await get_statuses(app, "/", "/", "/", method="POST") == [200, 200, 429]


async def test_a_lease_ends_before_the_background_tasks(server: Server) -> None:
    held = []
    async with stint.AsyncLimiter(server.url) as limiter:
        app = FastAPI()

        @app.get("/", dependencies=[RateLimit(app, limiter=limiter)("one")])
        async def view(tasks: BackgroundTasks) -> None:
            held.append(server.used(LEASE))
            tasks.add_task(lambda: held.append(server.used(LEASE)))

        assert (await get_statuses(app, "/"), held) == ([200], [1, 0])


async def test_a_request_that_is_cancelled_in_its_delay_leaves_no_lease(server: Server, monkeypatch: Any) -> None:
    slept, asleep = [], asyncio.Event()

    async def sleep(seconds: float) -> None:
        slept.append(seconds)
        asleep.set()
        await asyncio.Event().wait()

    async with stint.AsyncLimiter(server.url) as limiter:
        monkeypatch.setattr(limiter._driver(), "sleep", sleep)
        app = FastAPI()
        limit = RateLimit(app, limiter=limiter)
        limits = [limit("one"), limit("one", key=lambda _: "other"), limit("leaky-bucket:3:1/h")]
        app.get("/", dependencies=limits)(lambda: None)
        assert await get_statuses(app, "/") == [200]
        request = asyncio.create_task(get_statuses(app, "/"))
        await asleep.wait()
        assert (slept, server.used(LEASE)) == ([3600], 1)
        request.cancel()
        await asyncio.wait([request])
    assert (server.used(LEASE), server.used("one:other")) == (0, 0)


async def test_a_websocket_holds_its_lease_and_is_denied_at_the_handshake(server: Server) -> None:
    denials = []
    async with stint.AsyncLimiter(server.url) as limiter:
        app = FastAPI()

        @app.websocket("/", dependencies=[RateLimit(app, limiter=limiter)("one")])
        async def chat(socket: WebSocket) -> None:
            await socket.accept()
            for extensions in {}, {"websocket.http.response": {}}:
                denials.append((await messages(app, make_scope("/", "websocket", extensions=extensions)))[0])

        assert (await messages(app, make_scope("/", "websocket")))[0]["type"] == "websocket.accept"
        assert (denials[0]["code"], denials[1]["status"], server.used(LEASE)) == (1013, 429, 0)


async def test_a_websocket_that_a_dependency_has_accepted_is_closed(server: Server) -> None:
    async def accept(socket: WebSocket) -> str:
        await socket.accept()
        return "alice"

    async with stint.AsyncLimiter(server.url) as limiter:
        app = FastAPI()
        too_costly = RateLimit(app, limiter=limiter)(TWO, key=Depends(accept), cost=3)
        app.websocket("/", dependencies=[too_costly])(lambda: None)
        sent = await messages(app, make_scope("/", "websocket", extensions={"websocket.http.response": {}}))
    assert (sent[0]["type"], sent[1:]) == ("websocket.accept", [{"type": "websocket.close", "code": 1013}])


async def test_the_shutdown_flushes_the_refunds(server: Server) -> None:
    server.send("POLICY", "SET", "api", "calendar-window", 20, "month")
    events, used = [{"type": "lifespan.shutdown"}, {"type": "lifespan.startup"}], []

    async def receive() -> Any:
        if len(events) == 1:
            await get_statuses(app, *["/"] * 10)
        return events.pop()

    async def send(message: Any) -> None:
        used.append(server.used("api:192.0.2.1"))

    async with stint.AsyncLimiter(server.url) as limiter:
        app = FastAPI()
        app.get("/", dependencies=[RateLimit(app, limiter=limiter)("api", refund=lambda _: True)])(lambda: None)
        await app({"type": "lifespan", "state": {}}, receive, send)
        assert used == [0, 0]


@pytest.mark.parametrize(("mode", "status"), [("open", 200), ("closed", 503)])
async def test_the_readme_follows_the_failure_mode(mode: str, status: int, server: Server, proxy: Any) -> None:
    class User:
        id, plan = 7, "pro"

    server.send("POLICY", "SET", "login", "calendar-window", 2, "month")
    server.send("POLICY", "SET", "api", "calendar-window", 2, "month", "FAIL", mode, "TIER", "pro", 3, "month")
    blocks = re.findall(r"```python\n(.*?)```", (Path(__file__).parent.parent / "README.md").read_text(), re.DOTALL)
    async with stint.AsyncLimiter(proxy.url, timeout=1.0, flush_timeout=0.01) as limiter:
        app = FastAPI()
        names = {"app": app, "limiter": limiter, "Depends": Depends, "User": User, "current_user": User}
        for block in blocks:
            if "stint.fastapi" in block or "Depends(per_user)" in block:
                exec(block, names)
        assert await get_statuses(app, *["/api/login"] * 3, method="POST", root_path="/api") == [200, 200, 429]
        assert await get_statuses(app, *["/search"] * 4) == [200, 200, 200, 429]
        proxy.faults = ["drop"] * 100
        assert await get_statuses(app, "/search") == [status]
