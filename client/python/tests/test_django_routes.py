"""Django's view decorator, where the table of middleware cases does not go."""

import asyncio
import contextlib
import gc
import pickle
import re
import threading
import weakref
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from django.core.exceptions import BadRequest, DisallowedHost, ImproperlyConfigured, PermissionDenied
from django.http import Http404, HttpResponse, StreamingHttpResponse
from django.http.multipartparser import MultiPartParserError
from django.template.response import SimpleTemplateResponse
from django.test import Client, RequestFactory, override_settings
from django.urls import path
from django.utils.asyncio import async_unsafe
from django.utils.decorators import method_decorator
from django.utils.deprecation import MiddlewareMixin
from django.views import View
from django.views.decorators.csrf import csrf_exempt
from harness import Server
from test_django import LEASE, Handler, get, hang

import stint
from stint.django import limit

TWO = "calendar-window:2:month"


@pytest.fixture
def limiter(server: Server) -> Iterator[stint.Limiter]:
    with stint.Limiter(server.url) as limiter:
        yield limiter


@contextlib.contextmanager
def serve(view: Any, limiter: Any, middleware: tuple[str, ...] = (), **options: Any) -> Iterator[Client]:
    urls = type("urls", (), {"urlpatterns": [path("", view)]})
    rest = {"DEFAULT_AUTHENTICATION_CLASSES": [], "UNAUTHENTICATED_USER": None}
    setting = {"limiter": limiter, **options}
    with override_settings(ROOT_URLCONF=urls, MIDDLEWARE=middleware, STINT=setting, REST_FRAMEWORK=rest):
        yield Client(raise_request_exception=False, headers={"Accept": "application/json"})


def respond(*_: Any) -> Any:
    return HttpResponse()


async def respond_async(*_: Any) -> Any:
    return HttpResponse()


def make_class(method: Any, decorator: Any, name: str) -> Any:
    return method_decorator(decorator, name=name)(type("Page", (View,), {"get": method}))


VIEWS = {
    "function": lambda decorator: decorator(respond),
    "async function": lambda decorator: decorator(respond_async),
    "twice": lambda decorator: decorator(decorator(respond)),
    "async twice": lambda decorator: decorator(decorator(respond_async)),
    "method": lambda decorator: make_class(respond, decorator, "get").as_view(),
    "async method": lambda decorator: make_class(respond_async, decorator, "get").as_view(),
    "dispatch": lambda decorator: make_class(respond, decorator, "dispatch").as_view(),
    "async dispatch": lambda decorator: make_class(respond_async, decorator, "dispatch").as_view(),
    "async list": lambda limited: make_class(respond_async, [limited, csrf_exempt], "dispatch").as_view(),
    "async as_view": lambda decorator: decorator(type("Page", (View,), {"get": respond_async}).as_view()),
}


@pytest.mark.parametrize("kind", VIEWS)
def test_each_kind_of_view_is_limited_under_wsgi_and_asgi(kind: str, limiter: stint.Limiter) -> None:
    @async_unsafe  # as the ORM is
    def key(request: Any) -> str:
        return request.django.method

    with serve(VIEWS[kind](limit(TWO, key=key)), limiter) as client:
        first = client.get("/")
        assert (first.status_code, "r=1" in first["RateLimit"]) == (200, True)
        assert [asyncio.run(get(Handler(), "/")) for _ in range(2)] == [200, 429]
        assert client.get("/")["Content-Type"] == "application/problem+json"


def test_mistakes_are_errors() -> None:
    for options in {}, {"policy": None}, {"key": str}, {"cost": 2}:
        with pytest.raises(TypeError, match="needs either policy"):
            limit(**options)
    with pytest.raises(TypeError, match="method_decorator"):
        limit("api")(View)
    with pytest.raises(TypeError, match="want a view function"):
        limit(respond)(RequestFactory().get("/"))
    with pytest.raises(ImproperlyConfigured, match="STINT is missing"):
        limit("api")(respond)(RequestFactory().get("/"))


def test_a_decorator_inherits_only_fail_and_on_error(limiter: stint.Limiter, server: Server) -> None:
    errors, statuses = [], []
    others = {"policy": "one", "key": lambda _: "app", "cost": 5, "skip": lambda _: True, "refund": lambda _: True}
    for decorator in limit("api"), limit("absent"), limit("absent", fail="open"):
        with serve(decorator(respond), limiter, fail="closed", on_error=lambda e, _: errors.append(e), **others) as c:
            statuses.append(c.get("/").status_code)
    limiter.close()
    assert (statuses, server.used("api:127.0.0.1"), len(errors)) == ([200, 503, 200], 1, 2)


def test_a_decorator_follows_an_overridden_setting(limiter: stint.Limiter) -> None:
    view = limit("absent")(respond)
    for fail, status in ("closed", 503), ("open", 200):
        with serve(view, limiter, fail=fail) as client:
            assert client.get("/").status_code == status


def test_each_subrequest_is_charged(limiter: stint.Limiter) -> None:
    item = limit(TWO)(respond)
    with serve(lambda request: HttpResponse(str([item(request).status_code for _ in range(3)])), limiter) as client:
        assert client.get("/").content == b"[200, 200, 429]"


class WrongPassword(Exception):
    pass


class Unauthorized(MiddlewareMixin):
    def process_exception(self, request: Any, error: Exception) -> Any:
        return HttpResponse(status=401) if isinstance(error, WrongPassword) else None


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize(
    ("error", "status"),
    [
        (Http404, 404),
        (PermissionDenied, 403),
        (BadRequest, 400),
        (DisallowedHost, 400),
        (MultiPartParserError, 400),
        (ZeroDivisionError, 500),
        (WrongPassword, 401),
    ],
)
def test_refund_gets_the_status_that_an_exception_becomes(
    error: type[Exception], status: int, is_async: bool, limiter: stint.Limiter, server: Server
) -> None:
    def view(request: Any) -> None:
        raise error

    async def async_view(request: Any) -> None:
        raise error

    seen: list[int] = []
    decorator = limit("one", refund=seen.append)
    with serve(decorator(async_view if is_async else view), limiter, (f"{__name__}.Unauthorized",)) as client:
        assert (client.get("/").status_code, asyncio.run(get(Handler(), "/"))) == (status, status)
    # The decorator cannot learn what other middleware makes of an exception, so the request stays charged.
    assert (seen, server.used(LEASE)) == ([] if error is WrongPassword else [status, status], 0)


def test_views_of_rest_framework(limiter: stint.Limiter, server: Server) -> None:
    seen: list[int] = []
    responses = []
    with serve(respond, limiter):  # the framework reads its settings when it is imported
        from rest_framework.exceptions import ValidationError
        from rest_framework.response import Response
        from rest_framework.views import APIView

    decorator = limit("one", refund=seen.append)

    class Page(APIView):
        @method_decorator(decorator)
        def get(self, request: Any) -> Any:
            if "wrong" in request.GET:
                raise ValidationError
            response = StreamingHttpResponse(["chunk"]) if "stream" in request.GET else Response({}, 201)
            responses.append(weakref.ref(response))
            return response

    with serve(Page.as_view(), limiter) as client:
        assert ("RateLimit" in client.get("/"), client.get("/?wrong").status_code) == (True, 400)
        assert list(client.get("/?stream").streaming_content) == [b"chunk"]
    with serve(decorator(Page.as_view()), limiter) as client:
        assert client.get("/").status_code == 201
    gc.collect()
    assert (seen, server.used(LEASE), [ref() for ref in responses]) == ([201, 400, 200, 201], 0, [None] * 3)


def hide_missing_accounts(error: Exception, context: Any) -> Any:
    from rest_framework.views import exception_handler

    return HttpResponse(status=401) if isinstance(error, Http404) else exception_handler(error, context)


@pytest.mark.parametrize(("error", "status"), [("password", 403), ("account", 401), ("request", 400), ("bug", 500)])
def test_refund_gets_the_status_that_rest_framework_sends(error: str, status: int, limiter: stint.Limiter) -> None:
    seen: list[int] = []
    with serve(respond, limiter):  # the framework reads its settings when it is imported
        from rest_framework.exceptions import AuthenticationFailed
        from rest_framework.views import APIView

    class Login(APIView):
        def get_exception_handler(self) -> Any:
            return hide_missing_accounts

        @method_decorator([limit("api", refund=seen.append), limit("one", refund=seen.append)])
        def get(self, request: Any) -> Any:
            raise {"password": AuthenticationFailed, "account": Http404, "request": BadRequest, "bug": OSError}[error]

    with serve(Login.as_view(), limiter) as client:
        assert (client.get("/").status_code, seen) == (status, [status] * 2)


@pytest.mark.parametrize("is_async", [False, True])
def test_an_operation_of_ninja_needs_decorate_view(is_async: bool, limiter: stint.Limiter, server: Server) -> None:
    from ninja import NinjaAPI
    from ninja.decorators import decorate_view

    def make_operation() -> Any:
        async def async_operation(request: Any) -> Any:
            return {"hello": "world"}

        return async_operation if is_async else lambda request: {"hello": "world"}

    api = NinjaAPI(urls_namespace=f"async-{is_async}")
    api.get("/wrong")(limit("one")(make_operation()))
    api.get("/right")(decorate_view(limit(TWO))(make_operation()))
    with serve(api.urls, limiter):
        with pytest.raises(TypeError, match="decorate_view"):
            Client().get("/wrong")
        responses = [Client().get("/right") for _ in range(3)]
    assert [response.status_code for response in responses] == [200, 200, 429]
    assert (responses[0].json(), "RateLimit" in responses[0], server.used(LEASE)) == ({"hello": "world"}, True, 0)


def test_the_readme_counts_logins_but_not_views_of_the_form(limiter: stint.Limiter, server: Server) -> None:
    server.send("POLICY", "SET", "login", "calendar-window", 2, "month")
    readme = (Path(__file__).parent.parent / "README.md").read_text()
    names: dict[str, Any] = {"__name__": "views", "respond": respond}
    (block,) = re.findall(r'@stint\.django\.limit\("login".*?\): ', readme, re.DOTALL)
    exec(f"import stint.django\n{block}return respond()", names)
    with serve(names["login"], limiter) as client:
        assert [client.get("/").status_code for _ in range(3)] == [200] * 3
        assert [client.post("/").status_code for _ in range(3)] == [200, 200, 429]


@pytest.mark.parametrize("streams", [False, True])
@pytest.mark.parametrize("end", ["hang-up", "error"])
def test_a_response_that_is_dropped_leaves_no_lease(
    end: str, streams: bool, limiter: stint.Limiter, server: Server
) -> None:
    kept, cancelled = [], threading.Event()

    @limit("one")
    def view(request: Any) -> Any:
        # REST framework's request also keeps its response alive.
        kept.append(StreamingHttpResponse([]) if streams else SimpleTemplateResponse("unused"))
        if end == "hang-up":
            loop.call_soon_threadsafe(request.scope["hang_up"].set)
            assert cancelled.wait(30)
        return kept[-1]

    def fail_to_commit(request: Any) -> None:
        view(request)
        raise ConnectionError

    class NotingHandler(Handler):
        async def listen_for_disconnect(self, receive: Any) -> None:
            try:
                await super().listen_for_disconnect(receive)
            finally:  # Django cancels the view one turn of the loop after this task has ended
                asyncio.current_task().add_done_callback(lambda _: loop.call_soon(loop.call_soon, cancelled.set))

    with serve(view if end == "hang-up" else fail_to_commit, limiter) as client:
        with contextlib.closing(asyncio.new_event_loop()) as loop:
            assert loop.run_until_complete(get(NotingHandler(), "/")) == (None if end == "hang-up" else 500)
        assert (len(kept), server.used(LEASE)) == (1, 0)
        if end == "error":
            assert (client.get("/").status_code, server.used(LEASE)) == (500, 0)


def test_a_stream_keeps_its_lease_through_other_requests(limiter: stint.Limiter, server: Server) -> None:
    with serve(limit("one")(lambda _: StreamingHttpResponse(["chunk"])), limiter) as client:
        stream = client.get("/")
        assert [client.get("/").status_code for _ in range(2)] == [429, 429]
        stream.close()
    assert server.used(LEASE) == 0


@pytest.mark.parametrize("fails", [False, True])
def test_a_template_is_rendered_under_the_lease(fails: bool, limiter: stint.Limiter, server: Server) -> None:
    held, seen = [], []

    class Template:
        def render(self, *_: Any) -> str:
            held.append(server.used(LEASE))
            return str(1 / (not fails))

    @limit("api")
    @limit("one", refund=seen.append)
    def view(request: Any) -> Any:
        response = SimpleTemplateResponse(Template())
        response.add_post_render_callback(lambda rendered: pickle.dumps(rendered) and None)  # as cache_page does
        return response

    with serve(view, limiter) as client:
        response = client.get("/")
    assert (held, seen, server.used(LEASE)) == ([1], [500 if fails else 200], 0)
    assert response.get("RateLimit", "").count(";r=") == (0 if fails else 2)


async def test_a_hang_up_ends_the_lease_and_refunds_nothing(limiter: stint.Limiter, server: Server) -> None:
    seen: list[int] = []
    with serve(limit("one", refund=seen.append)(hang), limiter):
        assert (await get(Handler(), "/"), server.used(LEASE), seen) == (None, 0, [])


def test_a_request_waits_for_its_turn(limiter: stint.Limiter, monkeypatch: pytest.MonkeyPatch) -> None:
    slept: list[float] = []
    with serve(limit("leaky-bucket:3:1/h")(respond), limiter) as client, monkeypatch.context() as patch:
        patch.setattr("time.sleep", slept.append)
        assert ([client.get("/").status_code for _ in range(2)], slept) == ([200, 200], [3600])
