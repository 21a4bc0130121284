"""An application for the failure table. See cmd/stint/e2e/conformance/failure_packages_test.go."""

import socketserver
import sys
from http import HTTPStatus
from wsgiref import simple_server

import stint
import stint.asgi
import stint.wsgi
import uvicorn

kind, address, server = sys.argv[1:]
host, port = address.split(":")


def limits_of(headers):
    first, second = headers["x-forwarded-host"].split(".")
    return [(first, headers["x-first"], 1), (second, headers["x-second"], 1)]


def response_to(error):
    """The status and headers after a call has raised."""
    return (error.result.status, error.result.headers) if isinstance(error, stint.Denied) else (503, {})


def limited(middleware, handler):
    return middleware(handler, limiter=limiter, limits=lambda request: limits_of(request.headers), fail="open", skip=lambda request: request.path != "/middleware")


def wsgi_handler(environ, start_response):
    limits = limits_of({name[5:].lower().replace("_", "-"): value for name, value in environ.items() if name.startswith("HTTP_")})
    status, headers = 200, {}
    try:
        if environ["PATH_INFO"] == "/limit":
            result = limiter.limit(limits)
            status, headers = result.status, result.headers
        elif environ["PATH_INFO"] == "/reserve":
            with limiter.reserve(limits):
                pass
    except (stint.Denied, stint.Unavailable) as error:
        status, headers = response_to(error)
    start_response(f"{status} {HTTPStatus(status).phrase}", list(headers.items()))
    return []


async def asgi_handler(scope, receive, send):
    limits = limits_of({name.decode(): value.decode() for name, value in scope["headers"]})
    status, headers = 200, {}
    try:
        if scope["path"] == "/limit":
            result = await limiter.limit(limits)
            status, headers = result.status, result.headers
        elif scope["path"] == "/reserve":
            async with limiter.reserve(limits):
                pass
    except (stint.Denied, stint.Unavailable) as error:
        status, headers = response_to(error)
    await send({"type": "http.response.start", "status": status, "headers": [(name.encode(), value.encode()) for name, value in headers.items()]})
    await send({"type": "http.response.body"})


class ThreadingServer(socketserver.ThreadingMixIn, simple_server.WSGIServer):
    request_queue_size = 1024  # all cells connect at once


if kind == "WSGI":
    limiter = stint.Limiter(server)
    simple_server.make_server(host, int(port), limited(stint.wsgi.RateLimitMiddleware, wsgi_handler), ThreadingServer).serve_forever()
else:
    limiter = stint.AsyncLimiter(server)
    application = limited(stint.asgi.RateLimitMiddleware, asgi_handler)
    # The test must never reuse a connection just as this server closes it.
    uvicorn.run(application, host=host, port=int(port), lifespan="off", log_level="warning", timeout_keep_alive=600)
