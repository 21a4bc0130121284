"""The FIFO queue for callers of `wait`."""

import math

from .._connection.call import Call
from .._connection.runtime import Event
from .._result import Result


class WaitQueue:
    """The callers that wait for one policy and key. Only the first sends checks.

    Each tier has its own queue, because a denial under one tier says nothing about another.
    """

    def __init__(self) -> None:
        self.deadlines: dict[Event, float] = {}  # each waiter's deadline, in order of arrival
        self.earliest = math.inf  # lower bound on all deadlines
        self.call: Call | None = None  # the first waiter's latest check
        self.denial: Result | None = None  # the latest denial
        self.until = -math.inf  # when the first caller checks again

    def first(self) -> Event:
        return next(iter(self.deadlines))

    def record_denial(self, denial: Result, until: float) -> None:
        """Records a denial that lasts until `until`, and wakes and removes the waiters with an earlier deadline."""
        self.denial, self.until = denial, until
        if self.earliest < until:
            for turn in [turn for turn, deadline in self.deadlines.items() if deadline < until]:
                del self.deadlines[turn]
                turn.set()
            self.earliest = min(self.deadlines.values())
