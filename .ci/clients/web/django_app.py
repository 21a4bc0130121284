"""Runs under ASGI as a program, and under WSGI as a module of gunicorn."""

import logging

import django
import stint
import stint.asgi
import stint.django
import stint.wsgi
from common import (
    async_model,
    call_model,
    count_tokens,
    decorate,
    middleware_layers,
    model,
    options,
    reserved,
    serve_asgi,
    serve_wsgi,
    work,
)
from django.conf import settings
from django.core.handlers.asgi import ASGIHandler
from django.core.handlers.wsgi import WSGIHandler
from django.http import HttpResponse, JsonResponse, StreamingHttpResponse
from django.urls import clear_url_caches, include, path
from django.utils.decorators import method_decorator
from django.views import View

ASGI = __name__ == "__main__"
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], LOGGING_CONFIG=None, CORS_ALLOW_ALL_ORIGINS=True,
                   CORS_ALLOW_HEADERS=["x-api-key"], CORS_EXPOSE_HEADERS=["X-Trace"])
django.setup()
logging.getLogger("django.request").setLevel(logging.ERROR)  # it warns of each 4xx


def handle(request):
    body, status = work(settings.SPEC)
    return HttpResponse(body, status=status)


def reject(error):
    if isinstance(error, stint.Denied):
        return HttpResponse(error.result.body, status=error.result.status, headers=error.result.headers)
    return HttpResponse(str(error), status=409)


def stream(request):
    try:
        r = settings.LIMITER.open(*reserved(settings.SPEC), id=request.GET.get("id"))
    except (stint.Denied, stint.InvalidRequest) as error:
        return reject(error)
    chunks = r.meter(model(settings.SPEC, r), cost=count_tokens, base=settings.SPEC["base"])
    if request.GET.get("unread") == "fail":
        raise RuntimeError("the handler has failed")
    if "unread" in request.GET:
        chunks.close()
        return HttpResponse()
    return StreamingHttpResponse(chunks)


async def async_stream(request):
    try:
        r = await settings.LIMITER.open(*reserved(settings.SPEC), id=request.GET.get("id"))
    except (stint.Denied, stint.InvalidRequest) as error:
        return reject(error)
    source = call_model if "awaited" in request.GET else async_model
    chunks = r.meter(source(settings.SPEC, r), cost=count_tokens, base=settings.SPEC["base"])
    if request.GET.get("unread") == "fail":
        raise RuntimeError("the handler has failed")
    if "unread" in request.GET:
        await chunks.aclose()
        return HttpResponse()
    return StreamingHttpResponse(chunks)


def settle(request):
    return JsonResponse(settings.LIMITER.settle("tokens", "acme", request.GET["id"], int(request.GET["cost"])), safe=False)


async def async_settle(request):
    return JsonResponse(await settings.LIMITER.settle("tokens", "acme", request.GET["id"], int(request.GET["cost"])), safe=False)


urlpatterns = []


def set_routes(spec):
    @method_decorator(decorate(spec, stint.django.limit), name="dispatch")
    class Index(View):
        def get(self, request):
            return handle(request)

    routes = [
        path("", Index.as_view()),
        path("any", decorate(spec, stint.django.limit)(handle)),
        path("stream", decorate(spec, stint.django.limit)(async_stream if ASGI else stream)),
        path("settle", async_settle if ASGI else settle),
    ]
    is_included = ASGI and spec["mount"]  # under WSGI, serve_wsgi mounts the application
    urlpatterns[:] = [path(spec["mount"][1:] + "/", include(routes))] if is_included else routes
    clear_url_caches()


def build(spec, limiter):
    """A project has one STINT setting, so the other layers wrap the application, as they did before the MIDDLEWARE entry."""
    settings.SPEC, settings.LIMITER, settings.MIDDLEWARE = spec, limiter, []
    settings.STINT = {"limiter": limiter}
    set_routes(spec)
    layers = middleware_layers(spec)
    if layers:
        settings.MIDDLEWARE, settings.STINT = ["stint.django.RateLimitMiddleware"], options(layers[-1], limiter)
    if spec["cors"]:
        settings.MIDDLEWARE.insert(0 if spec["cors"] == "outside" else 1, "corsheaders.middleware.CorsMiddleware")
    app = ASGIHandler() if ASGI else WSGIHandler()
    for layer in reversed(layers[:-1]):
        app = (stint.asgi if ASGI else stint.wsgi).RateLimitMiddleware(app, **options(layer, limiter))
    return app


application = serve_asgi(build) if ASGI else serve_wsgi(build)
