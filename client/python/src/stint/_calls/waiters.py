"""The FIFO queue for callers of `wait`, and of `lease` with a timeout."""

import math
from abc import ABC, abstractmethod
from collections.abc import Callable

from .._connection.call import Call
from .._connection.runtime import Event, Job, Runtime
from .._connection.session import STALL_TIMEOUT
from .._errors import Denied, InvalidRequest, Overloaded, Unavailable
from .._result import Result

MAX_PERIOD = 365 * 86400.0  # a longer timeout is treated as no timeout

QueueName = tuple[bytes, bytes]  # the policy with its tier, and the key


class WaitQueue:
    """The callers that wait for one policy and key. Only the first, the head, sends commands.

    Each tier has its own queue, because a denial under one tier says nothing about another. The denial, the
    outage and the time of the next poll pass from head to head, so that arrivals and timeouts cause no commands.
    """

    def __init__(self) -> None:
        self.deadlines: dict[Event, float] = {}  # each waiter's deadline, in order of arrival
        self.earliest = math.inf  # lower bound on all deadlines
        self.removed: dict[Event, Result] = {}  # the waiters that record_denial has removed, with their denials
        self.call: Call | None = None  # the head's latest command
        self.denial: Result | None = None  # the latest denial
        self.until = -math.inf  # the earliest time at which the denial can end
        self.outage: Unavailable | None = None  # set while the latest outcome is an outage
        self.poll_at = -math.inf
        self.wakeup: Event | None = None  # ends the head's sleep

    def first(self) -> Event:
        return next(iter(self.deadlines))

    def denial_outlasts(self, deadline: float) -> bool:
        return deadline < self.until or self.until == math.inf

    def raise_if_outage(self) -> None:
        if self.outage is not None:  # each waiter gets a copy, because raising an exception mutates it
            raise type(self.outage)(*self.outage.args)

    def wake_head(self) -> None:
        if self.wakeup is not None:
            self.wakeup.set()

    def poll_now(self) -> None:
        self.poll_at = -math.inf
        self.wake_head()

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


class Waiter(ABC):
    """One caller's place in a queue."""

    def __init__(self, runtime: Runtime, name: QueueName, timeout: float | None) -> None:
        if timeout is not None and not timeout >= 0:
            raise InvalidRequest(f"the timeout is {timeout!r}: want seconds, or None")
        self.name = name
        self.deadline = math.inf if timeout is None or timeout > MAX_PERIOD else runtime.clock() + timeout
        self.may_wait = timeout != 0  # if not, the caller accepts a failure mode's reply, as `limit` does
        self._runtime = runtime

    async def run_as_head[Q: WaitQueue, T](
        self, queues: dict[QueueName, Q], queue_type: type[Q], work: Callable[[Q], Job[T]]
    ) -> T:
        """Joins a queue, and runs `work` once the earlier waiters have left."""
        runtime = self._runtime
        turn = runtime.new_event()
        queue = queue_type()
        try:
            with runtime.lock:
                queue = queues.setdefault(self.name, queue)
                if queue.denial is not None and queue.denial_outlasts(self.deadline):
                    raise Denied(queue.denial)
                queue.deadlines[turn] = self.deadline
                queue.earliest = min(queue.earliest, self.deadline)
                first = queue.first() is turn
            is_head = first or await self._await_turn(queue, turn)
            return await self._run_work(queue if is_head else queue_type(), work)
        finally:
            with runtime.lock:
                queue.removed.pop(turn, None)
                if turn in queue.deadlines:
                    first = queue.first() is turn
                    del queue.deadlines[turn]
                    if not queue.deadlines:
                        del queues[self.name]
                    elif first:
                        queue.first().set()

    def _bypasses(self, queue: WaitQueue) -> bool:
        """Whether the caller checks on its own, because the queue is waiting through an outage and it does not."""
        return not self.may_wait and queue.outage is not None

    async def _await_turn(self, queue: WaitQueue, turn: Event) -> bool:
        """Returns True at the head of the queue, and False if the caller bypasses the queue."""
        runtime = self._runtime
        timeout = None if self.deadline == math.inf else max(self.deadline - runtime.clock(), 0.0)
        while not await turn.wait(timeout):
            with runtime.lock:
                if self._bypasses(queue):
                    return False
                queue.raise_if_outage()
                _raise_if_stalled(runtime, queue.call)
                if queue.denial is not None:
                    raise Denied(queue.denial)
            timeout = STALL_TIMEOUT
        if turn in queue.removed:
            raise Denied(queue.removed[turn])
        return not self._bypasses(queue)

    @abstractmethod
    async def _run_work[Q: WaitQueue, T](self, queue: Q, work: Callable[[Q], Job[T]]) -> T: ...


def _raise_if_stalled(runtime: Runtime, call: Call | None) -> None:
    """Raises if `call`, the command of the queue's head, is stalled or overdue. For waiters past their deadline."""
    if call is None or call.waiter.done():
        return
    if runtime.session.is_stalled(call):
        raise Unavailable(f"stint is unavailable: {call.failure_reason}")
    if runtime.session.is_past_timeout(call):
        raise Overloaded("stint is overloaded: calls arrive faster than they are decided")
