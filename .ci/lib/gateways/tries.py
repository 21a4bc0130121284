"""How often nginx sends a check. One scripted server stands for all nodes, so that each try gets a chosen response."""

import contextlib
import http.server
import pathlib

from lib.ports import free_port
from lib.script import Failure
from lib.servers import serve_in_thread

from .backends import start_api
from .checks import Caller, Report
from .cluster import send
from .recipes import start_gateway

UNCHARGED = {"X-RateLimit-Uncharged": "1"}
CLOSED = {"X-RateLimit-Mode": "closed"}
RESPONSES = {
    "uncharged": (503, UNCHARGED),
    "uncharged-closed": (503, UNCHARGED | CLOSED),
    "unknown": (503, {}),
    "unknown-closed": (503, CLOSED),
    "denied": (403, {"X-Error-Status": "429"}),
    "allowed": (200, {}),
}
# The responses to the tries of one request, and the status that its caller gets. A further try fails the check.
SCRIPTS = {
    "uncharged denied": 429,
    "uncharged-closed allowed": 200,
    "uncharged uncharged denied": 429,
    "uncharged uncharged uncharged": 200,
    "uncharged-closed uncharged-closed uncharged-closed": 503,
    "unknown": 200,
    "unknown-closed": 503,
    "uncharged unknown": 200,
    "uncharged crash": 200,
    "uncharged-closed crash": 200,
}


class ScriptedNodes(http.server.HTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), ScriptedHandler)
        self.script: list[str] = []
        self.tries = 0


class ScriptedHandler(http.server.BaseHTTPRequestHandler):
    server: ScriptedNodes

    def do_GET(self) -> None:
        self.server.tries += 1
        step = self.server.script.pop(0) if self.server.script else "crash"
        if step == "crash":
            return
        status, headers = RESPONSES[step]
        self.send_response_only(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()


def check_script(caller: Caller, nodes: ScriptedNodes, script: str) -> None:
    nodes.script = script.split()
    nodes.tries = 0
    want = len(nodes.script), SCRIPTS[script]
    status = send(caller, "key").status
    if (nodes.tries, status) != want:
        raise Failure(f"{nodes.tries} tries and status {status}, want {want[0]} and {want[1]}")


def check_mixed_failures(caller: Caller, nodes: ScriptedNodes) -> None:
    """Refused connections between the tries neither exceed nginx's limit of redirects, which gives 500, nor add a fourth try."""
    for _ in range(12):
        nodes.script = ["uncharged"] * 5
        nodes.tries = 0
        status = send(caller, "key").status
        if status != 200 or not 1 <= nodes.tries <= 3:
            raise Failure(f"{nodes.tries} tries and status {status}, want 1 to 3 and 200")


def test(stack: contextlib.ExitStack, folder: pathlib.Path, report: Report) -> None:
    nodes = serve_in_thread(stack, ScriptedNodes())
    ports = {f"6{digit}80": nodes.server_port for digit in "345"} | {"8000": start_api(stack).server_port}
    caller = Caller("nginx", start_gateway(stack, "nginx", [], ports, folder), 0, 1)
    for script in SCRIPTS:
        report(f"nginx meets the responses {script}", check_script, caller, nodes, script)

    never_skipped = [(rf"127\.0\.0\.1:6{digit}80;", f"127.0.0.1:6{digit}80 max_fails=0;") for digit in "45"]
    two_down = ports | {"6480": free_port(), "6580": free_port()}
    caller = Caller("nginx", start_gateway(stack, "nginx", never_skipped, two_down, folder), 0, 1)
    report("nginx meets refused connections and a node without a leader", check_mixed_failures, caller, nodes)
