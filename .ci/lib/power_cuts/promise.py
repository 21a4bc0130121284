"""Starts stint on the files that a cut has left, and compares its state with what was promised."""

import contextlib
import shlex
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from lib.script import Failure, run
from lib.servers import Stint

BURST = 1000
SERVER_OPTIONS = "--decision-timeout 60s"  # an emulated or busy machine is slow
SET_POLICY = f"POLICY SET metered calendar-window {BURST} month"  # not billed, so that a power cut leaves a gap
TAKE_TOKEN = f"THROTTLE key {BURST} 1/d"
PEEK_TOKENS = f"{TAKE_TOKEN} 0 PEEK"
TAKE_BILLED = "LIMIT billed acme"
LOSS_CAUSES = {"crash", "restore", "recovery"}


class Change(NamedTuple):
    """An audited change has applied if the reply to a query has a certain field."""

    query: str
    field: str


@dataclass(frozen=True)
class Promise:
    """What must hold after a cut."""

    step: str = ""  # that is under way
    directory: str = "stint"
    options: str = ""
    restore_if_empty: bool = False  # no stint restore has succeeded yet, so the operator runs one
    acknowledged: int = 0  # requests; if one is lost, there must be a gap
    durable: int = 0  # requests that must not be lost
    gap: bool = False  # there must be one in any case
    billed: int = 0  # acknowledged units, which must neither be lost nor have a gap
    changes: tuple[Change, ...] = ()  # acknowledged, so none must be lost


def check_promise(stint: Path, files: Path, promise: Promise) -> None:
    has_state = any((files / promise.directory / name).exists() for name in ("state.db", "import.stint"))
    if promise.restore_if_empty and not has_state:
        run(files, stint, "restore", "backups", "--dir", promise.directory)
    options = f"--dir {promise.directory} {SERVER_OPTIONS} {promise.options}".split()
    with contextlib.ExitStack() as cleanup:
        server = Stint(cleanup, files, *options, address=files / "socket", binary=stint).spawn()
        server.await_ready(lambda: "stint is ready" in server.read_log())
        check_state(server, promise)


def check_state(server: Stint, promise: Promise) -> None:
    taken = BURST - int(call_server(server, PEEK_TOKENS)[2])
    if not promise.durable <= taken <= promise.acknowledged + 1:  # one request may be in flight
        raise Failure(f"{taken} tokens are taken; {promise.acknowledged} were acknowledged, {promise.durable} as durable")
    has_gap = not LOSS_CAUSES.isdisjoint(call_server(server, "GAP LIST"))
    if not has_gap and (promise.gap or taken < promise.acknowledged):
        raise Failure(f"there is no gap, with {taken} of {promise.acknowledged} tokens taken")
    for change in promise.changes:
        if change.field not in call_server(server, change.query):
            raise Failure(f"{change.query} has lost {change.field}")
    if promise.billed:
        check_bill(server, promise.billed)
    call_server(server, TAKE_TOKEN)  # it can write


def check_bill(server: Stint, acknowledged: int) -> None:
    call_server(server, "USAGESCAN billed 0")  # fails if there is a gap
    used = int(call_server(server, "USAGE billed acme")[3])
    if not acknowledged <= used <= acknowledged + 1:
        raise Failure(f"{used} units are billed; {acknowledged} were acknowledged")


def call_server(server: Stint, command: str) -> list[str]:
    return server.call(*shlex.split(command))
