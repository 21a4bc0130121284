"""What the Python apps of client/testdata/middleware.toml share. .ci/lib/packages/web_app.py describes an app."""

import asyncio
import functools
import json
import logging
import queue
import socket
import sys
import threading
import traceback

import stint

logging.basicConfig(format="%(levelname)s %(name)s %(message)s")
METHODS = ["GET", "POST", "OPTIONS"]
REQUESTS = queue.Queue()  # a task for each request, so that a case ends after them


def options(layer, limiter):
    """The middleware's options for a layer of the table."""
    chosen = {name: layer[name] for name in ("policy", "cost", "fail") if name in layer}
    if "policy_from" in layer:
        chosen["policy"] = lambda request: request.headers[layer["policy_from"]]
    if "header" in layer:
        chosen["key"] = stint.plain_header(layer["header"])
    if "secret" in layer:
        chosen["key"] = stint.secret_header(layer["secret"])
    if layer.get("wrapped"):
        helper = chosen["key"]
        chosen["key"] = lambda request: helper(request)
    if "own_key" in layer:
        chosen["key"] = lambda request: request.headers[layer["own_key"]]
    if "skip" in layer:
        paths = layer["skip"], "/v1" + layer["skip"]  # under ASGI, Django mounts with include, whose prefix is part of the path
        chosen["skip"] = lambda request: request.path in paths
    if "skip_method" in layer:
        chosen["skip"] = lambda request: request.method == layer["skip_method"]
    if "refund" in layer:
        chosen["refund"] = lambda status: status in layer["refund"]
    if "denial_type" in layer:
        chosen["denial_body"] = lambda result, request: (f"slöw down: {result.reason} {request.headers['X-Api-Key']}", layer["denial_type"])
    if "also" in layer:
        policy, key = chosen.pop("policy"), chosen.pop("key", lambda request: None)
        chosen["limits"] = lambda request: [(policy, key(request)), (layer["also"], None)]
    return {"limiter": limiter, **chosen}


def middleware_layers(spec):
    if not spec["routes"]:
        return spec["layers"]
    return spec["layers"][:1] if spec["mount"] and len(spec["layers"]) > 1 else []


def route_limits(spec, limit):
    """The decorators or dependencies of a route, outermost first."""
    layers = spec["layers"][len(middleware_layers(spec)):]
    return [limit(**{name: value for name, value in options(layer, None).items() if name != "limiter"}) for layer in layers]


def decorate(spec, limit):
    decorators = route_limits(spec, limit)
    return lambda view: functools.reduce(lambda inner, decorator: decorator(inner), reversed(decorators), view)


def reserved(spec):
    """The arguments of open."""
    limits = [tuple(limit) for limit in spec["reserve"]]
    return limits[0] if len(limits) == 1 else (limits,)


def count_tokens(chunk):
    return chunk.count("#")


def is_chunk(line, reservation):
    if line == "die\n":
        raise RuntimeError("the backend has died")
    if line.startswith("usage "):
        reservation.settle(tokens=int(line[6:]))
    return not line.startswith("usage ")


def model(spec, reservation=None):
    with socket.create_connection((spec["backend_host"], spec["backend"])) as connection, connection.makefile() as lines:
        yield from (line for line in lines if is_chunk(line, reservation))


async def async_model(spec, reservation=None):
    reader, writer = await asyncio.open_connection(spec["backend_host"], spec["backend"])
    try:
        async for line in reader:
            if is_chunk(line.decode(), reservation):
                yield line.decode()
    finally:
        writer.close()


async def call_model(spec, reservation):
    """Like an SDK's call, it returns the stream when the backend has begun to respond."""
    chunks = async_model(spec, reservation)
    await anext(chunks)
    return chunks


def work(spec):
    """Returns a handler's body and status."""
    status, _, body = "".join(model(spec)).strip().partition(" ")
    return body, int(status)


def follow_cases(build, close):
    """Calls build with each case's settings, and close at its end."""

    def follow():
        for line in sys.stdin:
            try:
                REQUESTS.join()
                build(json.loads(line)) if line.strip() else close()
            except Exception:  # noqa: BLE001 (the runner shows it, and goes on to the next case)
                traceback.print_exc()
                print("failed", flush=True)
            else:
                print("done", flush=True)

    threading.Thread(target=follow, daemon=True).start()


def serve_wsgi(build):
    """Returns the application for gunicorn."""
    from werkzeug.middleware.dispatcher import DispatcherMiddleware
    from werkzeug.middleware.proxy_fix import ProxyFix
    from werkzeug.wsgi import ClosingIterator

    app = limiter = None

    def begin(spec):
        nonlocal app, limiter
        limiter = stint.Limiter(spec["stint"], spec["timeout"], flush_timeout=spec["timeout"] / 10, request_ids=spec["request_ids"])
        app = build(spec, limiter)
        if spec["mount"]:
            app = DispatcherMiddleware(None, {spec["mount"]: app})
        if spec["proxy"]:
            app = ProxyFix(app, x_for=1 if spec["proxy"] == "one" else 2)

    def dispatch(environ, start_response):
        REQUESTS.put(None)
        try:
            return ClosingIterator(app(environ, start_response), REQUESTS.task_done)
        except Exception:
            REQUESTS.task_done()
            raise

    follow_cases(begin, lambda: limiter.close())
    return dispatch


def serve_asgi(build):
    import uvicorn
    from uvicorn.middleware.proxy_headers import ProxyHeadersMiddleware

    app = limiter = None
    loop = asyncio.new_event_loop()

    def begin(spec):
        nonlocal app, limiter
        limiter = stint.AsyncLimiter(spec["stint"], spec["timeout"], flush_timeout=spec["timeout"] / 10, request_ids=spec["request_ids"])
        app = build(spec, limiter)
        config.root_path = "/api" if spec["mount"] else ""  # as --root-path does; each connection reads the value
        if spec["proxy"]:  # as --forwarded-allow-ips does, which cannot name the peer of a Unix socket
            app = ProxyHeadersMiddleware(app, "127.0.0.1" if spec["proxy"] == "one" and not spec["unix"] else "*")

    async def dispatch(scope, receive, send):
        REQUESTS.put(None)
        try:
            await app(scope, receive, send)
        finally:
            REQUESTS.task_done()

    sockets = [socket.create_server(("127.0.0.1", int(sys.argv[1]))), socket.create_server("app.sock", family=socket.AF_UNIX)]
    config = uvicorn.Config(dispatch, lifespan="off", proxy_headers=False, log_level="warning", timeout_graceful_shutdown=1)
    follow_cases(begin, lambda: asyncio.run_coroutine_threadsafe(limiter.aclose(), loop).result())
    server = uvicorn.Server(config)
    loop.run_until_complete(server.serve(sockets))
