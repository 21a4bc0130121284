"""CORS preflights. A browser sends them by itself and without credentials, so they are free unless a handler runs."""

import asyncio
import contextlib
import functools
import itertools
import threading
from collections import OrderedDict
from collections.abc import Callable, Iterable

from ._asyncio import LoopDriver
from ._driver import Driver
from ._layers import Field
from ._request import Request

MAX_MARKS = 10_000
PATIENCE = 1.0  # seconds for which a preflight waits for its turn

# All that Starlette's CORS layer puts into a body.
STARLETTE_TEXTS = (
    b"OK",
    *(
        b"Disallowed CORS " + b", ".join(failures)
        for count in range(1, 5)
        for failures in itertools.combinations((b"origin", b"method", b"headers", b"private-network"), count)
    ),
)


def is_preflight(request: Request) -> bool:
    if request.method != "OPTIONS":
        return False
    headers = request.headers
    has_body = headers.get("content-length", "").strip("0 ") or "transfer-encoding" in headers
    has_credentials = "authorization" in headers or "cookie" in headers
    return "origin" in headers and "access-control-request-method" in headers and not has_body and not has_credentials


class Answer:
    """The head of the response to a preflight. `texts` are the bodies that a CORS layer may send."""

    def __init__(self, status: int, fields: Iterable[Field], texts: Iterable[bytes] = ()) -> None:
        self.status = status
        self.has_cors = False
        self._bodies: list[bytes] = []  # those with which it is free
        for name, value in fields:
            name = name.lower()
            varies = name == "vary" and "access-control-request-method" in value.lower()
            if varies or name == "access-control-allow-methods":
                self._bodies += [b"", *texts]
            if name == "allow" and 200 <= status < 300:
                self._bodies += [b"", value.encode("latin-1", "replace")]
            self.has_cors = self.has_cors or varies or name.startswith("access-control-allow-")

    def is_free(self, body: bytes, complete: bool) -> bool | None:
        """Returns None if more of the body must tell."""
        if self.status == 405:
            return True
        if complete:
            return body in self._bodies
        return None if any(free.startswith(body) for free in self._bodies) else False


class _Waiter:
    def __init__(self, driver: Driver) -> None:
        self.has_turn = False
        self.event = driver.event()
        self.wake: Callable[[], object] = self.event.set
        if isinstance(driver, LoopDriver):  # the turn may come from another thread
            self.wake = functools.partial(asyncio.get_running_loop().call_soon_threadsafe, self.event.set)


class Turns:
    """Lets an address have one unchecked preflight at a time, until one has reached a handler.

    So a flood runs the handler at most once beyond the limit, and the parallel preflights of a browser stay free.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._marks: OrderedDict[str, None] = OrderedDict()  # the least recently used first
        self._lines: dict[str, OrderedDict[_Waiter, None]] = {}  # of the addresses whose turn is taken

    async def take(self, address: str, driver: Driver) -> bool:
        """Returns whether the preflight may go unchecked. Then `release` must follow."""
        waiter = _Waiter(driver)
        with self._lock:
            if address in self._marks:
                self._marks.move_to_end(address)
                return False
            line = self._lines.get(address)
            if line is None:
                self._lines[address] = OrderedDict()
                return True
            line[waiter] = None
        try:
            await waiter.event.wait(PATIENCE)
        except BaseException:
            if self._leave_line(line, waiter):
                self.release(address)
            raise
        return self._leave_line(line, waiter)

    def release(self, address: str) -> None:
        with self._lock:
            line = self._lines[address]
            if line and address not in self._marks:
                woken = [line.popitem(last=False)[0]]
                woken[0].has_turn = True
            else:
                woken = list(self._lines.pop(address))
        for waiter in woken:
            with contextlib.suppress(RuntimeError):  # its event loop is closed
                waiter.wake()

    def mark(self, address: str) -> None:
        with self._lock:
            self._marks[address] = None
            self._marks.move_to_end(address)
            if len(self._marks) > MAX_MARKS:
                self._marks.popitem(last=False)

    def _leave_line(self, line: OrderedDict[_Waiter, None], waiter: _Waiter) -> bool:
        with self._lock:
            line.pop(waiter, None)
            return waiter.has_turn
