"""The order in which the callers of `wait` take their turns."""

import math

from .._connection.call import Call
from .._connection.runtime import Event
from .._result import Result


class WaitQueue:
    """The callers that wait for one policy and key. Only the first sends checks.

    Each tier has a line of its own, because a denial under one says nothing about another.
    """

    def __init__(self) -> None:
        self.deadlines: dict[Event, float] = {}  # in the order of arrival
        self.earliest = math.inf  # no deadline is earlier
        self.call: Call | None = None  # the first caller's latest
        self.denial: Result | None = None  # the latest
        self.until = -math.inf  # when the first caller checks again

    def first(self) -> Event:
        return next(iter(self.deadlines))

    def record_denial(self, denial: Result, until: float) -> None:
        """Wakes the callers whose turn cannot come in time, and takes them out of the line."""
        self.denial, self.until = denial, until
        if self.earliest < until:
            for turn in [turn for turn, deadline in self.deadlines.items() if deadline < until]:
                del self.deadlines[turn]
                turn.set()
            self.earliest = min(self.deadlines.values())
