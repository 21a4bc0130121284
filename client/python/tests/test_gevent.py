"""Django in a gevent worker of gunicorn, which with --preload patches threading after the application's imports."""

import contextlib
import http.client
import socket
import subprocess
import sys
from pathlib import Path

from harness import Server

APPLICATION = """
import os

import stint
import stint.django
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse, StreamingHttpResponse
from django.urls import path

settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], STINT={"limiter": stint.Limiter(os.environ["URL"])})


def stream(request):
    def chunks():
        yield "first"
        yield request.read(4)  # waits for the caller

    return StreamingHttpResponse(chunks())


limited = stint.django.limit("one")(stream)
urlpatterns = [path("limited", limited), path("free", stream), path("", lambda request: HttpResponse())]
application = get_wsgi_application()
"""


def test_the_end_of_a_request_leaves_the_slots_of_other_streams(server: Server, tmp_path: Path) -> None:
    def start(path: str) -> tuple[http.client.HTTPConnection, http.client.HTTPResponse]:
        connection = stack.enter_context(contextlib.closing(http.client.HTTPConnection(*address, timeout=30)))
        connection.request("POST", path, headers={"Content-Length": "4"})
        response = stack.enter_context(connection.getresponse())
        assert (response.status, response.read(5)) == (200, b"first")
        return connection, response

    def finish(connection: http.client.HTTPConnection, response: http.client.HTTPResponse) -> None:
        connection.send(b"last")
        assert response.read() == b"last"
        connection.request("GET", "/")  # is served after the first request has been closed
        connection.getresponse().read()

    (tmp_path / "project.py").write_text(APPLICATION)
    with contextlib.ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        address = listener.getsockname()
        command = [sys.executable, "-m", "gunicorn", "-k", "gevent", "--preload", "--no-control-socket"]
        command += ["--graceful-timeout", "0", "--env", f"URL={server.url}", "--bind", f"fd://{listener.fileno()}"]
        gunicorn = subprocess.Popen([*command, "project:application"], cwd=tmp_path, pass_fds=[listener.fileno()])
        stack.enter_context(gunicorn)
        stack.callback(gunicorn.terminate)

        other, stream = start("/free"), start("/limited")
        finish(*other)
        assert server.used("one:127.0.0.1") == 1
        finish(*stream)
        assert server.used("one:127.0.0.1") == 0
