"""An application for the failure table. See cmd/stint/e2e/conformance/failure_packages_test.go."""

import socketserver
import sys
from functools import cache, partial
from http import HTTPStatus
from wsgiref import simple_server

import stint
import stint.asgi
import stint.wsgi
import uvicorn
from failures_routes import limit_route

kind, address, server = sys.argv[1:]
host, port = address.split(":")
IS_WSGI = kind in ("WSGI", "Flask", "Django")
ROOT_PATH = "/api"


def limits_of(headers):
    first, second = headers["x-forwarded-host"].split(".")
    return [(first, headers["x-first"], 1), (second, headers["x-second"], 1)]


def path_of(scope):
    return scope["path"].removeprefix(ROOT_PATH)


def response_to(path, error):
    """The status and headers after a call has raised."""
    if path == "/require":
        return 200, {"X-Raised": name_error(error)}
    if isinstance(error, stint.Denied):
        return error.result.status, error.result.headers
    if isinstance(error, stint.Unavailable):
        return 503, {}
    raise error


def name_error(error):
    classes = stint.UnknownPolicy, stint.AuthError
    return next((each.__name__ for each in classes if isinstance(error, each)), repr(error))


@cache
def create_routes(instance):
    """The application of each path, around one limiter."""
    url = instance.split()[-1]
    if IS_WSGI:
        limiter = stint.Limiter(url)
        handler = partial(wsgi_handler, limiter)
        middleware = stint.wsgi.RateLimitMiddleware
    else:
        limiter = stint.AsyncLimiter(url)
        handler = partial(asgi_handler, limiter)
        middleware = stint.asgi.RateLimitMiddleware
    make_app = partial(middleware, handler) if kind in ("WSGI", "ASGI") else partial(limit_route, kind)
    limited = partial(make_app, limiter=limiter, limits=lambda request: limits_of(request.headers))
    return {"/default": limited(), "/open": limited(fail="open"), "/limit": handler, "/reserve": handler, "/require": handler}


def wsgi_application(environ, start_response):
    routes = create_routes(environ.get("HTTP_X_INSTANCE") or server)
    return routes[environ["PATH_INFO"]]({**environ, "SCRIPT_NAME": ROOT_PATH}, start_response)


async def asgi_application(scope, receive, send):
    routes = create_routes(dict(scope["headers"]).get(b"x-instance", b"").decode() or server)
    await routes[path_of(scope)](scope, receive, send)


def wsgi_handler(limiter, environ, start_response):
    sent = {name[5:].lower().replace("_", "-"): value for name, value in environ.items() if name.startswith("HTTP_")}
    status, headers = 200, {}
    try:
        if environ["PATH_INFO"] == "/limit":
            result = limiter.limit(limits_of(sent))
            status, headers = result.status, result.headers
        elif environ["PATH_INFO"] == "/reserve":
            with limiter.reserve(limits_of(sent)):
                pass
        elif environ["PATH_INFO"] == "/require":
            limiter.require(*sent["x-policies"].split())
            headers = {"X-Raised": "nothing"}
    except stint.StintError as error:
        status, headers = response_to(environ["PATH_INFO"], error)
    start_response(f"{status} {HTTPStatus(status).phrase}", list(headers.items()))
    return []


async def asgi_handler(limiter, scope, receive, send):
    sent = {name.decode(): value.decode() for name, value in scope["headers"]}
    status, headers = 200, {}
    try:
        if path_of(scope) == "/limit":
            result = await limiter.limit(limits_of(sent))
            status, headers = result.status, result.headers
        elif path_of(scope) == "/reserve":
            async with limiter.reserve(limits_of(sent)):
                pass
        elif path_of(scope) == "/require":
            await limiter.require(*sent["x-policies"].split())
            headers = {"X-Raised": "nothing"}
    except stint.StintError as error:
        status, headers = response_to(path_of(scope), error)
    await send({"type": "http.response.start", "status": status, "headers": [(name.encode(), value.encode()) for name, value in headers.items()]})
    await send({"type": "http.response.body"})


class ThreadingServer(socketserver.ThreadingMixIn, simple_server.WSGIServer):
    request_queue_size = 1024  # all cells connect at once


create_routes(server)  # imports the framework before the first request
if IS_WSGI:
    simple_server.make_server(host, int(port), wsgi_application, ThreadingServer).serve_forever()
else:
    # The test must never reuse a connection just as this server closes it.
    uvicorn.run(asgi_application, host=host, port=int(port), root_path=ROOT_PATH, lifespan="off", log_level="warning", timeout_keep_alive=600)
