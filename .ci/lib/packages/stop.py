"""Stops each host as a deploy does: a signal, and SIGKILL after the grace period.

The programs are the READMEs' recipes. The command lines and the grace periods come from the reference. Each host is stopped in mid-stream,
and with a queued cost and no open request. Both run twice: if stint is reachable in time, the bill must be exact, and with stint down the callback
must get the record that corrects the bill.
"""

import contextlib
import csv
import http.client
import json
import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from signal import SIGINT, SIGKILL, SIGQUIT, SIGTERM, Signals
from typing import NamedTuple

from lib.ports import free_port
from lib.script import DEADLINE, ROOT, STINT, Failure, attempts, run

from .bottleneck import Bottleneck
from .install import REDIS_PY, Workspace
from .readme import JAVASCRIPT, PYTHON, code
from .scene import PROGRAMS, Scene

REFERENCE = ROOT / "docs/reference/clients.md"
CELERY = "celery==5.7.0", "packaging==26.4", REDIS_PY  # kombu's Redis transport imports the last two
PROMPT = "hi"
ESTIMATE = 5000
COST = 100  # the prompt, and what stop_model sends
QUEUED = "final costs are queued"  # both clients log this
RECOVERY = 0.5  # seconds from the signal to the end of an outage: after an exit without a flush, but early in a flush

PYTHON_IMPORTS = "import signal, sys, stint\nfrom stop_model import *\n"
FASTAPI_IMPORTS = "from fastapi import Response, WebSocket\nfrom fastapi.responses import StreamingResponse\n"
NODE_IMPORTS = 'import { MODEL, authenticate, corrections, countTokens, openai } from "./stop_model.mjs";\n'
METER = f'limiter.open("tokens", "acme", {ESTIMATE}).meter(generate(), count_tokens, base={len(PROMPT)})'
FLASK_ROUTE = f"""
@app.post("/complete")
def complete():
    return app.response_class({METER})
"""
DJANGO_APP = f"""
from django.conf import settings
from django.core.asgi import get_asgi_application
from django.http import StreamingHttpResponse
from django.urls import path

async def generate_async():
    async for _ in Completion():
        yield TEXT

async def complete(request):
    r = await limiter.open("tokens", "acme", {ESTIMATE})
    return StreamingHttpResponse(r.meter(generate_async(), count_tokens, base={len(PROMPT)}))

urlpatterns = [path("complete", complete)]
settings.configure(ROOT_URLCONF=__name__, MIDDLEWARE=["stint.django.RateLimitMiddleware"], STINT=dict(limiter=limiter, policy="api"))
application = get_asgi_application()
"""
CELERY_APP = f"""
import celery.signals

limiter.require("tokens")
app = celery.Celery("main")
app.conf.worker_concurrency = 1

@app.task
def complete():
    for text in {METER}:
        if not text:
            break  # without `with`, which leaves the settlement to a thread
        Path("streaming").touch()

@app.task
def follow():
    Path("followed").touch()

@celery.signals.worker_ready.connect
def send_tasks(**_):
    complete.delay()
    follow.delay()
"""


class Case(NamedTuple):
    command: str
    files: dict[str, str]
    signal: Signals | None  # None if the host replaces its worker by itself
    route: str | None = "/complete"  # None for Celery, which sends itself a task
    resumes: bool = False  # whether the stream ends after the signal
    platform: str = "Docker"  # whose grace period applies while stint is healthy
    queued: bool = False  # whether the stream ends in an outage before the signal


class Gate(Bottleneck):
    """A proxy whose outage ends at once, whereas a restart of stint could outlast a flush."""

    closed = False

    def await_turn(self) -> None:
        if self.closed:
            raise ConnectionAbortedError


class Deploy:
    """A host with a stream under way, and its own stint."""

    def __init__(self, parent: Scene, programs: Path, case: Case, outage: bool) -> None:
        self.case = case
        self.outage = outage
        self.scene = parent.enter_context(Scene(parent.directory))
        self.server = parent.enter_context(Scene(parent.directory))
        self.stint_port = self.server.stint()
        self.server.call(self.stint_port, "POLICY", "SET", "api", "20", "100/m")
        self.server.call(self.stint_port, "POLICY", "SET", "tokens", "calendar-window", "1000000", "lifetime")
        self.gate = Gate(self.stint_port, capacity=0, scene=self.server) if case.queued else None
        self.port = free_port()
        self.host = self.start_host(programs)
        self.scene.callback(self.kill_host)
        if case.route:
            self.begin_stream(case.route)
        else:
            self.await_file("streaming")
        if self.gate:
            if workers := re.search(r"uvicorn .*--workers (\d+)", case.command):
                # A worker that starts in the outage fails its `require`, and uvicorn then stops the others.
                self.await_log("Application startup complete", int(workers[1]))
            self.gate.closed = True
            self.queue_cost()

    def start_host(self, programs: Path) -> subprocess.Popen[bytes]:
        scene = self.scene
        for model in PROGRAMS.glob("stop_model.*"):
            scene.copy(model)
        for name, text in self.case.files.items():
            (scene.directory / name).write_text(self.replace_ports(text))
        environment = os.environ | {"PATH": f"{programs}:{os.environ['PATH']}", "GUNICORN_CMD_ARGS": "--no-control-socket"}
        if not self.case.route:
            environment["CELERY_BROKER_URL"] = f"redis://127.0.0.1:{scene.redis()}"
        # A shell's background job, which this check may be, ignores SIGINT and SIGQUIT.
        command = ["env", "--default-signal", *self.replace_ports(self.case.command).split()]
        return subprocess.Popen(command, cwd=scene.directory, env=environment, stdin=subprocess.DEVNULL, stdout=scene.log, stderr=scene.log,
                                start_new_session=True)

    def replace_ports(self, text: str) -> str:
        stint_port = self.gate.port if self.gate else self.stint_port
        return re.sub(r"\b(6390|8000)\b", lambda port: str(stint_port if port[0] == "6390" else self.port), text)

    def begin_stream(self, route: str) -> None:
        caller = self.scene.enter_context(contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=DEADLINE)))
        for _ in attempts(f"{self.case.command} to listen"):
            self.require_host()
            with contextlib.suppress(ConnectionRefusedError):
                caller.connect()
                break
        caller.request("POST", f"{route}?prompt={PROMPT}", json.dumps({"prompt": PROMPT}), {"Content-Type": "application/json"})
        self.caller = caller
        self.response = self.scene.enter_context(caller.getresponse())
        sent = COST - len(PROMPT)
        if self.response.read(sent) != b"x" * sent:
            raise Failure(self.describe_fault(f"the response with status {self.response.status} is not the stream"))

    def queue_cost(self) -> None:
        (self.scene.directory / "resume").touch()
        if self.case.route:
            self.response.read()
            self.caller.close()
        else:
            self.await_file("followed")
        self.await_log(QUEUED)

    def await_log(self, text: str, count: int = 1) -> None:
        for _ in attempts(f"{self.case.command} to log {text!r}"):
            self.require_host()
            if (self.scene.directory / "log").read_text().count(text) >= count:
                return

    def await_file(self, name: str) -> None:
        for _ in attempts(f"{self.case.command} to write {name}"):
            self.require_host()
            if (self.scene.directory / name).exists():
                return

    def require_host(self) -> None:
        if self.host.poll() is not None:
            raise Failure(self.describe_fault(f"the host ends with exit code {self.host.returncode}"))

    def stop_host(self) -> None:
        if self.outage:
            self.server.close()
        if self.case.signal:
            self.host.send_signal(self.case.signal)
        if self.case.resumes:
            (self.scene.directory / "resume").touch()
        if self.gate:
            self.await_exit(RECOVERY)
            self.gate.closed = self.outage
            self.await_exit(read_grace("Docker") - RECOVERY)
        elif self.case.signal:
            self.await_exit(read_grace("Docker" if self.outage else self.case.platform))
        else:
            self.await_file("followed")
        self.kill_host()

    def await_exit(self, seconds: float) -> None:
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.host.wait(seconds)

    def kill_host(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.host.pid, SIGKILL)
        self.host.wait()

    def find_fault(self) -> str | None:
        file = self.scene.directory / "corrections"
        records = [json.loads(line) for line in file.read_text().splitlines()] if file.exists() else []
        want = [["tokens:acme", COST, ESTIMATE]] if self.outage else []
        if records != want:
            return self.describe_fault(f"the callback has got {records}, want {want}")
        if self.outage:
            return None
        export = run(self.scene.directory, STINT, "usage", "tokens", "--csv", "--addr", f"127.0.0.1:{self.stint_port}")
        billed = sum(int(row["used"]) for row in csv.DictReader(export.splitlines()))
        return None if billed == COST else self.describe_fault(f"the bill is {billed}, want {COST}")

    def describe_fault(self, fault: str) -> str:
        signal = self.case.signal.name if self.case.signal else "no signal"
        log = (self.scene.directory / "log").read_text()[-1500:]
        state = "a queued cost" if self.case.queued else "in mid-stream"
        return f"{self.case.command}, {signal}, {state}, stint {'down' if self.outage else 'healthy'}: {fault}\n{log}"


def run_cases(scene: Scene, programs: Path, cases: list[Case]) -> str:
    queued = [case._replace(queued=True) for case in cases if case.signal]
    return f"{stop_hosts(scene, programs, cases)} stops in mid-stream, {stop_hosts(scene, programs, queued)} with a queued cost"


def stop_hosts(scene: Scene, programs: Path, cases: list[Case]) -> int:
    """All hosts are up before the first one stops, so that no start takes processor time from a grace period."""
    deploys = [Deploy(scene, programs, case, outage) for case in cases for outage in (False, True)]
    with ThreadPoolExecutor(len(deploys)) as pool:
        list(pool.map(Deploy.stop_host, deploys))
    if faults := [fault for deploy in deploys if (fault := deploy.find_fault())]:
        raise Failure("\n".join(faults))
    return len(deploys)


def search_reference(pattern: str) -> str:
    found = re.search(pattern, REFERENCE.read_text().partition("### Stopping a process")[2])
    if not found:
        raise Failure(f"{REFERENCE.name} has nothing like {pattern} under 'Stopping a process'")
    return found[1]


def read_code(start: str) -> str:
    return search_reference(f"`({re.escape(start)}[^`]*)`")


def read_grace(platform: str) -> float:
    return float(search_reference(rf"([\d.]+)(?: seconds)? in {platform}"))


def read_python_limiter(workspace: Workspace, limiter_class: str) -> str:
    return code(workspace.python_sources, PYTHON, "Settling through an outage")[0].replace(".Limiter(", f".{limiter_class}(")


def read_django_app(workspace: Workspace) -> str:
    section = code(workspace.python_sources, PYTHON, "Django")[1].partition("Reservations under uvicorn")[2]
    wrapper = section.partition("```python")[2].partition("```")[0]
    return PYTHON_IMPORTS + read_python_limiter(workspace, "AsyncLimiter") + DJANGO_APP + wrapper


def read_python_app(workspace: Workspace, framework: str, limiter_class: str) -> str:
    """The README's application, with the limiter that has a callback."""
    limiter = read_python_limiter(workspace, limiter_class)
    return PYTHON_IMPORTS + re.sub(r"(?m)^limiter = .*", limiter, code(workspace.python_sources, PYTHON, framework)[0])


def check_uvicorn(workspace: Workspace, scene: Scene) -> str:
    app = FASTAPI_IMPORTS + read_python_app(workspace, "FastAPI", "AsyncLimiter") + code(workspace.python_sources, PYTHON, "Streams")[0]
    command = read_code("uvicorn main:app")
    if f"`{command}`" not in (workspace.python_sources / "README.md").read_text():
        raise Failure(f"the README does not start its application with {command}")
    return run_cases(scene, workspace.bin, [
        Case(command, {"main.py": app}, SIGTERM),
        Case(command, {"main.py": app}, SIGINT),
        Case(f"{command} --workers 2", {"main.py": app}, SIGTERM),
        Case(command.replace("main:", "no_middleware:"), {"no_middleware.py": re.sub(r"app\.add_middleware.*", "", app)}, SIGTERM),
        Case(command.replace("main:app", "asgi:application"), {"asgi.py": read_django_app(workspace)}, SIGTERM),
    ])


def check_wsgi(workspace: Workspace, scene: Scene) -> str:
    app = read_python_app(workspace, "Flask", "Limiter") + FLASK_ROUTE
    files = {"main.py": app, "gunicorn.conf.py": code(workspace.python_sources, PYTHON, "Stopping gunicorn")[0]}
    threaded = code(workspace.python_sources, PYTHON, "Flask")[1].split("`")[1]
    hosts = [
        (threaded, files),
        (re.sub(r"--threads \d+", "--preload --timeout 0", threaded), files),  # a sync worker, whose stream waits for the other hosts to start
        ("flask run --port 8000", {"app.py": app + read_code("signal.signal(")}),
    ]
    return run_cases(scene, workspace.bin, [Case(*host, signal) for host in hosts for signal in (SIGTERM, SIGINT)])


def check_celery(workspace: Workspace, scene: Scene) -> str:
    workspace.venv(scene.directory / "venv", str(workspace.wheel), *CELERY)
    app = PYTHON_IMPORTS + read_python_limiter(workspace, "Limiter") + CELERY_APP
    plain = Case("celery -A main worker", {"main.py": app}, SIGTERM, route=None)
    return run_cases(scene, scene.directory / "venv/bin", [
        plain._replace(command=read_code("REMAP_SIGTERM"), files={"main.py": app + read_code("app.conf.")}),
        plain._replace(resumes=True),  # a warm shutdown
        plain._replace(signal=SIGINT, resumes=True),
        plain._replace(signal=SIGQUIT),  # a cold one
        plain._replace(command=f"{plain.command} --max-tasks-per-child 1", signal=None, resumes=True),
    ])


def check_node(workspace: Workspace, scene: Scene) -> str:
    sources = workspace.node_sources
    limiter = code(sources, JAVASCRIPT, "Settling through an outage")[0]
    streams, rest = code(sources, JAVASCRIPT, "Streams")
    setups = {"Express": "app.use(express.json(), authenticate);", "Fastify": 'app.addHook("onRequest", authenticate);\nconst server = app.server;'}
    cases = []
    for framework, setup in setups.items():
        route = rest.partition(f"With {framework}:\n\n```js")[2].partition("```")[0]
        app = re.sub(r"(?m)^const limiter = .*", limiter, code(sources, JAVASCRIPT, framework)[0])
        app = re.sub(r"(?m)^app\.get.*", streams + setup + route, app)
        case = Case(f"node {framework}.mjs", {f"{framework}.mjs": NODE_IMPORTS + app + code(sources, JAVASCRIPT, "Stopping")[0]}, SIGTERM, "/chat")
        cases += [case, case._replace(signal=SIGINT, platform="pm2")]
    return run_cases(scene, workspace.bin, cases)
