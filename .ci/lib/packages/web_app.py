"""Starts the apps of .ci/clients/web, one for each target of the middleware table.

An app listens on a port and on app.sock. For each line of JSON that it reads, it builds a new application with a new
limiter; for an empty line, it lets its requests end and closes that limiter. It prints "done" after each. Each
handler connects to the runner's backend, which thus counts the handlers, holds them, and plays the model of a stream.
"""

import contextlib
import json
import shutil
from pathlib import Path
from typing import Any, NamedTuple

from lib.dialog import Dialog
from lib.ports import free_port
from lib.script import ROOT, Command, Failure, run

from . import go_frameworks
from .runtimes import install_bun
from .scene import Scene

APPS = ROOT / ".ci/clients/web"
PYTHON_PACKAGES = ["flask-cors==6.1.0", "django-cors-headers==4.9.0", "websockets==17.4"]
NODE_PACKAGES = ["cors@2.8.6", "@fastify/cors@11.4.3"]
PROBLEM_TYPE = "application/problem+json"
NEST_JSON = "application/json; charset=utf-8"


class Target(NamedTuple):
    runtime: str
    program: str
    warning: str  # how a warning of the package begins in the app's log
    routes: bool = False  # the layers are the decorators or dependencies of each route, instead of middleware
    mount: str = ""  # the path at which the routes are mounted, under a root path; the first of several layers is middleware
    problem_type: str = PROBLEM_TYPE  # the content type that the framework gives to problem details
    topics: tuple[str, ...] = ()  # if given, only the cases that have one of these words in their names apply


TARGETS = {
    "FastAPI": Target("python", "fastapi_app.py", "WARNING stint "),
    "Flask": Target("gunicorn", "flask_app", "WARNING stint "),
    "Django": Target("gunicorn", "django_app", "WARNING stint "),
    "Express": Target("node", "express_app.mjs", "stint: "),
    "Fastify": Target("node", "fastify_app.mjs", "stint: "),
    "net/http": Target("go", "nethttp", "WARN "),
    "Hono": Target("node", "hono_app.mjs", "stint: "),
    "NestJS": Target("node", "nest_app.mjs", "stint: ", problem_type=NEST_JSON),
    "NestJS-Fastify": Target("node", "nest_app.mjs", "stint: ", problem_type=NEST_JSON),
    "fetch": Target("node", "fetch_app.mjs", "stint: "),
    "Bun": Target("bun", "fetch_app.mjs", "stint: "),
    "Django-ASGI": Target("python", "django_app.py", "WARNING stint "),
    "WSGI": Target("gunicorn", "flask_app", "WARNING stint "),  # stint.wsgi around Flask
    "Echo": Target("go-recipe", "echo", "WARN ", topics=("refund", "lease")),
    "Gin": Target("go-recipe", "gin", "WARN ", topics=("refund", "lease")),
}
FRAMEWORKS = list(TARGETS)[:8]
ROUTES = "routes"  # in the table, all targets whose limits are on their routes
WITH_ROUTE_LIMITS = "FastAPI", "Flask", "Django", "Django-ASGI"
TARGETS |= {f"{name}-routes": TARGETS[name]._replace(routes=True) for name in WITH_ROUTE_LIMITS}
TARGETS |= {f"{name}-mounted": TARGETS[name]._replace(routes=True, mount="/v1") for name in WITH_ROUTE_LIMITS}


def prepare(target: Target, python: Path, scene: Scene, port: int) -> Command:
    """Builds or installs what an app needs, and returns its command."""
    if target.runtime == "python":
        return [python, APPS / target.program, str(port)]
    if target.runtime == "gunicorn":
        return [python, "-m", "gunicorn", "--pythonpath", APPS, "--bind", f"127.0.0.1:{port}", "--bind", "unix:app.sock", "--threads", "32",
                "--graceful-timeout", "1", "--log-level", "warning", "--no-control-socket", f"{target.program}:application"]
    if target.runtime == "go":
        run(ROOT, "go", "build", "-ldflags=-s -w", "-o", scene.directory / target.program, APPS / target.program)
        return [scene.directory / target.program, str(port)]
    if target.runtime == "go-recipe":
        return [go_frameworks.build_app(target.program, scene), str(port)]
    if not (scene.directory / "node_modules").exists():
        run(scene.directory, "npm", "install", "--prefix", ".", "--no-audit", "--no-fund", "--prefer-offline", "--ignore-scripts", *NODE_PACKAGES)
    for name in "common.mjs", target.program:
        shutil.copy(APPS / name, scene.directory)
    return [install_bun(scene) if target.runtime == "bun" else "node", scene.directory / target.program, str(port)]


class App:
    def __init__(self, name: str, python: Path, scene: Scene) -> None:
        self.target, self.port = TARGETS[name], free_port()
        self.name = name.removesuffix("-routes").removesuffix("-mounted")  # as the table calls the framework
        self.directory = scene.directory / str(self.port)
        self.directory.mkdir()
        command = prepare(self.target, python, scene, self.port)
        # With that variable set, each app would compile its framework anew, which takes seconds.
        self.program = Dialog(scene, self.directory, ["env", "PYTHONDONTWRITEBYTECODE=", *command]).spawn()
        scene.callback(self.program.stop)
        self.log = scene.enter_context(self.program.log.open())

    def is_among(self, names: list[str]) -> bool:
        return self.name in names or (self.target.routes and ROUTES in names)

    def begin(self, stint: int, backend: tuple[str, int], settings: dict[str, Any]) -> None:
        defaults = {"layers": [{"policy": "api"}], "cors": "", "proxy": "", "unix": False, "timeout": 10, "request_ids": True, "reserve": [], "base": 0}
        if unknown := settings.keys() - defaults.keys():
            raise Failure(f"an app has no setting {unknown.pop()}: want {', '.join(defaults)}")
        target = {"target": self.name, "routes": self.target.routes, "mount": self.target.mount}
        addresses = {"stint": f"127.0.0.1:{stint}", "backend_host": backend[0], "backend": backend[1]}
        self.ask(json.dumps({**target, **addresses, **defaults, **settings}))

    def end(self) -> None:
        self.ask("")

    def ask(self, line: str) -> None:
        with contextlib.suppress(BrokenPipeError):
            if self.program.ask(line) == "done\n":
                return
        raise Failure(f"the app cannot {'be built' if line else 'close its limiter'}")
