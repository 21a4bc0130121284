"""Ends the manual's streaming applications without their help, and compares the export after the TTL with what the caller has received.

The programs are the LLM guide's and the READMEs', as they are printed. Only the ports differ, and a failing provider is one more line
between open and meter. The server's clock stands still until the check moves it past the TTL.
"""

import contextlib
import csv
import http.client
import json
import os
import re
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from signal import SIGKILL, SIGTERM, Signals
from typing import NamedTuple
from urllib.parse import urlencode

from lib.ports import free_port
from lib.script import DEADLINE, STINT, Failure, run
from lib.servers import Server

from .api_guide import replace_once
from .install import Workspace
from .pages import read_blocks
from .readme import JAVASCRIPT, PYTHON, code
from .scene import PROGRAMS, Scene, expect

GUIDE = "docs/guides/llm-budgets.md"
NOW = 1893501000 * 10**9
TTL = 600 * 10**9  # of all the programs' reservations

# In seconds:
TOLERANCE = 2.0  # the bill may lack the tokens of this long
STREAMING = 4.5  # from the first chunk to the signal

FASTAPI_IMPORTS = "from fastapi import Response, WebSocket\nfrom fastapi.responses import StreamingResponse\nfrom stop_model import *\n"
NODE_IMPORTS = 'import { MODEL, authenticate, countTokens, openai } from "./stop_model.mjs";\n'
NODE_SETUPS = {"Express": "app.use(express.json(), authenticate);", "Fastify": 'app.addHook("onRequest", authenticate);'}
README_POLICIES = """policies:
  api: {token-bucket: {capacity: 20, rate: 100/m}}
  tokens: {calendar-window: {limit: 1000000, period: month}, history: 12}
"""


class Call(NamedTuple):
    """A request for a stream, and how its program bills it."""

    path: str
    body: str
    headers: dict[str, str]
    policies: str
    billed_policy: str
    estimate: int
    base: int
    chunk_tokens: int
    count_chunks: Callable[[bytes], int]


GUIDE_WORDS = 40  # the guide's model repeats the prompt, at five words a second


def make_guide_call(policies: str) -> Call:
    return Call(path="/complete", body=urlencode({"prompt": "word " * GUIDE_WORDS, "max_tokens": 5000}),
                headers={"Authorization": "Bearer key-1", "Content-Type": "application/x-www-form-urlencoded"},
                policies=policies, billed_policy="budget", estimate=100 * GUIDE_WORDS + 5000, base=100 * GUIDE_WORDS,
                chunk_tokens=100, count_chunks=lambda data: data.count(b"\n"))


def make_readme_call(path: str) -> Call:
    prompt = "x" * 300  # more tokens than the tolerance, so that a bill without them fails
    return Call(path=f"{path}?prompt={prompt}", body=json.dumps({"prompt": prompt}), headers={"Content-Type": "application/json"},
                policies=README_POLICIES, billed_policy="tokens", estimate=5000, base=len(prompt), chunk_tokens=1, count_chunks=len)


class Case(NamedTuple):
    command: str
    file: str
    program: str
    call: Call
    signal: Signals = SIGKILL
    provider_fails: bool = False

    def __str__(self) -> str:
        return f"{self.command}, {self.signal.name} {'after a failure of the provider' if self.provider_fails else 'in mid-stream'}"


class Host:
    """An application with a stint of its own."""

    def __init__(self, parent: Scene, workspace: Workspace, case: Case) -> None:
        self.case = case
        self.scene = scene = parent.enter_context(Scene(parent.directory))
        self.stint_port = scene.stint("--enable-debug-command", "--debug-clock", str(NOW))
        self.port = free_port()
        (scene.directory / "policies.yaml").write_text(case.call.policies)
        self.run_stint("apply", "policies.yaml")
        for model in PROGRAMS.glob("stop_model.*"):
            scene.copy(model)
        (scene.directory / case.file).write_text(self.replace_ports(case.program))
        environment = os.environ | {"PATH": f"{workspace.bin}:{os.environ['PATH']}", "GUNICORN_CMD_ARGS": "--no-control-socket"}
        command = self.replace_ports(case.command).split()
        self.server = Server(scene, scene.directory, command, self.port, env=environment, start_new_session=True).start()

    def replace_ports(self, text: str) -> str:
        return re.sub(r"\b(6390|8000)\b", lambda port: str(self.stint_port if port[0] == "6390" else self.port), text)

    def run_stint(self, *args: str) -> str:
        return run(self.scene.directory, STINT, *args, "--addr", f"127.0.0.1:{self.stint_port}")

    def read_export(self) -> tuple[int, int]:
        """Returns the columns used and settled."""
        rows = list(csv.DictReader(self.run_stint("usage", self.case.call.billed_policy, "--csv").splitlines()))
        return sum(int(row["used"]) for row in rows), sum(int(row["settled"]) for row in rows)

    def stream_and_stop(self, response: http.client.HTTPResponse) -> range:
        """Returns the bills that are right."""
        call = self.case.call
        expect("the status", response.status, 200)
        chunks = early_chunks = call.count_chunks(response.read1())
        stop_at = time.monotonic() + STREAMING
        while time.monotonic() < stop_at:
            data = response.read1()
            if not data:
                raise Failure("the stream ends before the signal")
            chunks += call.count_chunks(data)
            if time.monotonic() < stop_at - TOLERANCE:
                early_chunks = chunks
        self.server.end(self.case.signal, DEADLINE)
        with contextlib.suppress(ConnectionError, http.client.IncompleteRead):
            while data := response.read1():
                chunks += call.count_chunks(data)
        # A meter counts a chunk just before it is written.
        return range(call.base + early_chunks * call.chunk_tokens, call.base + (chunks + 1) * call.chunk_tokens + 1)

    def fail_and_stop(self, response: http.client.HTTPResponse) -> range:
        expect("the status", response.status, 500)
        time.sleep(TOLERANCE)
        self.server.end(self.case.signal, DEADLINE)
        return range(1)

    def check_bill(self) -> str:
        call = self.case.call
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=DEADLINE)) as caller:
            caller.request("POST", call.path, call.body, call.headers)
            try:
                right = (self.fail_and_stop if self.case.provider_fails else self.stream_and_stop)(caller.getresponse())
                expect("the exit code", self.server.process.returncode, -self.case.signal)
                expect("used and settled before the TTL", self.read_export(), (call.estimate, 0))
                self.scene.call(self.stint_port, "DEBUG", "CLOCK", str(NOW + TTL + 10**9))
                used, settled = self.read_export()
                if used not in right or settled:
                    raise Failure(f"the export has {used} used and {settled} settled, want {right[0]} to {right[-1]}, and 0")
            except Failure as error:
                raise Failure(f"{self.case}: {error}\n{self.server.read_log()[-1500:]}") from None
        return f"{used} of {max(right[-1] - call.chunk_tokens, 0)}"


def run_cases(workspace: Workspace, scene: Scene, cases: list[Case]) -> str:
    """All hosts listen before the first stream begins, so that no start takes processor time from a report."""
    hosts = [Host(scene, workspace, case) for case in cases]
    with ThreadPoolExecutor(len(hosts)) as pool:
        return "billed " + ", ".join(pool.map(Host.check_bill, hosts))


def add_provider_failure(case: Case, statement: str) -> Case:
    (line,) = re.findall(r"(?m)^.*\.meter\(answer.*$", case.program)
    indent = line[: len(line) - len(line.lstrip())]
    return case._replace(program=case.program.replace(line, f"{indent}{statement}\n{line}"), provider_fails=True)


def check_python(workspace: Workspace, scene: Scene) -> str:
    blocks = read_blocks(GUIDE)
    files = {block.file: block.code for block in blocks}
    (command,) = (block.code.strip().removeprefix("venv/bin/") for block in blocks if block.code.startswith("venv/bin/flask"))
    guide = Case(command, "app.py", files["app.py"], make_guide_call(files["policies.yaml"]))
    fastapi, rest = code(workspace.python_sources, PYTHON, "FastAPI")
    streams = code(workspace.python_sources, PYTHON, "Streams")[0]
    return run_cases(workspace, scene, [
        guide,
        guide._replace(signal=SIGTERM),
        add_provider_failure(guide, 'raise OSError("the provider is down")'),
        guide._replace(command="gunicorn -k gevent --preload --bind 127.0.0.1:8000 app:app"),
        Case(rest.split("`")[1], "main.py", FASTAPI_IMPORTS + fastapi + streams, make_readme_call("/complete")),
    ])


def check_node(workspace: Workspace, scene: Scene) -> str:
    streams, rest = code(workspace.node_sources, JAVASCRIPT, "Streams")
    cases = []
    for framework, setup in NODE_SETUPS.items():
        route = rest.partition(f"With {framework}:\n\n```js")[2].partition("```")[0]
        app = replace_once(r"(?m)^app\.get.*", streams + setup + route, code(workspace.node_sources, JAVASCRIPT, framework)[0])
        case = Case(f"node {framework}.mjs", f"{framework}.mjs", NODE_IMPORTS + app, make_readme_call("/chat"))
        cases += [case, case._replace(signal=SIGTERM), add_provider_failure(case, 'throw new Error("the provider is down");')]
    return run_cases(workspace, scene, cases)
