"""The order in which a session sends its calls."""

from collections import deque
from collections.abc import Iterator
from itertools import chain

from .call import Call

# Checks with a timeout that are sent for each call without one, while both kinds wait. Neither starves the other.
TIMED_WEIGHT = 3


class CallQueue:
    """Calls without a timeout wait apart for their first attempt, so that a batch job does not delay the middleware.

    Among the calls of each kind, the urgent ones go first.
    """

    def __init__(self) -> None:
        self.timed: deque[Call] = deque()  # also all retries, which must arrive while their receipts live
        self._urgent = 0  # the place in `timed` for the next urgent call
        self._untimed_urgent: deque[Call] = deque()
        self._untimed: deque[Call] = deque()
        self._overtakes = 0  # by checks with a timeout, since a call without one was last taken

    def __len__(self) -> int:
        return len(self.timed) + len(self._untimed_urgent) + len(self._untimed)

    def __iter__(self) -> Iterator[Call]:
        return chain(self.timed, self._untimed_urgent, self._untimed)

    def add_call(self, call: Call) -> bool:
        """Returns whether the queue was empty."""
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
