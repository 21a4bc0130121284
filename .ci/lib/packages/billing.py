"""Applications with default settings bill exactly through kill -9 of the server, an outage, and their own exit."""

import csv
import time
from typing import NamedTuple

from lib.script import DEADLINE, Command, Failure, wait_until
from lib.servers import Stint

from .install import Workspace
from .scene import PROGRAMS, Scene


class Tally(NamedTuple):
    jobs: int  # that have run
    units: int  # that those have used
    errors: int  # of jobs that had run


class Billing:
    """One server, and an application for each client.

    An application takes a key and a URL, and runs jobs under reservations. It prints its Tally for each line that it
    reads: for "hold" when some more jobs have begun, for "finish" when those have ended, and for "stop" when all others
    have. At the end of its input it exits, without closing its limiter.
    """

    def __init__(self, workspace: Workspace, scene: Scene) -> None:
        self.server = Stint(scene, scene.directory, "--dir", "state", "--event-loops", "2", "--log-level", "warn").start()
        self.server.call("POLICY", "SET", "budget", "calendar-window", "1000000000", "lifetime")
        python: Command = [workspace.bin / "python", PROGRAMS / "billing.py"]
        commands: dict[str, Command] = {"Limiter": python, "AsyncLimiter": python, "Node": ["node", scene.copy(PROGRAMS / "billing.mjs")]}
        self.clients = {name: scene.converse([*command, name, self.server.addr]) for name, command in commands.items()}

    def ask(self, request: str) -> dict[str, Tally]:
        return {name: Tally(*map(int, client.ask(request).split())) for name, client in self.clients.items()}

    def progress(self) -> None:
        before = self.ask("tally")
        wait_until("more jobs", lambda: all(tally.jobs > before[name].jobs + 20 for name, tally in self.ask("tally").items()))

    def finish_in_outage(self) -> dict[str, Tally]:
        """Kills the server, and then ends jobs that it has allowed."""
        self.ask("hold")
        self.server.kill()
        return self.ask("finish")

    def export(self) -> dict[str, int]:
        return {row["key"]: int(row["used"]) for row in csv.DictReader(self.server.run_cli("usage", "budget", "--csv").splitlines())}


def bill_through_outage(seconds: float, workspace: Workspace, scene: Scene) -> str:
    billing = Billing(workspace, scene)
    billing.progress()
    billing.server.kill()
    billing.server.start()
    billing.progress()

    billing.finish_in_outage()
    time.sleep(seconds)
    billing.server.start()
    billing.progress()

    billing.ask("stop")
    tallies = billing.finish_in_outage()
    programs = billing.clients.values()
    for program in programs:
        program.close_input()
    billing.server.start()
    if codes := [code for program in programs if (code := program.process.wait(DEADLINE))]:
        raise Failure(f"an application ends with exit code {codes[0]}")

    used, billed = {name: tally.units for name, tally in tallies.items()}, billing.export()
    if billed != used:
        raise Failure(f"the applications have used {used}, but the invoice says {billed}")
    if any(tally.errors for tally in tallies.values()):
        raise Failure(f"jobs that had run have failed: {tallies}")
    if "not settled" in (scene.directory / "log").read_text():
        raise Failure("a settlement was given up")
    return f"{sum(tally.jobs for tally in tallies.values())} jobs, {sum(used.values())} units"
