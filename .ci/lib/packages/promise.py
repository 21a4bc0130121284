"""Proves the promise of docs/operate/failures.md, that an outage of stint is no outage of the application.

All applications share each fault, and each application runs twice: under a steady load, and with one sequential caller.
The fault comes twice. The first time it lasts less than half of a lease's TTL, while one export runs on and another ends.
The second time it stays until each application has replaced a worker or started a new process, and has served for a while.

promise_apps.py says how the programs differ from the printed ones. The policies are the guide's and the READMEs' api, but a user
or an address gets one request a day, so that each response shows whether stint has decided.
"""

import select
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.client import HTTPException

from lib.ports import free_port
from lib.script import DEADLINE, Failure, wait_until

from .api_guide import EXPORT_LIMIT, PAGE, USER_LIMIT, replace_once
from .install import Workspace
from .pages import read_blocks
from .promise_apps import ALL, GUIDE, STARTED_ANYWAY, App, Program, Target
from .promise_faults import FAULTS, Deployment, deploy_sidecar, prepare_server
from .promise_load import (
    LOADS,
    PAUSE,
    TIMEOUT,
    Export,
    Load,
    fetch_index,
    judge_responses,
)
from .scene import Scene, expect

# In seconds:
TTL = 30  # of the guide's exports
FIRST_RENEWAL = TTL / 3
SHORT_OUTAGE = TTL / 2 - 2  # leaves time for a restart and an election
WATCH = 2 * TIMEOUT  # of a new process: long enough for its pause, and for another pause to begin
RECOVERY = 5  # from stint's first decision after a repair until the limits hold


def read_guide_policies() -> str:
    (policies,) = (block.code for block in read_blocks(PAGE) if block.file == "policies.yaml")
    expect("the guide's TTL", f"ttl: {TTL}s" in policies, True)
    return policies


def write_programs(names: Sequence[str], workspace: Workspace, scene: Scene, target: Target) -> list[Program]:
    """Each export gets an account of its own, so that a lost slot and a leaked one cannot cancel out."""

    def write_program(name: str) -> Program:
        return Program(name, workspace, scene, target, [f"{name}-{load}-{export}" for load in LOADS for export in ("running", "ended")])

    with ThreadPoolExecutor() as pool:
        return list(pool.map(write_program, names))


def sleep_until(moment: float) -> None:
    time.sleep(max(0, moment - time.monotonic()))


class Cell:
    """One application under one load. Its steps return figures to print, if they have any."""

    def __init__(self, program: Program, load: str, deployment: Deployment) -> None:
        self.program = program
        self.load = load
        self.deployment = deployment
        self.name = f"{program.name}-{load}"
        self.figures: list[str] = []
        self.failures: list[str] = []
        self.exports: dict[str, Export] = {}
        self.app = App(program)

    def await_app(self) -> None:
        self.app.await_start()
        self.await_limits()

    def await_limits(self) -> None:
        """Several denials in a row are likely to include each worker."""
        ports = list(self.app.processes) * 10
        self.app.await_condition("requests to be limited", lambda: all(fetch_index(port).status == 429 for port in ports))

    def expect_limits(self) -> str:
        began = time.monotonic()
        self.await_limits()
        took = time.monotonic() - began
        if took > RECOVERY:
            raise Failure(f"requests are limited only {took:.1f} s after the repair")
        return f"limited after {took:.1f} s"

    def count_slots(self, export: str) -> int:
        return EXPORT_LIMIT - self.program.scene.read_remaining(self.deployment.server.port, "exports", f"{self.name}-{export}")

    def start_export(self, export: str) -> None:
        self.exports[export] = Export(self.app.port, f"{self.name}-{export}")
        self.program.scene.callback(self.exports[export].connection.close)
        wait_until("an export to take its slot", lambda: self.count_slots(export))

    def end_export(self) -> None:
        began = time.monotonic()
        expect("the status of the export that ends", self.exports["ended"].finish(), 200)
        took = time.monotonic() - began
        if took > TIMEOUT / 2:
            raise Failure(f"the release of a slot delays the response by {took:.1f} s")

    def serve_until(self, end: float) -> str:
        with Load(self.load) as load:
            load.add_port(self.app.port)
            sleep_until(end)
        return judge_responses(load.responses, self.deployment.is_outage)

    def expect_slots(self) -> None:
        slots = {export: self.count_slots(export) for export in self.exports}
        expect("the slots of the exports", slots, {"running": 1, "ended": 0})
        expect("the status of the export that ran on", self.exports["running"].finish(), 200)
        wait_until("the last slot to be free", lambda: not self.count_slots("running"))

    def replace_process(self) -> str:
        """A new process may pause once in require, and once more like any other process."""
        app = self.app
        is_outage = self.deployment.is_outage
        if self.program.has_workers:
            app.retire_worker()  # before the load, because a worker that retires may close a connection that it has just accepted
        else:
            app.spawn_process(free_port())
        with Load(self.load) as load:
            load.add_port(app.port)
            took = app.time_require() if is_outage else 0
            app.await_start()
            for port in app.processes.keys() - {app.port}:
                load.add_port(port)
            time.sleep(WATCH)
        app.expect_processes()
        if took > PAUSE:
            raise Failure(f"require takes {took:.1f} s")
        expect("whether require has warned", STARTED_ANYWAY in app.log.read_text(), is_outage)
        return (f"require {took:.1f} s, " if is_outage else "") + judge_responses(load.responses, is_outage)


def run_step(cells: Sequence[Cell], step: Callable[[Cell], str | None]) -> None:
    """Runs a step in all cells at once. A failure stays in its cell, so that the table is complete."""

    def run_in_cell(cell: Cell) -> None:
        try:
            figures = step(cell)
        except (Failure, OSError, HTTPException) as error:
            cell.failures.append(str(error))
        else:
            cell.figures += [figures] if figures else []

    with ThreadPoolExecutor(len(cells)) as pool:
        list(pool.map(run_in_cell, cells))


def report_cells(cells: Sequence[Cell], scene: Scene) -> str:
    table = "".join(f"\n    {cell.name}: {'; '.join([f'FAILS: {failure}' for failure in cell.failures] + cell.figures)}" for cell in cells)
    failed = [cell for cell in cells if cell.failures]
    if failed:
        print(f"The log of {failed[0].name} ends:\n{failed[0].app.log.read_text()[-2000:]}", file=scene.log, flush=True)
        raise Failure(f"{len(failed)} of {len(cells)} cells fail{table}")
    return table


def start_cells(fault: str, names: Sequence[str], workspace: Workspace, scene: Scene) -> tuple[Deployment, list[Cell]]:
    policies = replace_once(f"limit: {USER_LIMIT}, period: 1m", "limit: 1, period: 1d", read_guide_policies())
    policies += "  api:\n    token-bucket: {capacity: 1, rate: 1/d}\n"
    deployment = FAULTS[fault](scene, policies)
    deployment.await_decisions()
    programs = write_programs(names, workspace, scene, Target(deployment.addresses))
    cells = [Cell(program, load, deployment) for program in programs for load in LOADS]
    run_step(cells, Cell.await_app)
    report_cells(cells, scene)
    return deployment, cells


def export_through_fault(deployment: Deployment, cells: Sequence[Cell]) -> None:
    """The fault begins just before the running export's first renewal, when its lease has the least time left, and covers the second too.

    The slots are counted when the running export's first lease has expired, and the ended export's lease has not.
    """
    began = time.monotonic()
    run_step(cells, partial(Cell.start_export, export="running"))
    first_expiry = time.monotonic() + TTL
    sleep_until(began + FIRST_RENEWAL - 1.5)
    run_step(cells, partial(Cell.start_export, export="ended"))
    with ThreadPoolExecutor() as pool:
        repair = time.monotonic() + SHORT_OUTAGE
        with deployment.fault():
            steps = [pool.submit(run_step, cells, step) for step in (Cell.end_export, partial(Cell.serve_until, end=repair))]
            sleep_until(repair)
        for step in steps:
            step.result()
    deployment.await_decisions()
    run_step(cells, Cell.expect_limits)
    sleep_until(first_expiry + 1)
    run_step(cells, Cell.expect_slots)


def replace_during_fault(deployment: Deployment, cells: Sequence[Cell]) -> None:
    with deployment.fault():
        run_step(cells, Cell.replace_process)
    deployment.await_decisions()
    run_step(cells, Cell.expect_limits)


def check_fault(fault: str, workspace: Workspace, scene: Scene) -> str:
    deployment, cells = start_cells(fault, ALL, workspace, scene)
    export_through_fault(deployment, [cell for cell in cells if cell.program.name in GUIDE])
    replace_during_fault(deployment, cells)
    return report_cells(cells, scene)


def check_quickly(workspace: Workspace, scene: Scene) -> str:
    deployment, cells = start_cells("no-quorum", ["Go", "FastAPI", "Flask"], workspace, scene)
    replace_during_fault(deployment, cells)
    return report_cells(cells, scene)


def expect_no_start(program: Program, cause: str) -> None:
    app = App(program)
    wait_until(f"{program.name} to exit because of {cause!r}", lambda: app.processes[app.port].process.poll() is not None)
    log = app.log.read_text()
    if cause not in log or STARTED_ANYWAY in log:
        raise Failure(f"{program.name} exits, but not because of {cause!r}:\n{log[-2000:]}")


def check_mistakes(workspace: Workspace, scene: Scene) -> None:
    """require lets an example start in an outage, but must stop it for a mistake."""
    without_policies = Target([prepare_server(scene).start().addr])
    wrong_password = Target([prepare_server(scene, "--requirepass", "right").start().addr], "wrong")
    for cause, target in ("unknown policy", without_policies), ("WRONGPASS", wrong_password):
        for program in write_programs(ALL, workspace, scene, target):
            expect_no_start(program, cause)


def count_local_leases(app: App) -> None:
    name = app.program.name
    sequential = [Export(app.port, f"{name}-sequential-ended").finish() for _ in range(6)]
    expect(f"the statuses of sequential exports in {name}", sequential, [200] * 6)
    exports = [Export(app.port, f"{name}-steady-running") for _ in range(3)]
    responded, _, _ = select.select(exports, [], [], DEADLINE)
    concurrent = [export.read_status() for export in responded] + [export.finish() for export in exports if export not in responded]
    expect(f"the statuses of concurrent exports in {name}", concurrent, [429, 200, 200])


def check_local_leases(workspace: Workspace, scene: Scene) -> None:
    """Under concurrency 2 30s, a sidecar without its upstream must count the exports that run, and no export that has ended."""
    policies = replace_once(f"limit: {EXPORT_LIMIT}, ttl", "limit: 2, ttl", read_guide_policies())
    deployment = deploy_sidecar(scene, policies, "--fail", "local")
    apps = [App(program) for program in write_programs(GUIDE, workspace, scene, Target(deployment.addresses))]
    for app in apps:
        app.await_start()
    with deployment.fault():
        for app in apps:
            count_local_leases(app)
