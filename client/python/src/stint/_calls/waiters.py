"""The FIFO queue for callers of `wait`, and of `lease` with a timeout."""

import math
from collections.abc import Callable
from typing import TypeVar

from .._connection.call import Call
from .._connection.runtime import Event, Job, Runtime
from .._connection.session import STALL_TIMEOUT
from .._errors import Denied, InvalidRequest, Overloaded, Unavailable
from .._result import Result

MAX_PERIOD = 365 * 86400.0  # a longer timeout is treated as no timeout

QueueName = tuple[bytes, bytes]  # the policy with its tier, and the key


class WaitQueue:
    """The callers that wait for one policy and key. Only the first, the head, sends commands.

    Each tier has its own queue, because a denial under one tier says nothing about another.
    """

    def __init__(self) -> None:
        self.deadlines: dict[Event, float] = {}  # each waiter's deadline, in order of arrival
        self.earliest = math.inf  # lower bound on all deadlines
        self.removed: dict[Event, Result] = {}  # the waiters that record_denial has removed, with their denials
        self.call: Call | None = None  # the head's latest command
        self.denial: Result | None = None  # the latest denial
        self.until = -math.inf  # the earliest time at which the denial can end

    def first(self) -> Event:
        return next(iter(self.deadlines))

    def denial_outlasts(self, deadline: float) -> bool:
        return deadline < self.until or self.until == math.inf

    def denial_at_timeout(self) -> Result | None:
        """Returns the denial for a waiter whose deadline has passed, or None if that waiter needs its own check."""
        return None

    def record_denial(self, denial: Result, until: float) -> None:
        """Records a denial that lasts until `until`. Wakes and removes those behind the head that cannot wait."""
        self.denial, self.until = denial, until
        if not self.denial_outlasts(self.earliest):
            return
        for turn, deadline in list(self.deadlines.items())[1:]:
            if self.denial_outlasts(deadline):
                self.removed[turn] = denial
                del self.deadlines[turn]
                turn.set()
        self.earliest = min(self.deadlines.values())

    def forget_denial(self) -> None:
        self.denial, self.until = None, -math.inf


Q = TypeVar("Q", bound=WaitQueue)
T = TypeVar("T")


def parse_deadline(runtime: Runtime, timeout: float | None) -> float:
    if timeout is not None and not timeout >= 0:
        raise InvalidRequest(f"the timeout is {timeout!r}: want seconds, or None")
    return math.inf if timeout is None or timeout > MAX_PERIOD else runtime.clock() + timeout


async def run_as_head(
    runtime: Runtime,
    queues: dict[QueueName, Q],
    name: QueueName,
    queue_type: type[Q],
    deadline: float,
    work: Callable[[Q], Job[T]],
) -> T:
    """Joins a queue, and runs `work` once the earlier waiters have left."""
    turn = runtime.new_event()
    queue = queue_type()
    try:
        with runtime.lock:
            queue = queues.setdefault(name, queue)
            if queue.denial is not None and queue.denial_outlasts(deadline):
                raise Denied(queue.denial)
            queue.deadlines[turn], queue.earliest = deadline, min(queue.earliest, deadline)
            first = queue.first() is turn
        if not first:
            await _await_turn(runtime, queue, turn, deadline)
        return await work(queue)
    finally:
        with runtime.lock:
            queue.removed.pop(turn, None)
            if turn in queue.deadlines:
                first = queue.first() is turn
                del queue.deadlines[turn]
                if not queue.deadlines:
                    del queues[name]
                elif first:
                    queue.first().set()


async def _await_turn(runtime: Runtime, queue: WaitQueue, turn: Event, deadline: float) -> None:
    timeout = None if deadline == math.inf else max(deadline - runtime.clock(), 0.0)
    while not await turn.wait(timeout):
        with runtime.lock:
            _raise_if_stalled(runtime, queue.call)
            denial = queue.denial_at_timeout()
        if denial is not None:
            raise Denied(denial)
        timeout = STALL_TIMEOUT
    if turn in queue.removed:
        raise Denied(queue.removed[turn])


def _raise_if_stalled(runtime: Runtime, call: Call | None) -> None:
    """Raises if `call`, the command of the queue's head, is stalled or overdue. For waiters past their deadline."""
    if call is None or call.waiter.done():
        return
    if runtime.session.is_stalled(call):
        raise Unavailable(f"stint is unavailable: {call.failure_reason}")
    if runtime.session.is_past_timeout(call):
        raise Overloaded("stint is overloaded: calls arrive faster than they are decided")


def send_as_head(runtime: Runtime, queue: WaitQueue, call: Call, deadline: float) -> None:
    """Sends the head's command. If the command stalls, each waiter fails at its own deadline."""
    call.deadline = deadline
    call.has_timeout = deadline < math.inf
    runtime.send(call)
    queue.call = call
