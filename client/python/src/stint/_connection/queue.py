"""The order in which a session sends its calls."""

from collections import deque
from collections.abc import Iterator
from itertools import chain

from .call import Call

# While calls with and without a timeout are both queued, this many checks with a timeout are sent for each call without
# one, so that neither kind starves.
TIMED_WEIGHT = 3


class CallQueue:
    """The calls that wait to be sent.

    Calls without a timeout have separate queues for their first attempt, so that a batch job does not delay the
    middleware. Within each kind, urgent calls go first.
    """

    def __init__(self) -> None:
        # Calls with a timeout, and all retries, which must arrive before their receipts expire.
        self.timed: deque[Call] = deque()
        self._urgent = 0  # index in `timed` for the next urgent call
        self._untimed_urgent: deque[Call] = deque()
        self._untimed: deque[Call] = deque()
        self._overtakes = 0  # checks with a timeout taken since the last call without a timeout

    def __len__(self) -> int:
        return len(self.timed) + len(self._untimed_urgent) + len(self._untimed)

    def __iter__(self) -> Iterator[Call]:
        return chain(self.timed, self._untimed_urgent, self._untimed)

    def add_call(self, call: Call) -> bool:
        """Queues a call, and returns whether the queue was empty before."""
        was_empty = not (self._untimed or self.timed or self._untimed_urgent)
        if not call.has_timeout:
            (self._untimed_urgent if call.urgent else self._untimed).append(call)
        elif call.urgent:
            self.timed.insert(self._urgent, call)
            self._urgent += 1
        else:
            self.timed.append(call)
        return was_empty

    def take_next(self, max_size: float) -> Call | None:
        """Returns None if the queue is empty, or if its next call is larger than `max_size`."""
        timed = self.timed
        untimed = self._untimed_urgent or self._untimed
        contended = untimed and timed and timed[0].sent_at is None and not timed[0].urgent
        lane = untimed if not timed or (contended and self._overtakes >= TIMED_WEIGHT) else timed
        if not lane or lane[0].size > max_size:
            return None
        if contended:
            self._overtakes = self._overtakes + 1 if lane is timed else 0
        call = lane.popleft()
        if self._urgent:
            self._urgent = self._urgent - 1 if timed and timed[0].urgent else 0
        return call

    def take_all(self) -> list[Call]:
        calls = list(self)
        for lane in self.timed, self._untimed_urgent, self._untimed:
            lane.clear()
        self._urgent = 0
        return calls
