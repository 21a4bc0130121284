"""Sends a burst to each README's apps, as their first requests."""

import collections
import contextlib
import http.client
import json
import re
import resource
import shutil
import socket

from lib.ports import free_port
from lib.script import DEADLINE, ROOT, Failure, run

from .install import Workspace
from .readme import JAVASCRIPT, PYTHON, code, connect
from .scene import Scene

REQUESTS, LIMIT = 2000, 20


def allow_connections() -> None:
    """Raises the limit of open files, which the apps inherit, for all bursts at once."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, 5 * REQUESTS)), hard))


def burst(port: int, requests: int = REQUESTS) -> None:
    """Opens all connections, then sends all requests, and only then reads a response."""
    with contextlib.ExitStack() as cleanup:
        connections = [cleanup.enter_context(socket.create_connection(("127.0.0.1", port), DEADLINE)) for _ in range(requests)]
        for connection in connections:
            connection.sendall(b"GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        responses = []
        for connection in connections:
            with connection, http.client.HTTPResponse(connection) as response:
                response.begin()
                responses.append((response.status, response.headers, response.read()))

    statuses = collections.Counter(status for status, _, _ in responses)
    if statuses != {200: LIMIT, 429: requests - LIMIT}:
        raise Failure(f"the statuses are {dict(statuses)}, want 200 for exactly {LIMIT} and 429 for the rest")
    remaining = []
    for status, headers, body in responses:
        state = re.fullmatch(r'"api";r=(\d+);t=\d+', headers.get("RateLimit", ""))
        if not state or headers.get("RateLimit-Policy") != f'"api";q={LIMIT};w=12':
            raise Failure(f"a response with status {status} lacks the RateLimit headers:\n{headers}")
        if status == 200:
            remaining.append(int(state[1]))
        elif (headers["Retry-After"], headers.get_content_type(), state[1]) != ("1", "application/problem+json", "0") or json.loads(body)["status"] != 429:
            raise Failure(f"a denial is not the server's, whose next request passes in 600 ms:\n{headers}{body!r}")
    if sorted(remaining) != list(range(LIMIT)):
        raise Failure(f"the allowed responses say that {sorted(remaining)} remain, want each number once")


def fastapi(workspace: Workspace, scene: Scene) -> None:
    (scene.directory / "main.py").write_text(connect(scene, code(workspace.python_sources, PYTHON, "FastAPI")[0]))
    port = free_port()
    scene.serve(port, workspace.bin / "uvicorn", "--port", str(port), "--no-access-log", "main:app")
    burst(port)


def gunicorn(workspace: Workspace, scene: Scene, app: str) -> None:
    """The two workers are forked from a process that has made the limiter."""
    port = free_port()
    scene.serve(port, workspace.bin / "gunicorn", "--bind", f"127.0.0.1:{port}", "--preload", "--workers", "2", "--threads", "150",
                "--worker-connections", str(2 * REQUESTS), "--keep-alive", str(DEADLINE), "--no-control-socket", app)
    burst(port)


def flask(workspace: Workspace, scene: Scene) -> None:
    (scene.directory / "main.py").write_text(connect(scene, code(workspace.python_sources, PYTHON, "Flask")[0]))
    gunicorn(workspace, scene, "main:app")


def create_django_project(workspace: Workspace, scene: Scene, settings: str) -> None:
    run(scene.directory, workspace.bin / "django-admin", "startproject", "mysite", ".")
    shutil.copy(ROOT / ".ci/clients/programs/urls.py", scene.directory / "mysite")
    with open(scene.directory / "mysite/settings.py", "a") as file:
        file.write(settings)


def django(workspace: Workspace, scene: Scene) -> None:
    create_django_project(workspace, scene, connect(scene, code(workspace.python_sources, PYTHON, "Django")[0]))
    gunicorn(workspace, scene, "mysite.wsgi")


def node_app(framework: str, workspace: Workspace, scene: Scene) -> None:
    program, port = connect(scene, code(workspace.node_sources, JAVASCRIPT, framework)[0]), free_port()
    (scene.directory / "main.mjs").write_text(re.sub(r"\b8000\b", str(port), program))
    scene.serve(port, "node", "main.mjs")
    burst(port)
