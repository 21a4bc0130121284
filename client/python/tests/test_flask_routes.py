"""Flask's view decorator, where the table of middleware cases does not go."""

import contextlib
import functools
from collections.abc import Iterator
from typing import Any

import flask
import flask.views
import pytest
from flask_cors import CORS
from harness import Server

import stint
from stint.flask import RateLimit

TWO = "calendar-window:2:month"


@pytest.fixture
def limiter(server: Server) -> Iterator[stint.Limiter]:
    with stint.Limiter(server.url) as limiter:
        yield limiter


@pytest.fixture
def app() -> flask.Flask:
    return flask.Flask(__name__)


def get_statuses(app: flask.Flask, *paths: str) -> list[int]:
    return [app.test_client().get(path).status_code for path in paths]


def login_required(view: Any) -> Any:
    @functools.wraps(view)
    def guarded(**arguments: Any) -> Any:
        flask.g.user = flask.request.args.get("user") or flask.abort(401)
        return view(**arguments)

    return guarded


@pytest.mark.parametrize(
    "options",
    [{"policy": None}, {"limits": None}, {"key": str}, {"cost": 1}, {"skip": bool}, {"refund": bool}],
    ids=lambda options: next(iter(options)),
)
def test_a_forgotten_policy_is_an_error(options: Any, app: flask.Flask, limiter: stint.Limiter) -> None:
    with pytest.raises(TypeError, match="needs either policy"):
        RateLimit(app, limiter=limiter, **options)
    with pytest.raises(TypeError):
        RateLimit(app, limiter=limiter)(**options)


def test_only_decorated_views_are_limited(app: flask.Flask, limiter: stint.Limiter) -> None:
    limit = RateLimit(app, limiter=limiter)

    @app.get("/sync/<name>")
    @limit(TWO)
    def sync(name: str) -> str:
        return name

    @limit(TWO, key=lambda _: "other")
    async def not_sync() -> str:
        return ""

    @app.get("/async")
    async def async_decorator() -> Any:
        return await not_sync()

    class Form(flask.views.MethodView):
        decorators = (limit(TWO, key=lambda _: "form"),)

        def get(self) -> str:
            return ""

    app.add_url_rule("/form", view_func=Form.as_view("form"))
    app.add_url_rule("/free", "free", lambda: "")
    for path in "/sync/a", "/async", "/form":
        assert get_statuses(app, path, path, path, "/free") == [200, 200, 429, 200]
    with pytest.raises(TypeError, match="cannot decorate the class Form"):
        limit(TWO)(Form)


@pytest.mark.parametrize("is_async", [False, True])
def test_a_denial_is_not_a_helpers_result(is_async: bool, app: flask.Flask, limiter: stint.Limiter) -> None:
    def is_correct(password: str) -> bool:
        return password == "right"

    async def is_correct_async(password: str) -> bool:
        return is_correct(password)

    limited = RateLimit(app, limiter=limiter)(TWO)(is_correct_async if is_async else is_correct)

    @app.get("/login")
    def login() -> Any:
        return ("", 200 if app.ensure_sync(limited)("wrong") else 401)

    assert get_statuses(app, *["/login"] * 4) == [401, 401, 429, 429]


def test_a_denial_passes_serializers_and_error_handlers(app: flask.Flask, limiter: stint.Limiter) -> None:
    def marshal(view: Any) -> Any:
        return functools.wraps(view)(lambda: {"name": getattr(view(), "name", None)})

    app.register_error_handler(Exception, lambda _: ("", 500))

    @app.get("/")
    @marshal
    @RateLimit(app, limiter=limiter)(TWO)
    def user() -> object:
        return object()

    assert get_statuses(app, "/", "/") == [200, 200]
    denial = app.test_client().get("/")
    assert (denial.status_code, denial.content_type) == (429, "application/problem+json")
    assert int(denial.headers["Retry-After"]) > 0


@pytest.mark.parametrize("on_blueprint", [False, True])
def test_a_decorator_above_the_route_works(on_blueprint: bool, limiter: stint.Limiter, server: Server) -> None:
    def create_app() -> flask.Flask:
        app, limit = flask.Flask(__name__), RateLimit(limiter=limiter)
        routes = flask.Blueprint("routes", __name__) if on_blueprint else app

        @limit("api")
        @limit(TWO)
        @routes.get("/a")
        @routes.get("/b", endpoint="b")
        @limit("api", key=lambda _: "below")
        def view() -> str:
            return ""

        if on_blueprint:
            app.register_blueprint(routes)
        return app

    assert get_statuses(create_app(), "/a", "/b", "/a", "/b") == [200, 200, 429, 429]
    assert (server.used("api:127.0.0.1"), server.used("api:below")) == (4, 2)


def test_a_limit_belongs_to_its_function(app: flask.Flask, limiter: stint.Limiter) -> None:
    limit = RateLimit(app, limiter=limiter)

    @limit(TWO)
    @app.get("/first")
    def view() -> str:
        return ""

    app.add_url_rule("/alias", "alias", view)
    app.view_functions["view"] = login_required(app.view_functions["view"])  # as extensions for metrics wrap all views
    assert get_statuses(app, "/first?user=a", "/alias", "/first?user=a", "/alias") == [200, 200, 429, 429]


def test_a_function_may_have_another_limit_on_each_route(app: flask.Flask, limiter: stint.Limiter) -> None:
    def view() -> str:
        return ""

    limit = RateLimit(app, limiter=limiter)
    app.add_url_rule("/wide", "wide", limit("api")(view))
    app.add_url_rule("/narrow", "narrow", limit(TWO)(view))
    assert get_statuses(app, *["/wide", "/narrow"] * 3) == [200, 200, 200, 200, 200, 429]


@pytest.mark.parametrize("knows_app", [False, True])
def test_a_limit_made_in_a_request_has_its_own_key(
    knows_app: bool, app: flask.Flask, limiter: stint.Limiter, server: Server
) -> None:
    limit = RateLimit(app if knows_app else None, limiter=limiter)

    @app.get("/report")
    def report() -> str:
        return ""

    @app.get("/as/<user>")
    def report_as(user: str) -> str:
        return limit("api", key=lambda _: user)(report)()

    assert get_statuses(app, "/as/alice", "/as/bob", "/report", "/as/bob") == [200] * 4
    assert (server.used("api:alice"), server.used("api:bob")) == (1, 2)


@pytest.mark.parametrize("on_blueprint", [False, True])
@pytest.mark.parametrize("in_request", [False, True])
def test_a_limit_stays_in_its_application(on_blueprint: bool, in_request: bool, limiter: stint.Limiter) -> None:
    def view() -> str:
        return ""

    def create_app(policy: str | None) -> flask.Flask:
        app = flask.Flask(__name__)
        routes = flask.Blueprint("routes", __name__) if on_blueprint else app
        routes.get("/")(view)
        limit = RateLimit(routes, limiter=limiter)
        if on_blueprint:
            app.register_blueprint(routes)
        if policy:
            limit(policy)(view)
        return app

    with flask.Flask("other").test_request_context() if in_request else contextlib.nullcontext():
        apps = [create_app(policy) for policy in (TWO, "api", None)]
    assert [get_statuses(app, "/", "/", "/")[-1] for app in apps] == [429, 200, 200]


def test_the_bare_decorator_is_an_error(app: flask.Flask, limiter: stint.Limiter) -> None:
    limit = RateLimit(app, limiter=limiter)
    with pytest.raises(TypeError, match="want parentheses"):

        @limit
        @app.get("/")
        def index() -> str:
            return ""

    @limit
    @flask.stream_with_context
    @app.get("/<name>")
    def page(name: str) -> str:
        return name

    app.add_url_rule("/chosen/policy", "chosen", limit(lambda request: TWO)(lambda: ""))
    app.testing = True
    with pytest.raises(TypeError, match="the view page as its policy"):
        app.test_client().get("/about")
    assert get_statuses(app, *["/chosen/policy"] * 3) == [200, 200, 429]


def test_a_route_takes_skip(app: flask.Flask, limiter: stint.Limiter) -> None:
    limited = RateLimit(app, limiter=limiter)(TWO, skip=lambda request: request.method != "POST")(lambda: "")
    app.add_url_rule("/", "view", limited, methods=["GET", "POST"])
    assert get_statuses(app, "/", "/", "/") == [200] * 3
    assert [app.test_client().post("/").status_code for _ in range(3)] == [200, 200, 429]


def test_a_registered_method_can_be_limited_afterwards(app: flask.Flask, limiter: stint.Limiter) -> None:
    app.add_url_rule("/", "view", flask.Response("a bound method").get_data)
    RateLimit(app, limiter=limiter)(TWO)(app.view_functions["view"])
    assert get_statuses(app, "/", "/", "/") == [200, 200, 429]


def test_below_a_login_the_key_can_be_the_user(app: flask.Flask, limiter: stint.Limiter) -> None:
    @app.get("/")
    @login_required
    @RateLimit(app, limiter=limiter)(TWO, key=lambda _: flask.g.user)
    def view() -> str:
        return ""

    assert get_statuses(app, "/", "/?user=a", "/?user=a", "/?user=a", "/?user=b") == [401, 200, 200, 429, 200]


def test_a_decorator_inherits_only_fail_and_on_error(app: flask.Flask, limiter: stint.Limiter, server: Server) -> None:
    errors = []
    others = {"policy": "one", "key": lambda _: "app", "cost": 5, "skip": lambda _: True, "refund": lambda _: True}
    limit = RateLimit(app, limiter=limiter, fail="closed", on_error=lambda error, _: errors.append(error), **others)
    app.add_url_rule("/api", "api", limit("api")(lambda: ""))
    app.add_url_rule("/closed", "closed", limit("absent")(lambda: ""))
    app.add_url_rule("/open", "open", limit("absent", fail="open")(lambda: ""))
    assert get_statuses(app, "/api", "/closed", "/open") == [200, 503, 200]
    limiter.close()
    assert (server.used("api:127.0.0.1"), [type(error) for error in errors]) == (1, [stint.UnknownPolicy] * 2)


def test_an_abort_has_its_status_and_the_headers(app: flask.Flask, limiter: stint.Limiter) -> None:
    statuses = []
    limit = RateLimit(app, limiter=limiter)
    app.add_url_rule("/", "view", limit("api", refund=statuses.append)(lambda: flask.abort(401)))
    assert ("RateLimit" in app.test_client().get("/").headers, statuses) == (True, [401])


def test_a_request_waits_for_its_turn(app: flask.Flask, limiter: stint.Limiter, monkeypatch: Any) -> None:
    slept: list[float] = []
    app.add_url_rule("/", "view", RateLimit(app, limiter=limiter)("leaky-bucket:3:1/h")(lambda: ""))
    with monkeypatch.context() as patch:
        patch.setattr("time.sleep", slept.append)
        assert (get_statuses(app, "/", "/"), slept) == ([200, 200], [3600])


@pytest.mark.parametrize("method", ["GET", "HEAD"])
def test_a_denial_ends_the_limits_around_it(
    method: str, app: flask.Flask, limiter: stint.Limiter, server: Server
) -> None:
    server.send("POLICY", "SET", "quota", "calendar-window", 10, "month")
    CORS(app)
    limit = RateLimit(app, limiter=limiter)

    @app.get("/")
    @limit("one")
    @limit("quota", refund=lambda status: status == 429)
    @limit(TWO)
    def view() -> str:
        return ""

    assert get_statuses(app, "/", "/") == [200, 200]
    denial = app.test_client().open("/", method=method, headers={"Origin": "https://page.example"}, buffered=True)
    assert (denial.status_code, denial.headers["Access-Control-Allow-Origin"]) == (429, "https://page.example")
    assert "Retry-After" in denial.headers["Access-Control-Expose-Headers"]
    limiter.close()  # waits for the refund
    assert (server.used("one:127.0.0.1"), server.used("quota:127.0.0.1")) == (0, 2)
