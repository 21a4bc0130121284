"""Starts and drives the applications that meet slow syncs, an overload and a partition."""

import contextlib
import http.client
from collections.abc import Sequence
from typing import NamedTuple

from lib.ports import free_port
from lib.script import ROOT, Command, Failure, attempts, run

from .install import Workspace
from .scene import PROGRAMS, Scene

QUOTA = 1_000_000
SET_POLICY = "POLICY", "SET", "api", "sliding-log", str(QUOTA), "1d"
SPEND_KEY = "LIMIT", "api", "spent", str(QUOTA)
DEFAULT_TIMEOUTS = {"Go-Policy": 5, "Go-Open": 5, "Limiter": 5, "AsyncLimiter": 5, "Node": 5}  # seconds
PACKAGES = "Limiter", "AsyncLimiter", "Node"
LONGEST_REQUEST = 15  # seconds


class Tally(NamedTuple):
    calls: int
    allowed: int
    longest: float  # seconds


def prepare_program(kind: str, workspace: Workspace, scene: Scene) -> Command:
    if kind == "Node":
        return ["node", scene.copy(PROGRAMS / "pressure.mjs")]
    if kind.startswith("Go-"):
        run(ROOT, "go", "build", "-ldflags=-s -w", "-o", scene.directory / "pressure", PROGRAMS / "pressure")
        return [scene.directory / "pressure"]
    return [workspace.bin / "python", PROGRAMS / "pressure.py"]


class App:
    """A program with one limiter, which has its default settings. It takes its kind, a port and the servers' addresses.

    Its middleware checks GET /KEY under the policy api. For a line "METHOD KEY CALLS RATE" it starts calls at that rate,
    whether or not earlier ones have ended. It prints "offered" when all have started, and its Tally when all have ended.
    The method is limit, or reserve, which reserves 2 units and settles 1.

    The PACKAGES also have the method grant, for the policy quota, and take a timeout in seconds from LIMITER_TIMEOUT.
    """

    def __init__(self, kind: str, addresses: Sequence[str], workspace: Workspace, scene: Scene, wrapper: Sequence[str] = ()) -> None:
        self.port = free_port()
        self.program = scene.converse([*wrapper, *prepare_program(kind, workspace, scene), kind, str(self.port), *addresses])

    def offer_calls(self, method: str, key: str, calls: int, rate: int) -> None:
        self.program.ask(f"{method} {key} {calls} {rate}")

    def read_tally(self) -> Tally:
        calls, allowed, longest = self.program.read().split()
        return Tally(int(calls), int(allowed), float(longest))

    def request_key(self, key: str) -> str:
        """Returns the status of a request, or "open" if it has passed without a decision."""
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, LONGEST_REQUEST)) as connection:
            connection.request("GET", f"/{key}")
            try:
                response = connection.getresponse()
            except TimeoutError:
                raise Failure(f"the middleware holds a request for over {LONGEST_REQUEST} s") from None
            with response:
                response.read()
                return "open" if response.status == 200 and "RateLimit" not in response.headers else str(response.status)

    def await_listener(self) -> None:
        for _ in attempts("the application to listen"):
            with contextlib.suppress(ConnectionRefusedError):
                self.request_key("first")
                return
