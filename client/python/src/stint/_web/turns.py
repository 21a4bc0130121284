"""Limits how many preflights run unchecked. Any of them may run a handler, which only its response reveals."""

import asyncio
import contextlib
import functools
import threading
from collections import OrderedDict
from collections.abc import Callable

from .._calls.driver import Driver, LoopDriver
from .._clock import clock

# Max addresses that are marked or hold a turn. It bounds how many handlers a caller can run unchecked by rotating
# addresses.
MAX_MARKS = 16
ALL_MARKED_FOR = 3600.0  # seconds for which every address counts as marked once MAX_MARKS is reached
MAX_WAIT = 1.0  # seconds for which a preflight waits for its turn


class _Waiter:
    def __init__(self, driver: Driver) -> None:
        self.has_turn = False
        self.event = driver.new_event()
        self._set: Callable[[], object] = self.event.set
        if isinstance(driver, LoopDriver):  # another thread may wake this waiter
            self._set = functools.partial(asyncio.get_running_loop().call_soon_threadsafe, self.event.set)

    def wake(self) -> None:
        with contextlib.suppress(RuntimeError):  # its event loop is closed
            self._set()


class PreflightTurns:
    """Lets each address run one unchecked preflight at a time, which is called its turn.

    Once a preflight reaches a handler, the address is marked, and its later preflights are checked first. So a flood
    runs the handler at most once beyond the limit, while a browser's parallel preflights stay free.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._marks: set[str] = set()
        self._marks_expire = 0.0  # when the marks are cleared, if there are MAX_MARKS of them
        self._taken: set[str] = set()
        # Waiters by address; no queue is empty.
        self._queues: OrderedDict[str, OrderedDict[_Waiter, None]] = OrderedDict()

    async def take(self, address: str, driver: Driver) -> bool:
        """Waits for the address's turn. If this returns True, the preflight runs unchecked and must call `release`."""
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
            if queue:  # move the address to the back, so that a flood from one address does not starve the others
                self._queues[following] = queue
            self._taken.add(following)
            waiter.has_turn = True
        waiter.wake()

    def mark_address(self, address: str) -> bool:
        """Marks an address, so that its later preflights are checked before they run.

        Returns True if this call reaches MAX_MARKS, which makes every address count as marked.
        """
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
