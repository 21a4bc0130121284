import contextlib

import stint
from common import (
    METHODS,
    async_model,
    call_model,
    count_tokens,
    middleware_layers,
    model,
    options,
    reserved,
    route_limits,
    serve_asgi,
    work,
)
from fastapi import FastAPI, Response, WebSocket, WebSocketDisconnect
from fastapi.middleware.cors import CORSMiddleware
from fastapi.responses import StreamingResponse
from stint.asgi import RateLimitMiddleware
from stint.fastapi import RateLimit


def build(spec, limiter):
    outer = app = FastAPI()
    cors = {"allow_origins": ["*"], "allow_headers": ["X-Api-Key"], "expose_headers": ["X-Trace"]}
    # What is added last runs first.
    if spec["cors"] == "inside":
        app.add_middleware(CORSMiddleware, **cors)
    for layer in reversed(middleware_layers(spec)):
        app.add_middleware(RateLimitMiddleware, **options(layer, limiter))
    if spec["cors"] == "outside":
        app.add_middleware(CORSMiddleware, **cors)
    limit = RateLimit(app, limiter=limiter) if spec["routes"] else None
    if spec["mount"]:
        app = FastAPI()
        outer.mount(spec["mount"], app)

    @app.get("/", dependencies=route_limits(spec, limit))
    @app.api_route("/any", methods=METHODS, dependencies=route_limits(spec, limit))
    def handle():
        return Response(*work(spec))

    @app.get("/stream", dependencies=route_limits(spec, limit))
    async def stream(id: str | None = None, unread: str = "", sync: bool = False, awaited: bool = False):
        r = await limiter.open(*reserved(spec), id=id)
        source = call_model if awaited else async_model
        chunks = r.meter((model if sync else source)(spec, r), cost=count_tokens, base=spec["base"])
        if unread == "fail":
            raise RuntimeError("the handler has failed")
        if unread:
            await chunks.aclose()
            return Response()
        return StreamingResponse(chunks)

    @app.websocket("/chat")
    async def chat(socket: WebSocket):
        r = await limiter.open(*reserved(spec))
        await socket.accept()
        with contextlib.suppress(WebSocketDisconnect):
            async with r.meter(async_model(spec, r), cost=count_tokens, base=spec["base"]) as chunks:
                async for chunk in chunks:
                    await socket.send_text(chunk)

    @app.get("/settle")
    async def settle(id: str, cost: int):
        return await limiter.settle("tokens", "acme", id, cost)

    app.add_exception_handler(stint.Denied, lambda _, error: Response(error.result.body, error.result.status, error.result.headers))
    app.add_exception_handler(stint.InvalidRequest, lambda _, error: Response(str(error), 409))
    outer.middleware_stack = outer.build_middleware_stack()  # as the lifespan's startup does, which this app does not get
    return outer


serve_asgi(build)
