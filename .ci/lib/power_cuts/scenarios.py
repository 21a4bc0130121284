"""What happens on the machine while its disk is recorded."""

import json
import shlex
from dataclasses import replace

from lib.script import Failure

from .machine import Machine
from .promise import (
    SERVER_OPTIONS,
    SET_POLICY,
    TAKE_BILLED,
    TAKE_TOKEN,
    Change,
    Promise,
)

INTERVAL = "--durability interval"
STRICT = "--durability strict"
BACKUP = "backup backups --keep 1"
FILL_SEGMENT = "EVAL 'return redis.call([[SET]], KEYS[1], string.rep([[x]], 300000))' 1 filler"  # the log's first, like a block of the journal, has 256 KiB
APPLY_BILLED = "REVISION APPLY CONFIRM FILE policies policies.yaml 'policies: {billed: {calendar-window: {limit: 99, period: month}, history: 3}}'"
FROM_SERVER = "--from 127.0.0.1:6390"


def parse_reply(command: str, replies: str) -> list[str]:
    """The numbers and strings of a reply that is followed by that of QUIT, as the machine's console shows them."""
    lines = replies.splitlines()
    if len(lines) < 2 or replies.startswith("-"):
        raise Failure(f"{command} gets {replies!r}")
    return [line.lstrip("+:") for line in lines[:-1] if not line.startswith(("*", "$"))]


class Recording:
    """Operates a server, and notes from which flush on each promise holds."""

    def __init__(self, machine: Machine, program: str) -> None:
        self.machine = machine
        self.program = program
        self.promise = Promise()
        self.promises: dict[int, Promise] = {}  # by the number of completed flushes

    def note_promise(self, promise: Promise) -> None:
        self.promise = promise
        self.promises[len(self.machine.disk.flushed)] = promise

    def find_promise(self, flushes: int) -> Promise | None:
        """The last one made before the next flush completed; None during the setup."""
        return next((promise for since, promise in reversed(self.promises.items()) if since <= flushes), None)

    def end_setup(self) -> None:
        """Leaves out the cuts so far, which another scenario has."""
        self.promises.clear()

    def run_step(self, step: str, line: str) -> str:
        self.note_promise(replace(self.promise, step=step))
        return self.machine.run_shell(line)

    def run_tool(self, arguments: str) -> None:
        self.run_step(f"stint {arguments}", f"{self.program} {arguments}")

    def call_server(self, *commands: str) -> list[str]:
        step = "; ".join(commands)
        lines = " ".join(f'"{command}"' for command in commands)
        return parse_reply(step, self.run_step(step, rf'printf "%s\r\n" {lines} QUIT | nc 127.0.0.1 6390'))

    def start_server(self, options: str) -> None:
        self.note_promise(replace(self.promise, options=options))
        server = f"{self.program} --dir {self.promise.directory} {SERVER_OPTIONS} {options}"
        self.run_step(f"the start with {options}", f": >/tmp/log; {server} >/tmp/log 2>&1 & server=$!")
        self.machine.run_shell("while kill -0 $server && ! grep -q 'stint is ready' /tmp/log; do sleep 0.2; done; cat /tmp/log; kill -0 $server")

    def start_new_server(self, options: str) -> None:
        self.start_server(options)
        self.call_server(SET_POLICY)  # only a server with a calendar quota stores gaps
        self.take_tokens()

    def stop_server(self) -> None:
        self.run_step("the stop", "kill $server && wait $server")
        self.note_all_durable()

    def kill_server(self) -> None:
        self.run_step("kill -9", "kill -9 $server && ! wait $server")

    def take_tokens(self) -> None:
        for _ in range(2):
            self.call_server(TAKE_TOKEN)
            self.note_promise(replace(self.promise, acknowledged=self.promise.acknowledged + 1))
            if STRICT in self.promise.options:
                self.note_all_durable()

    def take_billed(self) -> None:
        self.call_server(TAKE_BILLED)
        self.note_promise(replace(self.promise, billed=self.promise.billed + 1))

    def make_change(self, change: Change, *commands: str) -> None:
        self.call_server(*commands)
        self.note_promise(replace(self.promise, changes=(*self.promise.changes, change)))

    def note_all_durable(self) -> None:
        self.note_promise(replace(self.promise, durable=self.promise.acknowledged))

    def serve_and_stop(self, options: str) -> None:
        self.start_server(options)
        self.take_tokens()
        self.stop_server()


def record_interval(recording: Recording) -> None:
    recording.start_new_server(INTERVAL)
    recording.call_server("SAVE")
    recording.note_all_durable()
    recording.take_tokens()
    recording.kill_server()
    recording.serve_and_stop(INTERVAL)  # replays the journal
    recording.serve_and_stop(INTERVAL)


def record_billed(recording: Recording) -> None:
    """Only the journal has the changes, except where SAVE lets it reuse its blocks and shrink."""
    options = f"{INTERVAL} --interval 1h"
    recording.start_server(options)
    recording.end_setup()
    recording.make_change(Change("REVISION LIST", "apply"), APPLY_BILLED)
    recording.take_billed()
    recording.make_change(Change("OVERRIDE GET billed abuser", "abuse"), "OVERRIDE SET billed abuser BLOCK NOTE abuse")
    recording.make_change(Change("OVERRIDE GET billed partner", "deal"), "OVERRIDE SET billed partner x2 NOTE deal")
    recording.make_change(Change("USAGE billed buyer", "777"), "MULTI", "GRANT billed buyer 777 ID order", "EXEC")
    gaps = recording.call_server("GAP LIST")
    recording.make_change(Change("GAP LIST", "ticket"), f"GAP ACCEPT {gaps[gaps.index('id') + 1]} NOTE ticket")
    for fills in (5, 0, 0, 1):
        for _ in range(fills):
            recording.call_server(FILL_SEGMENT, "DEL filler")
        recording.take_billed()
        recording.call_server("SAVE")
    recording.take_billed()
    recording.kill_server()
    recording.start_server(options)
    recording.take_billed()
    recording.stop_server()


def record_strict(recording: Recording) -> None:
    recording.start_new_server(STRICT)
    for _ in range(3):  # the third snapshot deletes the first
        recording.call_server(FILL_SEGMENT)
        recording.call_server("RAFT SNAPSHOT")
        recording.take_tokens()
    recording.stop_server()
    recording.serve_and_stop(f"{STRICT} --raft-log bolt")
    recording.serve_and_stop(f"{STRICT} --raft-log wal")


def record_conversion(recording: Recording, killed: bool) -> None:
    recording.start_new_server(INTERVAL)
    recording.stop_server()
    if killed:
        recording.start_server(f"{INTERVAL} --interval 1h")  # so that only the journal has these requests
        recording.take_tokens()
        recording.kill_server()
    recording.end_setup()
    recording.serve_and_stop(STRICT)


def record_backup(recording: Recording, options: str) -> None:
    """Once stint backup has succeeded, there is a backup that restores, also while the next one replaces it."""
    recording.start_new_server(options)
    recording.run_tool(f"{BACKUP} {FROM_SERVER}")
    recording.end_setup()
    recording.note_promise(replace(recording.promise, directory="restored", restore_if_empty=True, gap=True))
    recording.note_all_durable()
    recording.machine.run_shell("while [ -e backups/stint-$(date -u +%Y%m%dT%H%M%SZ).backup ]; do sleep 0.2; done")  # for a free name
    recording.run_tool(f"{BACKUP} {FROM_SERVER}")
    recording.stop_server()


def record_restore(recording: Recording, options: str) -> None:
    recording.start_new_server(options)
    if options == STRICT:
        recording.run_tool(f"{BACKUP} {FROM_SERVER}")
        recording.stop_server()
    else:
        recording.stop_server()
        recording.run_tool(f"{BACKUP} --dir stint")  # nothing in this file says that it is a backup
    recording.end_setup()
    recording.note_promise(replace(recording.promise, directory="restored", restore_if_empty=True, gap=True))
    recording.run_tool("restore backups --dir restored")
    recording.note_promise(replace(recording.promise, restore_if_empty=False))
    recording.serve_and_stop(options)


def record_recovery(recording: Recording) -> None:
    recording.start_new_server(STRICT)
    fields = recording.call_server("RAFT SERVER LIST")
    peers = json.dumps([{"id": fields[fields.index("id") + 1], "address": fields[fields.index("raft-addr") + 1]}])
    recording.stop_server()
    recording.machine.run_shell(f"echo {shlex.quote(peers)} >stint/RECOVER-LOST-QUORUM.json && sync")
    recording.end_setup()
    recording.note_promise(replace(recording.promise, gap=True))
    recording.serve_and_stop(STRICT)
