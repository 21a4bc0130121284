"""Runs the cases of client/testdata/middleware.toml, which says what their fields mean, against one app and a real server."""

import contextlib
import re
import socket
import time
import tomllib
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from http.client import HTTPException
from pathlib import Path
from typing import Any

from lib.ports import free_port
from lib.script import ROOT, STINT, Failure
from lib.servers import Stint

from .install import Workspace
from .scene import Scene
from .web_app import PROBLEM_TYPE, ROUTES, TARGETS, App
from .web_wire import (
    PATIENCE,
    Caller,
    Relay,
    Response,
    StintConnection,
    select_readable,
)

TABLE = ROOT / "client/testdata/middleware.toml"
ORIGIN = {"Origin": "https://page.example"}
# The methods that the table adds to HTTP's: the real method and its header fields.
METHODS = {
    "FETCH": ("GET", ORIGIN),
    "PREFLIGHT": ("OPTIONS", {**ORIGIN, "Access-Control-Request-Method": "GET", "Access-Control-Request-Headers": "x-api-key"}),
    "WEBSOCKET": ("GET", {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": "A" * 22 + "=="}),
}


@dataclass
class Step:
    """Its fields take effect in this order."""

    stint: str = ""
    server: str = ""
    lose: str = ""
    idle: float = 0
    until_probe: str = ""
    send: str = ""
    start: str = ""
    source: str = "127.0.0.1"
    key: str | None = None
    forwarded: str = ""
    headers: dict[str, str] = field(default_factory=dict)
    handler: str = "200 hello"
    together: bool = False
    hang_up: bool = False
    backend: list[int | str] = field(default_factory=list)
    want: str = ""
    has: dict[str, str | bool] = field(default_factory=dict)
    body: str | None = None
    broken: bool = False
    charged: dict[str, int] | None = None
    ran: int | None = None
    checks: int | None = None


@dataclass
class Case:
    name: str
    steps: list[dict[str, Any]]
    app: dict[str, Any] = field(default_factory=dict)
    server: str = "up"
    warns: list[str] = field(default_factory=list)
    logs: list[str] = field(default_factory=list)
    cure: dict[str, str] = field(default_factory=dict)
    errors: bool = False
    unless: list[str] = field(default_factory=list)


def expand(want: str) -> list[str]:
    """Turns "2xx*2 200|429" into a pattern for each status."""
    words = [word.partition("*") for word in want.replace("x", r"\d").split()]
    return [pattern for pattern, _, count in words for _ in range(int(count or 1))]


def wait_for(read: Callable[[], object], want: object, what: str) -> None:
    end = time.monotonic() + PATIENCE
    while (got := read()) != want:
        if time.monotonic() > end:
            raise Failure(f"{what} {got}, want {want}")
        time.sleep(0.005)


class Play(contextlib.ExitStack):
    """One case, in which the runner is the caller, the backend of the handlers, and the network to stint."""

    def __init__(self, case: Case, app: App, server: StintConnection, relay: Relay) -> None:
        super().__init__()
        self.case, self.app, self.server, self.ran = case, app, server, 0
        # Each connection counts as a handler. On 127.0.0.1, the port may be one that another test's client still redials.
        self.backend = self.enter_context(socket.create_server(("127.0.0.9", 0)))
        self.relay = relay
        self.edited_at = 0.0  # when the latest command of a step had reached the server
        self.started: tuple[Caller, socket.socket] | None = None  # with its handler's connection to the backend
        self.tokens = 0  # that the backend has sent to it

    def call(self, line: str, step: Step) -> Caller:
        method, path = line.split()
        method, fields = METHODS.get(method, (method, {}))
        optional = {"X-Api-Key": step.key, "X-Forwarded-For": step.forwarded or None}
        headers = {"Host": "localhost", "Connection": "close", **fields, **optional, **step.headers}
        head = "".join(f"{name}: {value}\r\n" for name, value in headers.items() if value is not None)
        if self.case.app.get("unix"):
            connection = self.enter_context(socket.socket(socket.AF_UNIX))
            connection.settimeout(PATIENCE)
            connection.connect(str(self.app.directory / "app.sock"))
        else:
            connection = self.enter_context(socket.create_connection(("127.0.0.1", self.app.port), PATIENCE, (step.source, 0)))
        return Caller(connection, f"{method} {self.app.target.mount}{path} HTTP/1.1\r\n{head}\r\n".encode())

    def hold_handlers(self, callers: list[Caller]) -> list[socket.socket]:
        """Waits until each request has ended or is in its handler, and returns the connections of those handlers."""
        held: list[socket.socket] = []
        while len(waiting := [caller for caller in callers if not caller.ended]) > len(held):
            ready = select_readable([self.backend, *(caller.socket for caller in waiting)], PATIENCE)
            if not ready:
                raise Failure(f"{len(waiting) - len(held)} requests get no response and reach no handler")
            if self.backend in ready:
                held.append(self.enter_context(self.backend.accept()[0]))
                self.ran += 1
            for caller in waiting:
                if caller.socket in ready:
                    caller.receive()
        return held

    def exchange(self, step: Step, count: int) -> list[Response]:
        callers = [self.call(step.send, step) for _ in range(count)]
        for handler in self.hold_handlers(callers):
            handler.sendall(step.handler.encode() + b"\n")
            handler.close()
        if self.hold_handlers(callers):  # reads all responses side by side
            raise Failure("a handler runs twice for one request")
        return [caller.response() for caller in callers]

    def play_backend(self, word: int | str, caller: Caller, handler: socket.socket) -> None:
        if isinstance(word, int):
            handler.sendall(b"#" * word + b"\n")
            self.tokens += word
            while caller.received.count(b"#") < self.tokens:
                caller.receive()
                if caller.ended:
                    raise Failure(f"the response ends before the chunk of {word} tokens: {caller.received!r}")
        elif word == "end":
            handler.close()
        elif word == "until closed":
            wait_for(lambda: send_empty_chunk(handler), "closed", "the model is")
        else:
            handler.sendall(word.encode() + b"\n")

    def set_network(self, state: str) -> None:
        if state == "up":
            self.relay.listen()
        elif state == "down":
            self.relay.cut()
        else:
            raise Failure(f'server is "{state}": want "up" or "down"')

    def stay_idle(self, seconds: float, until_probe: str) -> None:
        """A missing probe is no failure here, so that the case fails at what a caller would see."""
        end = time.monotonic() + seconds
        while time.monotonic() < end and self.relay.probed_at.get(until_probe, 0) <= self.edited_at:
            time.sleep(0.005)

    def run_step(self, step: Step) -> None:
        if step.stint:
            self.server.call(*step.stint.split())
            self.edited_at = time.monotonic()
        if step.server:
            self.set_network(step.server)
        if step.lose:
            self.relay.lose = step.lose.encode()
        self.stay_idle(step.idle, step.until_probe)
        responses: list[Response] = []
        if step.send and step.together:
            responses = sorted(self.exchange(step, len(expand(step.want))), key=lambda response: response.status)
        elif step.send:
            responses = [self.exchange(step, 1)[0] for _ in expand(step.want)]
        if step.start:
            caller = self.call(step.start, step)
            held = self.hold_handlers([caller])
            if not held:
                raise Failure(f"the request reaches no handler: {caller.received!r}")
            self.started, self.tokens = (caller, held[0]), 0
        if self.started:
            if step.hang_up:
                self.started[0].hang_up()
            for word in step.backend:
                self.play_backend(word, *self.started)
            if step.want and not step.send:
                responses = [self.started[0].response()]
        check_responses(step, responses, self.app.target.problem_type)
        if step.charged is not None:
            wait_for(self.server.charges, step.charged, "the server has charged")
        if step.ran not in (None, self.ran):
            raise Failure(f"the handler has run {self.ran} times, want {step.ran}")
        if step.checks not in (None, len(self.relay.checks)):
            raise Failure(f"the app has sent {len(self.relay.checks)} checks, want {step.checks}: {self.relay.checks}")


def send_empty_chunk(handler: socket.socket) -> str:
    try:
        handler.sendall(b"\n")
    except ConnectionError:
        return "closed"
    return "open"


def check_responses(step: Step, responses: list[Response], problem_type: str) -> None:
    statuses = [str(response.status) for response in responses]
    if len(statuses) != len(expand(step.want)) or not all(map(re.fullmatch, expand(step.want), statuses)):
        raise Failure(f"the statuses are {' '.join(statuses)}, want {step.want}")
    for response in responses:
        for name, want in step.has.items():
            value = ", ".join(response.headers.get_all(name, [])).replace(problem_type, PROBLEM_TYPE)
            if isinstance(want, bool):
                matches = bool(value) == want
            elif name == "Access-Control-Expose-Headers":
                matches = set(want.lower().split(", ")) == {item.strip() for item in value.lower().split(",")}
            else:
                matches = bool(re.fullmatch(want, value))
            if not matches:
                raise Failure(f"{name} is {value!r}, want {want!r}")
        if step.body is not None and step.body not in response.body:
            raise Failure(f"the body is {response.body!r}, want {step.body!r} in it")
        if response.broken != step.broken and response.status:
            raise Failure(f"the response is {'broken' if response.broken else 'complete'}: {response.body!r}")


def check_log(case: Case, app: App, log: str, phrases: list[str]) -> None:
    lines = log.splitlines()
    for phrase in {*phrases, *case.warns}:
        found = [line for line in lines if phrase in line]
        if len(found) != case.warns.count(phrase):
            raise Failure(f"{len(found)} lines of the log have {phrase!r}, want {case.warns.count(phrase)}")
        for line in found:
            if not line.startswith(app.target.warning) or case.cure.get(app.name, "") not in line:
                raise Failure(f"want a warning that begins with {app.target.warning!r} and names {case.cure.get(app.name, 'the cure')}")
            lines.remove(line)
    for phrase in case.logs:
        if not any(phrase in line for line in lines):
            raise Failure(f"no line of the log has {phrase!r}")
    if "sk_live" in log:
        raise Failure("the log has an API key")
    if lines and not case.errors:
        raise Failure("the log has other lines than the case's warnings")


def reset(server: StintConnection, table: dict[str, Any]) -> None:
    for command in "DEBUG RESET", *table["setup"]:
        server.call(*command.split())


def run_case(case: Case, table: dict[str, Any], app: App, stint: Path, server: StintConnection, relay_port: int) -> str:
    """Returns what is wrong, if anything."""
    reset(server, table)
    where, log = "the start", ""
    try:
        with Scene(app.directory) as scene:
            has_sidecar = case.server == "sidecar"
            relay = Relay(relay_port, start_sidecar(scene, stint, server) if has_sidecar else server.port)
            scene.callback(relay.cut)
            play = scene.enter_context(Play(case, app, server, relay))
            play.set_network("up" if has_sidecar else case.server)
            app.begin(relay_port, play.backend.getsockname(), case.app)
            play.callback(app.end)  # after the connections of the steps are closed, and before the relay is
            for number, step in enumerate(case.steps, 1):
                where = f"step {number}, {step}"
                play.run_step(Step(**step))
            where = "the end"
        # A charge that comes late has arrived by now.
        wait_for(server.charges, case.steps[-1]["charged"], "the server has charged")
        log = app.log.read()
        check_log(case, app, log, table["warnings"])
    except (Failure, OSError, HTTPException) as error:
        return f"{case.name}: at {where}: {error}\n" + "".join(f"    {line}\n" for line in (log + app.log.read()).splitlines()[-12:])
    return ""


def start_server(scene: Scene, stint: Path) -> StintConnection:
    """Its clock stands still, so no quota renews and no lease expires."""
    server = Stint(scene, scene.directory, "--durability", "none", "--event-loops", "2", "--log-level", "error",
                   "--enable-debug-command", "--debug-clock", "1893501000000000000", binary=stint)
    return scene.enter_context(StintConnection(server.start().port))


def start_sidecar(scene: Scene, stint: Path, upstream: StintConnection) -> int:
    return Stint(scene, scene.directory, "--upstream", f"127.0.0.1:{upstream.port}", "--log-level", "error", binary=stint).start().port


def run_table(target: str, python: Path, stint: Path, scene: Scene, words: Sequence[str], report: Callable[[str], object]) -> str:
    """Runs the cases whose names have one of the words, or all, and reports each as it ends."""
    table = tomllib.loads(TABLE.read_text())
    for name, exception in table["unless"].items():
        if not exception["why"] or set(exception["targets"]) - {*TARGETS, ROUTES}:
            raise Failure(f"unless.{name} needs a reason, and targets among {', '.join(TARGETS)} and {ROUTES}")
    cases = [Case(**case) for case in table["case"] if not words or any(word in case["name"] for word in words)]
    if topics := TARGETS[target].topics:
        cases = [case for case in cases if any(topic in case.name for topic in topics)]
    if not cases:
        raise Failure(f"no case of {TABLE.name} has {' or '.join(words)} in its name")
    app, server, relay_port = App(target, python, scene), start_server(scene, stint), free_port()
    faults = []
    for case in cases:
        if reasons := [table["unless"][name]["why"] for name in case.unless if app.is_among(table["unless"][name]["targets"])]:
            report(f"n/a  {case.name}: {reasons[0]}\n")
            continue
        started = time.monotonic()
        faults.append(run_case(case, table, app, stint, server, relay_port))
        report(f"FAIL {faults[-1]}" if faults[-1] else f"ok   {case.name} ({time.monotonic() - started:.2f}s)\n")
        if app.program.process.poll() is not None:
            break
    if any(faults):
        raise Failure(f"{len(faults) - faults.count('')} of {len(faults)} cases fail")
    return f"{len(faults)} cases, and {len(cases) - len(faults)} that do not apply"


def check(target: str, workspace: Workspace, scene: Scene) -> str:
    lines: list[str] = []
    try:
        return run_table(target, workspace.bin / "python", STINT, scene, (), lines.append)
    except Failure as error:
        raise Failure(f"{error}\n{''.join(line for line in lines if line.startswith('FAIL'))}") from None
