"""The running instances of stint.testing.Server, through which each finds the limiters that point at it.

A limiter is made after its test server has started, because the port is not known before.
"""

import math
import weakref
from typing import NamedTuple

from .._clock import clock
from .._connection.endpoint import Node
from .._connection.sockets import Address


class _Step(NamedTuple):
    at: float  # in clock time
    ns: int


class StoppedClock:
    """Follows the clock of a test server, on which time passes only in steps."""

    def __init__(self) -> None:
        self._steps: list[_Step] = []
        self.restarted_at = -math.inf  # in clock time

    def record_step(self, ns: int) -> None:
        self._steps.append(_Step(clock(), ns))

    def ms_since(self, moment: float) -> int:
        """Returns how far the server's clock has moved since `moment`, which is in clock time."""
        return sum(step.ns for step in self._steps if step.at >= moment) // 1_000_000

    def read(self) -> float:
        """Returns seconds from an arbitrary start."""
        return sum(step.ns for step in self._steps) / 1e9

    def restart(self) -> None:
        self._steps = []
        self.restarted_at = clock()


class Fixture:
    def __init__(self) -> None:
        self.clock = StoppedClock()
        # Drivers, backlogs and caches. They are listed instead of their limiters, which they can outlive.
        self.parts: weakref.WeakSet[object] = weakref.WeakSet()

    def list_parts[T](self, kind: type[T]) -> list[T]:
        return [part for part in self.parts if isinstance(part, kind)]


fixtures: dict[Address, Fixture] = {}


def find_fixture(nodes: list[Node]) -> Fixture | None:
    return fixtures.get(nodes[0].address)
