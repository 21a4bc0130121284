"""Which preflights may go unchecked. Only the response tells whether one is free, so each may run a handler."""

import asyncio
import contextlib
import functools
import threading
from collections import OrderedDict
from collections.abc import Callable

from .._calls.driver import Driver, LoopDriver
from .._clock import clock

MAX_MARKS = 16  # with the turns that are taken; it bounds what a caller gains by rotating addresses
ALL_MARKED_FOR = 3600.0  # seconds
MAX_WAIT = 1.0  # seconds for which a preflight waits for its turn


class _Waiter:
    def __init__(self, driver: Driver) -> None:
        self.has_turn = False
        self.event = driver.new_event()
        self._set: Callable[[], object] = self.event.set
        if isinstance(driver, LoopDriver):  # the turn may come from another thread
            self._set = functools.partial(asyncio.get_running_loop().call_soon_threadsafe, self.event.set)

    def wake(self) -> None:
        with contextlib.suppress(RuntimeError):  # its event loop is closed
            self._set()


class PreflightTurns:
    """Lets an address have one unchecked preflight at a time, until one has reached a handler and marks it.

    So a flood runs the handler at most once beyond the limit, and the parallel preflights of a browser stay free.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._marks: set[str] = set()
        self._marks_expire = 0.0  # once there are MAX_MARKS
        self._taken: set[str] = set()
        self._queues: OrderedDict[str, OrderedDict[_Waiter, None]] = OrderedDict()  # by address; none is empty

    async def take(self, address: str, driver: Driver) -> bool:
        """Returns whether the preflight may go unchecked. Then `release` must follow."""
        with self._lock:
            if self._is_marked(address):
                return False
            if address not in self._taken and self._has_capacity():
                self._taken.add(address)
                return True
            waiter = _Waiter(driver)
            self._queues.setdefault(address, OrderedDict())[waiter] = None
        try:
            await waiter.event.wait(MAX_WAIT)
        except BaseException:
            if self._dequeue(address, waiter):
                self.release(address)
            raise
        return self._dequeue(address, waiter)

    def release(self, address: str) -> None:
        with self._lock:
            self._taken.remove(address)
            following = next((other for other in self._queues if other not in self._taken), None)
            if following is None or not self._has_capacity():
                return
            queue = self._queues.pop(following)
            waiter = queue.popitem(last=False)[0]
            if queue:  # at the end, so that a flood from one address does not keep the others waiting
                self._queues[following] = queue
            self._taken.add(following)
            waiter.has_turn = True
        waiter.wake()

    def mark_address(self, address: str) -> bool:
        """Returns whether this mark makes every address count as marked."""
        with self._lock:
            if self._is_marked(address):
                return False
            self._marks.add(address)
            self._marks_expire = clock() + ALL_MARKED_FOR
            is_last = len(self._marks) == MAX_MARKS
            queues = [self._queues.pop(other, ()) for other in (list(self._queues) if is_last else [address])]
        for queue in queues:
            for waiter in queue:
                waiter.wake()
        return is_last

    def _is_marked(self, address: str) -> bool:
        if len(self._marks) == MAX_MARKS and clock() >= self._marks_expire:
            self._marks.clear()
        return len(self._marks) == MAX_MARKS or address in self._marks

    def _has_capacity(self) -> bool:
        return len(self._marks | self._taken) < MAX_MARKS

    def _dequeue(self, address: str, waiter: _Waiter) -> bool:
        with self._lock:
            queue = self._queues.get(address)
            if queue is not None:
                queue.pop(waiter, None)
                if not queue:
                    del self._queues[address]
            return waiter.has_turn
