"""`lease` with a timeout: waits in a SlotQueue until a check gets a slot."""

import math
import sys

from .._calls.arguments import Entry
from .._calls.driver import Driver
from .._calls.head import MIN_WAIT, Head
from .._calls.slots import SlotQueue
from .._calls.waiters import MAX_PERIOD, QueueName
from .._clock import format_duration
from .._connection.call import Call
from .._connection.endpoint import Command
from .._errors import Denied, InvalidRequest, StintError
from .._names import counter_name
from .._result import LEASE, REMAINING, Result
from .reservation import Lease, TrackedCheck, has_other_algorithm, reject_policy


async def wait_for_lease(driver: Driver, entries: list[Entry], timeout: float) -> Lease:
    if len(entries) > 1:
        raise InvalidRequest("a lease with a timeout takes one policy and key: use reserve for a list of limits")
    waiter = _SlotWaiter(driver, entries[0], timeout)
    try:
        return await waiter.run_as_head(driver.slot_queues, SlotQueue, waiter.take_slot)
    except (StintError, GeneratorExit):  # GeneratorExit means that the event loop is gone, so nothing can be sent
        raise
    except BaseException:
        waiter.release_after_interrupt()
        raise


class _SlotWaiter(Head):
    _tracked: TrackedCheck | None = None  # the check that is outstanding or allowed

    async def take_slot(self, queue: SlotQueue) -> Lease:
        """Runs at the head of the queue."""
        while True:
            await self._sleep_until_due(queue)
            saw_slot = False
            if queue.needs_peek:
                peek = await self._peek(queue)
                if peek is None or not self._needs_check(queue, peek):
                    continue
                saw_slot = peek.allowed
            lease = await self._check_slot(queue, saw_slot)
            if lease is not None:
                return lease

    def release_after_interrupt(self) -> None:
        driver, tracked = self._driver, self._tracked
        if tracked is None or driver.is_forked_copy():
            return
        if tracked.items:  # otherwise await_decision has cancelled the check
            tracked.cancel_in_background()
        # The backlog has its own connection, so its cancellation can overtake the check. This RELEASE follows the
        # check, and also frees a lease of the failure mode `local`.
        name = counter_name(*self.name)
        release = Call((b"RELEASE", name, tracked.id), len(name), math.inf)
        release.has_timeout = tracked.call.has_timeout
        driver.send_before_close(release)

    async def _sleep_until_due(self, queue: SlotQueue) -> None:
        """Returns when the next command is due. Raises the queue's outage or denial if the deadline comes first."""
        driver = self._driver
        while True:
            with driver.lock:
                now = driver.clock()
                self._raise_if_unavailable(queue, now)
                if queue.denial is not None and (now >= self.deadline or queue.denial_outlasts(self.deadline)):
                    raise Denied(queue.denial)
                due = driver.streaks.paused_until(self.name)
                if queue.denial is not None or queue.outage is not None:
                    due = max(due, queue.poll_at)
                due = min(due, self.deadline)
                if now >= due:
                    # Schedule the next poll before the command is sent, so that no release meanwhile is missed.
                    queue.poll_at = now + self._draw_poll_interval()
                    return
                wakeup = queue.wakeup = driver.new_event()
            await wakeup.wait(max(due - now, MIN_WAIT))

    def _needs_check(self, queue: SlotQueue, peek: Result) -> bool:
        driver = self._driver
        with driver.lock:
            paused = driver.clock() < driver.streaks.paused_until(self.name)  # by a release just before the peek
            return not paused and not queue.confirm_denial(peek, driver.clock())

    async def _check_slot(self, queue: SlotQueue, saw_slot: bool) -> Lease | None:
        driver = self._driver
        tracked = self._tracked = TrackedCheck.for_lease(driver, [self._entry], self._max_wait_option())
        result = await self._check(queue, tracked.call)
        if result is None:
            self._tracked = None
            return None
        if result.allowed:
            tracked.record_result(result)
        else:
            self._tracked = None
        if has_other_algorithm(result):
            await reject_policy(tracked, result)
        with driver.lock:
            if not result.allowed:
                queue.polls_with_check |= saw_slot
                queue.record_denied_check(result, driver.clock())
                return None
            took_last_slot = _took_last_slot(result)
            queue.record_allowed_check(took_last_slot)
            if took_last_slot:
                driver.streaks.record_last_slot_taken(self.name, driver.clock())
        return _QueuedLease(tracked, result, self.name)

    def _max_wait_option(self) -> Command:
        """MAXWAIT tells the server that the caller waits, so that a denial does not count towards a ban."""
        if not self.may_wait:
            return ()
        left = self.deadline - self._driver.clock()
        return b"MAXWAIT", format_duration(min(max(left, MIN_WAIT), MAX_PERIOD))


def _took_last_slot(result: Result) -> bool:
    row = result._rows[0]
    return len(row) > LEASE and bool(row[LEASE]) and row[REMAINING] <= 0


class _QueuedLease(Lease):
    """A lease whose release makes the waiters of this process poll at once."""

    def __init__(self, tracked: TrackedCheck, result: Result, name: QueueName) -> None:
        super().__init__(tracked, result)
        self._name = name

    async def _end(self, error: BaseException | None) -> None:
        driver = self._tracked.driver
        await super()._end(error)
        if driver.is_forked_copy() or not driver.may_wait() or sys.is_finalizing():
            return
        with driver.lock:
            if _took_last_slot(self.result):
                driver.streaks.record_last_slot_released(self._name, driver.clock())
            if queue := driver.slot_queues.get(self._name):
                queue.poll_now()
