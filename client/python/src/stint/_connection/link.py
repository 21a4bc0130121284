"""A connection as the session sees it, and the I/O that the session asks for."""

import math
from collections import deque
from typing import Protocol

from .._errors import StintError
from .call import Call
from .endpoint import Node


class Link:
    """A connection, from its dial on."""

    def __init__(self, index: int, node: Node) -> None:
        self.index, self.node = index, node
        self.connected = False
        self.closed = False
        self.error: StintError | None = None  # why its dial could not begin; the next tick reports it
        self.has_decided = False  # it has carried a decision
        self.failing = False  # its last reply says that the node cannot decide
        self.silent_ticks = 0  # ticks for which it has owed a reply
        self.omit_options_until = -math.inf  # by the clock
        self.batch: deque[Call] = deque()  # the calls that it owes a reply
        self.to_retry: list[Call] = []  # those of the batch that the node could not decide


class Transport(Protocol):
    """What a session needs done. No method blocks or calls the session back before it returns."""

    def dial(self, link: Link) -> None:
        """Connects, and then serves the link through connected, take, replied and failed."""

    def wake_link(self, link: Link) -> None:
        """Has the link call take."""

    def close_link(self, link: Link) -> None: ...

    def start_ticks(self) -> None:
        """Calls tick every `interval` seconds until it returns False."""
