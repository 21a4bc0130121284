"""An exception after admission releases the lease, wherever it is raised."""

import asyncio
import contextlib
import gc
import threading
from collections.abc import AsyncIterator, Iterator
from typing import Any

import flask
import pytest
from django.core.handlers.wsgi import WSGIHandler
from django.http import StreamingHttpResponse
from django.test import RequestFactory
from harness import Server
from test_django import LEASE, get
from test_django import Handler as ASGIHandler
from test_django_routes import serve
from test_middleware import messages, scope_of

import stint
import stint.django
import stint.flask
from stint import asgi, wsgi


class Interrupt(BaseException):
    """Like gevent.Timeout, or the SystemExit of an aborted worker."""


@pytest.fixture
def limiter(server: Server) -> Iterator[stint.Limiter]:
    with stint.Limiter(server.url) as limiter:
        yield limiter


def fail(*_: object) -> Any:
    raise BrokenPipeError


def interrupt(*_: object) -> Any:
    raise Interrupt


def make_environ() -> dict[str, Any]:
    return RequestFactory().get("/").environ


def flush_dropped(limiter: stint.Limiter) -> None:
    gc.collect()
    limiter.flush()


async def test_a_cancellation_during_the_refund_of_an_error(server: Server) -> None:
    refunding = asyncio.Event()

    async def refund(status: int) -> bool:
        refunding.set()
        return await asyncio.Event().wait()

    async with stint.AsyncLimiter(server.url) as limiter:
        app = asgi.RateLimitMiddleware(fail, limiter, "one", refund=refund)
        request = asyncio.create_task(messages(app, scope_of()))
        await refunding.wait()
        assert server.used("one:192.0.2.1") == 1
        request.cancel()
        await asyncio.wait([request])
        assert (request.cancelled(), server.used("one:192.0.2.1")) == (True, 0)


def test_an_interruption_during_the_refund_of_an_error(limiter: stint.Limiter, server: Server) -> None:
    with pytest.raises(Interrupt):
        wsgi.RateLimitMiddleware(fail, limiter, "one", refund=interrupt)(make_environ(), fail)
    assert server.used(LEASE) == 0


def test_hooks_of_flask_that_all_raise(limiter: stint.Limiter, server: Server) -> None:
    """Flask then sends neither of the signals that end a check."""
    app = flask.Flask(__name__)
    app.get("/")(lambda: "")
    app.after_request(fail)
    app.teardown_request(fail)
    app.logger.disabled = True  # a captured log record would keep the request alive
    stint.flask.RateLimit(app, limiter=limiter, policy="one")
    with pytest.raises(BrokenPipeError):
        app(make_environ(), lambda *_: None)
    flush_dropped(limiter)
    assert server.used(LEASE) == 0


def make_app(adapter: str, limiter: stint.Limiter, streams: bool, stack: contextlib.ExitStack) -> Any:
    """Returns a WSGI application whose request refers to its response, as in REST framework."""

    def make_body() -> Any:
        return iter([b"body"]) if streams else [b"body"]

    def plain_app(environ: Any, start_response: Any) -> Any:
        start_response("200 OK", [])
        return make_body()

    def flask_view() -> Any:
        flask.request.environ["response"] = flask.Response(make_body())
        return flask.request.environ["response"]

    def django_view(request: Any) -> Any:
        request.response = StreamingHttpResponse(make_body())
        return request.response

    if adapter == "wsgi":
        return wsgi.RateLimitMiddleware(plain_app, limiter, "one")
    if adapter == "django":
        stack.enter_context(serve(stint.django.limit("one")(django_view), limiter))
        return WSGIHandler()
    app = flask.Flask(__name__)
    app.get("/")(stint.flask.RateLimit(app, limiter=limiter)("one")(flask_view))
    return app


@pytest.mark.parametrize("streams", [False, True])
@pytest.mark.parametrize("adapter", ["wsgi", "flask", "django"])
def test_start_response_raises(adapter: str, streams: bool, limiter: stint.Limiter, server: Server) -> None:
    held = []

    def reject_headers(*_: object) -> None:
        held.append(server.used(LEASE))
        fail()

    with contextlib.ExitStack() as stack, pytest.raises(BrokenPipeError):
        make_app(adapter, limiter, streams, stack)(make_environ(), reject_headers)
    flush_dropped(limiter)
    assert (held, server.used(LEASE)) == ([int(streams or adapter != "flask")], 0)


async def test_the_server_rejects_a_stream_of_django(limiter: stint.Limiter, server: Server) -> None:
    async def chunks() -> AsyncIterator[str]:
        yield "first"

    @stint.django.limit("one")
    def view(request: Any) -> Any:
        request.response = StreamingHttpResponse(chunks())
        return request.response

    with serve(view, limiter), pytest.raises(BrokenPipeError):
        await get(ASGIHandler(), "/", on_chunk=fail)
    await asyncio.to_thread(flush_dropped, limiter)
    assert server.used(LEASE) == 0


def test_no_thread_for_the_renewals(limiter: stint.Limiter, server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse_once(thread: threading.Thread) -> None:
        monkeypatch.setattr(threading.Thread, "start", start)
        raise RuntimeError("can't start new thread")

    start = threading.Thread.start
    limiter.limit("api", "connect")
    monkeypatch.setattr(threading.Thread, "start", refuse_once)
    with pytest.raises(RuntimeError, match="start new thread"):
        wsgi.RateLimitMiddleware(fail, limiter, "one")(make_environ(), fail)
    limiter.flush()
    assert server.used(LEASE) == 0
