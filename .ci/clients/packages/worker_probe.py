"""Wraps an unchanged application, so that a check can tell the workers of uvicorn or gunicorn apart.

A worker adds its process ID to the file workers-$PORT once it has started, and to each response.
The path /worker bypasses the application, but counts towards the worker's limit of requests.
"""

import importlib
import os


def record_start():
    with open(f"workers-{os.environ['PORT']}", "a") as workers:
        workers.write(f"{os.getpid()}\n")


def wrap_wsgi(module, name):
    app = getattr(importlib.import_module(module), name)
    record_start()

    def probe(environ, start_response):
        def start_with_pid(status, headers, *error):
            return start_response(status, [*headers, ("X-Worker", str(os.getpid()))], *error)

        if environ["PATH_INFO"] != "/worker":
            return app(environ, start_with_pid)
        start_with_pid("204 No Content", [])
        return []

    return probe


def wrap_asgi():
    app = importlib.import_module("main").app

    async def probe(scope, receive, send):
        async def send_with_pid(message):
            if message["type"] == "lifespan.startup.complete":
                record_start()
            if message["type"] == "http.response.start":
                message = {**message, "headers": [*message.get("headers", []), (b"x-worker", b"%d" % os.getpid())]}
            await send(message)

        if scope.get("path") != "/worker":
            await app(scope, receive, send_with_pid)
            return
        await send_with_pid({"type": "http.response.start", "status": 204})
        await send({"type": "http.response.body"})

    return probe
