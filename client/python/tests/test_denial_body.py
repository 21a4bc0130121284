"""The option `denial_body`, where the table of middleware cases does not go."""

import asyncio
import enum
from typing import Any

import flask
import pytest
from fastapi import FastAPI
from harness import Proxy, Server
from test_django_routes import respond, respond_async, serve
from test_fastapi import make_scope
from test_middleware import messages
from test_middleware import site as site  # a fixture

import stint
import stint.django
import stint.fastapi
import stint.flask
from stint import wsgi

ONE = "calendar-window:1:month"
FAILED = "the function denial_body has failed"


class Media(enum.StrEnum):
    TEXT = "text/plain"


def say(text: str) -> Any:
    return lambda result, request: (text, "text/plain")


async def describe(result: stint.Result, request: stint.Request) -> tuple[str, str]:
    await asyncio.sleep(0)
    return f"{result.reason} {request.path}", "text/plain"


@pytest.mark.parametrize(("body", "sent"), [("slöw", b"sl\xc3\xb6w"), (b"\xff", b"\xff"), ("", b"")])
async def test_only_the_content_changes(body: str | bytes, sent: bytes, site: Any) -> None:
    async with site(policy="api", cost=20) as get:
        _, default = await get(), await get()
    async with site(policy="api", cost=20, denial_body=lambda result, request: (body, Media.TEXT)) as get:
        own = await get()
    assert (own.status, own.body) == (429, sent)
    assert own.headers == default.headers | {"content-type": "text/plain", "content-length": str(len(sent))}


@pytest.mark.parametrize(
    "outcome",
    [
        KeyError("absent"),
        stint.Unavailable("not an outage of the check"),
        None,
        "ab",
        ("body",),
        ("body", "text/plain", 200),
        ({"error": 1}, "application/json"),
        (3, "text/plain"),
        ("\ud800", "text/plain"),
        ("body", None),
        ("body", b"text/plain"),
        ("body", ""),
        ("body", "text/plain "),
        ("body", "text/plain\n"),
        ("body", "text/plain\r\nSet-Cookie: a=b"),
        ("body", "text/€"),
    ],
    ids=ascii,
)
async def test_a_failure_leaves_the_default(outcome: object, site: Any, caplog: pytest.LogCaptureFixture) -> None:
    def denial_body(result: stint.Result, request: stint.Request) -> object:
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    async with site(policy="api", cost=20) as get:
        _, default = await get(), await get()
    async with site(policy="api", cost=20, fail="open", denial_body=denial_body) as get:
        assert [await get(), await get()] == [default, default]
    assert [FAILED in message for message in caplog.messages] == [True]


async def test_an_outage_calls_it_only_for_a_known_block(site: Any, server: Server, proxy: Proxy) -> None:
    reasons = []

    def denial_body(result: stint.Result, request: stint.Request) -> tuple[str, str]:
        reasons.append(result.reason)
        return "own", "text/plain"

    server.send("OVERRIDE", "SET", "api", "mallory", "BLOCK")
    options = {"policy": "api", "key": stint.plain_header("X-Api-Key"), "fail": "closed", "denial_body": denial_body}
    async with site(proxy.url, settings={"timeout": 0.5, "flush_timeout": 0.1}, **options) as get:
        responses = [await get("alice"), await get("mallory")]
        proxy.faults = ["drop"] * 100
        responses += [await get("alice"), await get("mallory")]
    assert [response.status for response in responses] == [201, 429, 503, 429]
    assert [response.body == b"own" for response in responses] == [False, True, False, True]
    assert reasons == ["blocked", "blocked"]


def test_a_wrong_option_fails_at_the_start() -> None:
    for denial_body, why in ("text", "must be a function"), (describe, "cannot be async"):
        with pytest.raises(TypeError, match=why):
            wsgi.RateLimitMiddleware(None, stint.Limiter("unused"), "api", denial_body=denial_body)
    with pytest.raises(TypeError, match="must be a function"):
        stint.django.limit("api", denial_body="text")


def test_wsgi_cannot_wait_for_a_coroutine(server: Server, caplog: pytest.LogCaptureFixture) -> None:
    statuses = []
    with stint.Limiter(server.url) as limiter:
        app = wsgi.RateLimitMiddleware(None, limiter, ONE, cost=2, denial_body=lambda *args: describe(*args))
        app({"REMOTE_ADDR": "192.0.2.1"}, lambda status, headers: statuses.append(status))
    assert statuses == ["429 Too Many Requests"] and FAILED in caplog.text


async def test_a_dependency_inherits_it(server: Server) -> None:
    async with stint.AsyncLimiter(server.url) as limiter:
        app = FastAPI()
        limit = stint.fastapi.RateLimit(app, limiter=limiter, denial_body=describe)
        app.get("/inherited", dependencies=[limit(ONE, cost=2)])(lambda: None)
        app.get("/own", dependencies=[limit(ONE, cost=2, denial_body=say("own"))])(lambda: None)
        bodies = [(await messages(app, make_scope(url)))[1]["body"] for url in ("/inherited", "/own")]
    assert bodies == [b"quota /inherited", b"own"]


def test_a_view_of_flask_inherits_it(server: Server) -> None:
    with stint.Limiter(server.url) as limiter:
        app = flask.Flask(__name__)
        limit = stint.flask.RateLimit(app, limiter=limiter, denial_body=say("inherited"))
        app.get("/inherited", endpoint="inherited")(limit(ONE, cost=2)(lambda: ""))
        app.get("/own", endpoint="own")(limit(ONE, cost=2, denial_body=say("own"))(lambda: ""))
        assert [app.test_client().get(url).text for url in ("/inherited", "/own")] == ["inherited", "own"]


@pytest.mark.parametrize("view", [respond, respond_async])
@pytest.mark.parametrize(("own", "body"), [(None, b"quota /"), (say("own"), b"own")])
def test_a_view_of_django_inherits_it(view: Any, own: Any, body: bytes, server: Server) -> None:
    limited = stint.django.limit(ONE, cost=2, denial_body=own)(view)
    with stint.Limiter(server.url) as limiter, serve(limited, limiter, denial_body=describe) as client:
        response = client.get("/")
    assert (response.status_code, response["Content-Type"], response.content) == (429, "text/plain", body)
