"""The applications of the promise- checks: the programs of docs/guides/api-limits.md, and the READMEs' examples of middleware.

Only this differs from the pages:
- stint's addresses, and the application's port, which comes from $PORT.
- Each program logs a line before require, so that a check can time that call apart from the imports, which a busy machine slows down.
- The guide's programs have more accounts, and their export runs until the caller sends the request's body.
- uvicorn and gunicorn run two workers, replace each after MAX_REQUESTS, and load the example through worker_probe.py.
"""

import contextlib
import json
import os
import re
import time
from collections.abc import Callable, Sequence
from http.client import HTTPConnection, HTTPException
from typing import NamedTuple

from lib.ports import free_port, is_listening
from lib.script import DEADLINE, attempts, wait_until
from lib.servers import Server

from .api_guide import (
    LANGUAGES,
    PAGE,
    add_accounts,
    build_program,
    replace_export,
    replace_once,
)
from .burst import create_django_project
from .install import Workspace
from .pages import read_blocks
from .readme import JAVASCRIPT, PYTHON, code
from .scene import PROGRAMS, Scene, expect

GUIDE = tuple(LANGUAGES)
ALL = *GUIDE, "FastAPI", "Flask", "Django", "Express", "Fastify"
WORKERS = 2
MAX_REQUESTS = 500  # more than the load of a check, so that only retire_worker reaches it

REQUIRING = "calling require"
STARTED_ANYWAY = "starting without stint"  # what the clients log if require meets an outage

UVICORN = (f"venv/bin/uvicorn --port $PORT --timeout-graceful-shutdown 5 --workers {WORKERS} --limit-max-requests {MAX_REQUESTS} "
           "--no-access-log --factory worker_probe:wrap_asgi")
GUNICORN = f"venv/bin/gunicorn --threads 8 --bind 127.0.0.1:$PORT --workers {WORKERS} --max-requests {MAX_REQUESTS} --no-control-socket"
LOG_STATEMENTS = {"python": f'print("{REQUIRING}", flush=True)', "js": f'console.log("{REQUIRING}")', "go": f'log.Print("{REQUIRING}")'}
EXPORTS = {
    "Python": "request.get_data()",
    "Node": 'await new Promise((resolve) => req.on("end", resolve).resume());',
    "Go": "r.Body.Read(make([]byte, 1)); _ = time.Second",  # the import of time must stay in use
}


class Target(NamedTuple):
    addresses: Sequence[str]
    password: str = ""


def announce_require(fence: str, source: str) -> str:
    (statement,) = re.findall(r"\S.*\.[rR]equire\(", source)
    return source.replace(statement, f"{LOG_STATEMENTS[fence]}; {statement}")


class Program:
    """The files of one application, in a scene of their own. Each user's name is also an API key and an organisation."""

    def __init__(self, name: str, workspace: Workspace, parent: Scene, target: Target, users: Sequence[str] = ()) -> None:
        self.name = name
        self.target = target
        self.scene = parent.enter_context(Scene(parent.directory))
        (self.scene.directory / "venv").symlink_to(workspace.bin.parent)
        self.scene.copy(PROGRAMS / "worker_probe.py")
        self.command = self.write_guide_program(users) if name in GUIDE else self.write_example(workspace)
        self.has_workers = "--workers" in self.command

    def localize(self, source: str) -> str:
        addresses, password = self.target
        if self.name == "Go":
            source = replace_once(r'\{"localhost:6390"\}', f'{{{", ".join(map(json.dumps, addresses))}}}, Password: "{password}"', source)
            source = replace_once(r'"net/http"', '"net/http"; "os"', source)
            return replace_once(r':8000"', ':"+os.Getenv("PORT")', source)
        scheme = f"redis://:{password}@" if password else "redis://"
        source = re.sub(r"\b8000\b", "Number(process.env.PORT)", source)
        return replace_once("redis://localhost:6390", ",".join(scheme + address for address in addresses), source)

    def write_guide_program(self, users: Sequence[str]) -> str:
        language = LANGUAGES[self.name]
        blocks = read_blocks(PAGE)
        program = next(block for block in blocks if block.language == language.fence)
        source = add_accounts(language, announce_require(language.fence, self.localize(program.code)), {user: user for user in users})
        (self.scene.directory / str(program.file)).write_text(replace_export(source, EXPORTS[self.name]))
        commands = blocks[blocks.index(program) + 1]
        return build_program(self.scene, commands.code).replace("8000", "$PORT")

    def write_example(self, workspace: Workspace) -> str:
        directory = self.scene.directory
        if self.name in ("Express", "Fastify"):
            source = self.localize(code(workspace.node_sources, JAVASCRIPT, self.name)[0])
            (directory / "main.mjs").write_text(announce_require("js", source))
            return "node main.mjs"
        source = self.localize(code(workspace.python_sources, PYTHON, self.name)[0])
        if self.name != "Django":
            (directory / "main.py").write_text(announce_require("python", source))
            return UVICORN if self.name == "FastAPI" else f"""{GUNICORN} 'worker_probe:wrap_wsgi("main", "app")'"""
        create_django_project(workspace, self.scene, source)
        (require,) = (block.code for block in read_blocks("client/python/README.md") if 'STINT["limiter"].require' in block.code)
        with open(directory / "mysite/wsgi.py", "a") as wsgi:
            wsgi.write(announce_require("python", require))
        return f"""{GUNICORN} 'worker_probe:wrap_wsgi("mysite.wsgi", "application")'"""


def is_running(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


class App:
    """A running program: single processes on a port each, or a master with its workers."""

    def __init__(self, program: Program) -> None:
        self.program = program
        self.port = free_port()  # of the first process
        self.log = program.scene.directory / f"log-{self.port}"
        self.processes: dict[int, Server] = {}  # by port
        self.retired: list[int] = []  # process IDs
        self.spawn_process(self.port)

    def spawn_process(self, port: int) -> None:
        scene = self.program.scene
        environment = os.environ | {"PORT": str(port), "PYTHONDONTWRITEBYTECODE": ""}  # compiling the frameworks takes most of a start
        server = Server(scene, scene.directory, ["sh", "-c", f"exec {self.program.command}"], log=self.log, env=environment)
        scene.callback(server.stop)
        self.processes[port] = server.spawn()

    def list_workers(self) -> list[int]:
        """Returns all workers that have ever started."""
        file = self.program.scene.directory / f"workers-{self.port}"
        return [int(pid) for pid in file.read_text().split()] if file.exists() else []

    def is_ready(self) -> bool:
        if self.program.has_workers:
            return len(self.list_workers()) >= WORKERS + len(self.retired)
        return all(map(is_listening, self.processes))

    def await_condition(self, goal: str, condition: Callable[[], bool]) -> None:
        for _ in attempts(goal):
            self.expect_processes()
            if condition():
                return

    def await_start(self) -> None:
        self.await_condition("the application to start", self.is_ready)

    def time_require(self) -> float:
        """Returns the seconds until require gives up in the process that is starting."""
        earlier = WORKERS if self.program.has_workers else 1
        self.await_condition("a new process to call require", lambda: self.log.read_text().count(REQUIRING) > earlier)
        began = time.monotonic()
        self.await_condition("require to warn", lambda: STARTED_ANYWAY in self.log.read_text())
        return time.monotonic() - began

    def retire_worker(self) -> None:
        """Takes one worker to its limit of requests. A connection stays with its worker, which closes the connection at that limit."""
        with contextlib.closing(HTTPConnection("127.0.0.1", self.port, timeout=DEADLINE)) as connection:
            connection.connect()
            connection.auto_open = 0
            pid = 0
            with contextlib.suppress(ConnectionError, HTTPException):
                for _ in range(100 * MAX_REQUESTS):  # uvicorn looks at its count only ten times a second
                    connection.request("GET", "/worker")
                    with connection.getresponse() as response:
                        pid = int(response.headers["X-Worker"])
        self.retired.append(pid)
        wait_until("a worker to retire", lambda: not is_running(pid))

    def expect_processes(self) -> None:
        """Fails if a process has exited unasked."""
        expect("the exit codes of the application", [code for server in self.processes.values() if (code := server.process.poll()) is not None], [])
        expect("the workers that have exited", [pid for pid in self.list_workers() if not is_running(pid)], self.retired)
