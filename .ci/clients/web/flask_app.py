import stint
from common import (
    METHODS,
    count_tokens,
    decorate,
    middleware_layers,
    model,
    options,
    reserved,
    serve_wsgi,
    work,
)
from flask import Blueprint, Flask, Response, jsonify, request
from flask_cors import CORS
from stint.flask import RateLimit
from stint.wsgi import RateLimitMiddleware


def build(spec, limiter):
    app, routes = Flask(__name__), Blueprint("routes", __name__)
    if spec["cors"] == "outside":
        CORS(app, expose_headers=["X-Trace"])
    if spec["target"] == "WSGI":
        for layer in reversed(spec["layers"]):
            app.wsgi_app = RateLimitMiddleware(app.wsgi_app, **options(layer, limiter))
    else:
        for i, layer in enumerate(middleware_layers(spec)):
            RateLimit(routes if i else app, **options(layer, limiter))
    if spec["cors"] == "inside":
        CORS(app, expose_headers=["X-Trace"])

    limit = RateLimit(app, limiter=limiter)

    @routes.get("/")
    @decorate(spec, limit)
    def index():
        return work(spec)

    @routes.route("/any", methods=METHODS)
    @decorate(spec, limit)
    def handle():
        return work(spec)

    @routes.get("/stream")
    @decorate(spec, limit)
    def stream():
        r = limiter.open(*reserved(spec), id=request.args.get("id"))
        chunks = r.meter(model(spec, r), cost=count_tokens, base=spec["base"])
        if request.args.get("unread") == "fail":
            raise RuntimeError("the handler has failed")
        if "unread" in request.args:
            chunks.close()
            return ""
        return Response(chunks)

    @routes.get("/settle")
    def settle():
        return jsonify(limiter.settle("tokens", "acme", request.args["id"], int(request.args["cost"])))

    app.register_blueprint(routes)
    app.register_error_handler(stint.Denied, lambda error: (error.result.body, error.result.status, error.result.headers))
    app.register_error_handler(stint.InvalidRequest, lambda error: (str(error), 409))
    return app


application = serve_wsgi(build)
