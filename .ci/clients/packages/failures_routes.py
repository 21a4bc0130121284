"""The applications of failures.py that have their limit on a route. Each imports only its own framework, to start sooner."""

import threading
from collections import UserDict
from functools import cache


def limit_route(kind, limiter, **options):
    return {"FastAPI": limit_fastapi, "Flask": limit_flask, "Django": limit_django}[kind](limiter, options)


def limit_fastapi(limiter, options):
    from fastapi import FastAPI, Response
    from stint.fastapi import RateLimit

    app, mounted = FastAPI(), FastAPI()
    app.mount("", mounted)
    limit = RateLimit(app, limiter=limiter)

    @mounted.post("/{path}", dependencies=[limit(**options)])
    async def handle():
        return Response()

    return app


def limit_flask(limiter, options):
    from flask import Flask
    from stint.flask import RateLimit

    app = Flask(__name__)
    limit = RateLimit(app, limiter=limiter)

    @app.post("/<path>")
    @limit(**options)
    def handle(path):
        return ""

    return app


class ThreadSetting(threading.local, UserDict):
    """A project has one limiter in STINT, but here each request names its own."""


urlpatterns = []


@cache
def start_django():
    import django
    from django.conf import settings
    from django.core.handlers.wsgi import WSGIHandler
    from django.urls import re_path

    settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], LOGGING_CONFIG=None, STINT=ThreadSetting())
    django.setup()
    urlpatterns.append(re_path("", lambda request: request.META["view"](request)))
    return WSGIHandler(), settings.STINT


def limit_django(limiter, options):
    from django.http import HttpResponse
    from stint.django import limit

    handler, setting = start_django()

    @limit(**options)
    def handle(request):
        return HttpResponse()

    def application(environ, start_response):
        setting["limiter"] = limiter
        return handler({**environ, "view": handle}, start_response)

    return application
