"""Cancellation, by its ID, of what a request that does not run may have been charged."""

import json
from collections import deque
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any

from ._errors import InvalidRequest, OutOfMemory, StintError
from ._names import counter_name
from ._nodes import Command
from ._result import ALLOWED, FAILURE_MODES, LEASE, REASON, Result
from ._session import Call

if TYPE_CHECKING:
    from ._calls import Entry
    from ._driver import Driver

RESEND_WINDOW = 28.0  # seconds; the server remembers a SETTLE for 30

# The most commands that wait for the end of an outage. Further ones are retried only as checks are, so that those for a
# lost shard do not crowd out those that can succeed.
MAX_PATIENT = 128
MAX_HURRIED = 4096


def may_be_applied(call: Call, outcome: Result | BaseException) -> bool:
    """Whether an attempt may have been applied, or may still arrive, that the outcome does not tell of."""
    if call.unknown:
        return True
    if isinstance(outcome, Result):  # the node may have lost its leader's reply
        return outcome.status == 503 and json.loads(outcome._body or b"{}").get("code") == "outcome_unknown"
    # A thread that is interrupted leaves its call in the queue.
    return not isinstance(outcome, StintError) and (call.sent is not None or not call.waiter.done())


def may_be_charged(call: Call, entries: Sequence["Entry"], error: BaseException) -> bool:
    """Whether a check may have charged a limit in spite of its error. With full memory, it charges those it can."""
    return may_be_applied(call, error) or (isinstance(error, OutOfMemory) and len(entries) > 1)


class Canceller:
    """Sends cancellations at once, because a receipt may have only seconds left, and bounds those that are under way.

    Each key has its own commands, so a lost shard stops no other.
    """

    def __init__(self, driver: "Driver") -> None:
        self._driver = driver
        self._patient: deque[Call] = deque()
        self._hurried: deque[Call] = deque()

    def cancel(self, call: Call, entries: Sequence["Entry"], outcome: Result | BaseException) -> None:
        """Cancels a CHECK that was denied or has failed. It sends nothing unless that may have charged something."""
        if call.id is None:
            return
        commands: list[Command] = []
        if may_be_applied(call, outcome):
            for policy, key, _ in entries:
                # A request of cost 0 leaves a receipt, with which an attempt that arrives late conflicts.
                commands.append((b"LIMIT", policy, key, 0, b"FORCE", b"ID", call.id))
                commands.append((b"SETTLE", counter_name(policy, key), call.id, 0))
        elif isinstance(outcome, Result):
            for (policy, key, _), row in zip(entries, outcome._rows, strict=True):
                if row[REASON] == b"repeat":  # it was charged before another limit denied
                    commands.append((b"SETTLE", counter_name(policy, key), call.id, 0))
                elif _may_have_raced(row):  # nearly always there is none, which SETTLE would count as a lost receipt
                    commands.append((b"RELEASE", counter_name(policy, key), call.id))
        elif may_be_charged(call, entries, outcome):
            commands = [(b"SETTLE", counter_name(policy, key), call.id, 0) for policy, key, _ in entries]
        self.send(dict.fromkeys(commands))

    def send(self, commands: Iterable[Command]) -> None:
        for command in commands:
            patient = len(self._patient) < MAX_PATIENT
            backlog = self._patient if patient else self._hurried
            if len(backlog) >= MAX_HURRIED:
                self._log(StintError("too many requests are being cancelled"))
                return
            size = sum(len(word) for word in command if isinstance(word, bytes))
            call = Call(command, size, RESEND_WINDOW, patient)
            self._driver.send(call)
            with self._driver.lock:
                backlog.append(call)
                first = len(backlog) == 1
            if first:
                self._driver.spawn(self._await_replies(backlog))

    async def _await_replies(self, backlog: deque[Call]) -> None:
        """Runs for as long as the backlog has calls, so that there is one thread for all of them."""
        more = True
        while more:
            call = backlog[0]
            try:
                await self._driver.reply(call)
            except InvalidRequest:  # a conflict with the receipt, or the key is of another algorithm
                pass
            except StintError as error:
                if call.command[0] != b"LIMIT":  # its SETTLE tells
                    self._log(error)
            except BaseException:  # the event loop ends; a later cancellation starts afresh
                backlog.clear()
                raise
            with self._driver.lock:
                backlog.popleft()
                more = bool(backlog)

    def _log(self, error: StintError) -> None:
        self._driver.log.write(error, "a request may stay charged, or keep a lease")


def _may_have_raced(row: list[Any]) -> bool:
    """Whether the row of a denied request is of a lease, which its shard may have granted before another denied."""
    return len(row) > LEASE and row[ALLOWED] and row[REASON] not in FAILURE_MODES
