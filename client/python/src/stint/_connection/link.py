"""The session's state for a connection, and the interface through which the session does I/O."""

from collections import deque
from typing import Protocol

from .._errors import StintError
from .call import Call
from .endpoint import Node


class Link:
    """The state of one connection, from the start of the dial until it is closed."""

    def __init__(self, index: int, node: Node) -> None:
        self.index, self.node = index, node
        self.connected = False
        self.closed = False
        self.error: StintError | None = None  # why the dial could not start; reported at the next tick
        self.has_decided = False  # the node has decided a call on this connection
        self.failing = False  # the last reply said that the node cannot decide
        self.silent_ticks = 0  # ticks spent waiting for the next reply
        self.batch: deque[Call] = deque()  # calls in flight, in the order of their replies
        self.to_retry: list[Call] = []  # undecided calls, requeued when the batch is complete


class Transport(Protocol):
    """The I/O and timers that a session needs. No method blocks or calls back into the session before returning."""

    def dial(self, link: Link) -> None:
        """Connects, and then calls the session's on_connected, take_batch, on_reply and on_link_failed."""

    def wake_link(self, link: Link) -> None:
        """Wakes the link's thread or task, so that it calls Session.take_batch."""

    def close_link(self, link: Link) -> None: ...

    def start_ticks(self) -> None:
        """Calls tick every `interval` seconds until it returns False."""
