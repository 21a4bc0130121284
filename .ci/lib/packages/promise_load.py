"""The callers of the promise- checks, and the promise's rule for how long they may wait."""

import contextlib
import threading
import time
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection, HTTPException
from typing import NamedTuple

from lib.script import DEADLINE, Failure

# In seconds:
TIMEOUT = 5  # of the printed code; in Go, its Retry
PAUSE = 1.5 * TIMEOUT  # the longest pause that is "about timeout"; halfway to a second pause
SLOW = 1.5
STEADY_INTERVAL = 0.2
SEQUENTIAL_INTERVAL = 1.1  # so long that each request is a trial call of Go's circuit breaker

SLOW_SHARE = 0.05
LOADS = "steady", "sequential"


class Response(NamedTuple):
    process: str
    status: int | str  # or the error in place of a response
    sent: float
    received: float

    @property
    def wait(self) -> float:
        return self.received - self.sent


def fetch_index(port: int) -> Response:
    sent = time.monotonic()
    try:
        with contextlib.closing(HTTPConnection("127.0.0.1", port, timeout=DEADLINE)) as connection:
            connection.request("GET", "/", headers={"X-Api-Key": "key-1", "Connection": "close"})
            response = connection.getresponse()
            response.read()
    except (OSError, HTTPException) as error:
        return Response(str(port), type(error).__name__, sent, time.monotonic())
    return Response(response.headers.get("X-Worker", str(port)), response.status, sent, time.monotonic())


class Export:
    """A request for an export, which runs until finish sends its body."""

    def __init__(self, port: int, user: str) -> None:
        self.connection = HTTPConnection("127.0.0.1", port, timeout=DEADLINE)
        self.connection.request("POST", "/export", headers={"X-Api-Key": user, "Content-Length": "1", "Connection": "close"})

    def fileno(self) -> int:
        return int(self.connection.sock.fileno())

    def finish(self) -> int:
        self.connection.send(b".")
        return self.read_status()

    def read_status(self) -> int:
        with contextlib.closing(self.connection), self.connection.getresponse() as response:
            response.read()
            return response.status


class Load(contextlib.ExitStack):
    """Sends requests until the end of its block, and then waits for their responses.

    A steady load sends at a fixed rate, however many requests wait. A sequential one waits for each response.
    """

    def __init__(self, kind: str) -> None:
        super().__init__()
        self.kind = kind
        self.responses: list[Response] = []
        self.ended = threading.Event()
        self.pool = self.enter_context(ThreadPoolExecutor(int(DEADLINE / STEADY_INTERVAL)))

    def add_port(self, port: int) -> None:
        caller = threading.Thread(target=self.send_requests, args=(port,))
        caller.start()
        self.callback(caller.join)
        self.callback(self.ended.set)

    def send_requests(self, port: int) -> None:
        while not self.ended.is_set():
            request = self.pool.submit(lambda: self.responses.append(fetch_index(port)))
            if self.kind == "sequential":
                request.result()
            self.ended.wait(SEQUENTIAL_INTERVAL if self.kind == "sequential" else STEADY_INTERVAL)


def skip_pause(responses: Sequence[Response]) -> list[Response]:
    """Returns the responses that one process gave after its pause, which begins with its first slow request."""
    slow = [response.sent for response in responses if response.wait > SLOW]
    return [response for response in responses if not slow or response.received > min(slow) + PAUSE]


def judge_responses(responses: Sequence[Response], is_outage: bool) -> str:
    """The callers' key is spent, so 429 is a decision, and 200 is a request that has passed unlimited."""
    statuses = Counter(response.status for response in responses)
    wanted = 200 if is_outage else 429
    if wanted not in statuses or set(statuses) - {wanted, 429}:
        raise Failure(f"the statuses are {dict(statuses)}, want {wanted}")
    longest = max(response.wait for response in responses)
    if longest > PAUSE:
        raise Failure(f"a request waits for {longest:.1f} s")
    slow_in_all = 0
    later_in_all = 0
    for process in {response.process for response in responses}:
        later = skip_pause([response for response in responses if response.process == process])
        slow = [response.wait for response in later if response.wait > SLOW]
        if len(slow) > SLOW_SHARE * len(later):
            raise Failure(f"after its pause, {len(slow)} of a process's {len(later)} requests wait for {min(slow):.1f} to {max(slow):.1f} s")
        slow_in_all += len(slow)
        later_in_all += len(later)
    return f"longest wait {longest:.1f} s, then {slow_in_all} of {later_in_all} slow"
