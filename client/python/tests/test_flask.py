"""The Flask extension, where the table of middleware cases does not go."""

import threading
from collections.abc import Iterator
from io import BytesIO

import flask
import pytest
from flask_cors import CORS, cross_origin
from harness import Server

import stint
from stint.flask import RateLimit

LEASE, USED = "one:127.0.0.1", "api:127.0.0.1"
PREFLIGHT = {"Origin": "https://page.example", "Access-Control-Request-Method": "GET"}


@pytest.fixture
def limiter(server: Server) -> Iterator[stint.Limiter]:
    with stint.Limiter(server.url) as limiter:
        yield limiter


@pytest.fixture
def app() -> flask.Flask:
    return flask.Flask(__name__)


@pytest.mark.parametrize("end", ["read", "closed", "dropped", "raised"])
def test_a_stream_holds_its_lease(end: str, app: flask.Flask, limiter: stint.Limiter, server: Server) -> None:
    @app.get("/")
    @flask.stream_with_context
    def stream() -> Iterator[str]:
        yield "first"
        if end == "raised":
            raise BrokenPipeError

    RateLimit(app, limiter=limiter, policy="one")
    body = app({"REMOTE_ADDR": "127.0.0.1", **environ_of(app)}, lambda *_: None)
    assert (next(body), server.used(LEASE)) == (b"first", 1)
    if end == "read":
        assert list(body) == []
    elif end == "closed":
        body.close()
    elif end == "raised":
        with pytest.raises(BrokenPipeError):
            next(body)
    else:
        del body
        limiter.close()
    assert server.used(LEASE) == 0


def environ_of(app: flask.Flask) -> dict[str, object]:
    return dict(app.test_request_context().request.environ)


def test_a_file_holds_its_lease(app: flask.Flask, limiter: stint.Limiter, server: Server) -> None:
    app.get("/")(lambda: flask.send_file(BytesIO(b"file"), "text/plain"))
    RateLimit(app, limiter=limiter, policy="one")
    with app.test_client().get("/"):
        assert server.used(LEASE) == 1
    assert server.used(LEASE) == 0


def test_an_error_gets_the_fields_and_ends_the_lease(app: flask.Flask, limiter: stint.Limiter, server: Server) -> None:
    app.get("/")(lambda: 1 / 0)
    app.after_request(lambda response: flask.Response("replaced", response.status))
    RateLimit(limiter=limiter, policy="one").init_app(app)
    for path, status in ("/", 500), ("/absent", 404):
        response = app.test_client().get(path)
        assert (response.status_code, "RateLimit" in response.headers, server.used(LEASE)) == (status, True, 0)
    app.testing = True
    with pytest.raises(ZeroDivisionError):
        app.test_client().get("/")
    assert server.used(LEASE) == 0


@pytest.mark.parametrize(("chunks", "used"), [([], 0), (["first"], 1)])
def test_a_stream_is_refunded_if_it_raises_before_its_first_chunk(
    chunks: list[str], used: int, app: flask.Flask, limiter: stint.Limiter, server: Server
) -> None:
    @app.get("/")
    def stream() -> Iterator[str]:
        yield from chunks
        raise BrokenPipeError

    server.send("POLICY", "SET", "api", "calendar-window", 20, "month")
    RateLimit(app, limiter=limiter, policy="api", refund=lambda status: status == 500)
    with pytest.raises(BrokenPipeError):
        app.test_client().get("/", buffered=True)
    limiter.close()
    assert server.used(USED) == used


def test_refund_gets_the_status_of_an_error_handler(app: flask.Flask, limiter: stint.Limiter) -> None:
    statuses: list[int] = []
    app.get("/handled", endpoint="handled")(lambda: {}["absent"])
    app.get("/aborted", endpoint="aborted")(lambda: flask.abort(401))
    app.get("/propagated")(lambda: 1 / 0)
    app.register_error_handler(KeyError, lambda _: ("", 422))
    app.testing = True
    RateLimit(app, limiter=limiter, policy="api", refund=statuses.append)
    for path in "/handled", "/aborted":
        app.test_client().get(path, buffered=True)
    with pytest.raises(ZeroDivisionError):
        app.test_client().get("/propagated")
    assert statuses == [422, 401, 500]


def test_a_copied_context_does_not_end_the_lease(app: flask.Flask, limiter: stint.Limiter, server: Server) -> None:
    @app.get("/")
    def index() -> str:
        thread = threading.Thread(target=flask.copy_current_request_context(lambda: None))
        thread.start()
        thread.join()
        return str(server.used(LEASE))

    RateLimit(app, limiter=limiter, policy="one")
    assert app.test_client().get("/").text == "1"


def test_functions_run_once_in_the_context(app: flask.Flask, limiter: stint.Limiter, server: Server) -> None:
    routes, extension = (
        flask.Blueprint("routes", __name__),
        RateLimit(limiter=limiter, policy="api", key=lambda _: flask.g.user),
    )
    routes.get("/")(lambda: "")
    app.before_request(lambda: setattr(flask.g, "user", "alice"))
    for scope in app, routes:
        extension.init_app(scope)
    app.register_blueprint(routes)
    assert (app.test_client().get("/").status_code, server.used("api:alice")) == (200, 1)


def test_a_request_waits_for_its_turn(
    app: flask.Flask, limiter: stint.Limiter, monkeypatch: pytest.MonkeyPatch
) -> None:
    slept: list[float] = []
    app.get("/")(lambda: slept)
    RateLimit(app, limiter=limiter, policy="leaky-bucket:3:1/h")
    with monkeypatch.context() as patch:
        patch.setattr("time.sleep", slept.append)
        assert [app.test_client().get("/").json for _ in range(2)] == [[], [3600]]


def test_flask_answers_a_preflight_for_free(app: flask.Flask, limiter: stint.Limiter, server: Server) -> None:
    app.get("/")(lambda: "")
    RateLimit(app, limiter=limiter, policy="api", key=lambda request: request.headers["absent"])
    CORS(app)
    app.before_request(lambda: None)
    response = app.test_client().options("/", headers=PREFLIGHT)
    assert (response.status_code, "Access-Control-Allow-Methods" in response.headers) == (200, True)
    assert server.send("DBSIZE") == 0


@pytest.mark.parametrize("path", ["/view", "/decorated", "/absent", "/items"])
def test_any_other_preflight_is_charged(
    path: str, app: flask.Flask, limiter: stint.Limiter, caplog: pytest.LogCaptureFixture
) -> None:
    app.route("/view", endpoint="view", methods=["OPTIONS"])(lambda: ("", 204, {"Allow": "GET"}))
    app.get("/decorated", endpoint="decorated")(cross_origin()(lambda: ""))
    app.get("/items/")(lambda: "")
    RateLimit(app, limiter=limiter, policy="api", cost=20)
    denied = [app.test_client().options(path, headers=PREFLIGHT).status_code == 429 for _ in range(2)]
    assert denied == [False, True]
    assert ["preflights are charged" in line and "CORS(app)" in line for line in caplog.messages] == [True]


@pytest.mark.parametrize("credential", ["Authorization", "X-Api-Key", "Cookie"])
def test_a_preflight_cannot_guess_credentials_for_free(
    credential: str, app: flask.Flask, limiter: stint.Limiter
) -> None:
    app.get("/")(lambda: "")
    RateLimit(app, limiter=limiter, policy="api", cost=20)
    app.before_request(lambda: flask.abort(401))
    client, headers = app.test_client(use_cookies=False), PREFLIGHT | {credential: "a=guess"}
    assert [client.options("/", headers=headers).status_code for _ in range(2)] == [401, 429]
