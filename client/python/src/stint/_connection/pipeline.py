"""A blocking connection for background work. It needs no event loop or extra thread, so it works during exit."""

import math
from collections.abc import Callable
from typing import Any

from hiredis import ReplyError

from .._errors import StintError, Unavailable
from .blocking import BlockingConnection
from .endpoint import Command, Node, check_handshake
from .replies import affects_some_keys, decode_error, decode_fallback, error_kind
from .resp import INCOMPLETE
from .session import BACKOFF, DIAL_TIMEOUT


class Pipeline:
    """Sends commands to one node until the node fails or cannot decide, and then fails over to the next."""

    def __init__(self, nodes: list[Node], clock: Callable[[], float]) -> None:
        self._nodes, self._clock = nodes, clock
        self._index = 0
        self._connection: BlockingConnection | None = None
        self._failure: StintError = Unavailable()
        self._backoff_until = -math.inf

    def connect(self) -> None:
        """Connects to the first node that works, or raises the last node's error."""
        if self._connection is not None:
            return
        if self._clock() < self._backoff_until:  # so that a burst of cancellations does not cause a burst of dials
            raise type(self._failure)(*self._failure.args)
        for _ in self._nodes:
            node = self._nodes[self._index]
            try:
                connection = self._connection = BlockingConnection(node, DIAL_TIMEOUT)
                connection.write(node.handshake)
                for command in node.handshake:
                    check_handshake(command, _read_reply(connection))
                return
            except Exception as error:
                self._fail_over(node.classify_error(error, connected=False))
        raise type(self._failure)(*self._failure.args)

    def end_backoff(self) -> None:
        self._backoff_until = -math.inf

    def discard_if_closed(self) -> None:
        """Discards an idle connection that the server has closed, so that the next commands are not left uncertain."""
        if self._connection is not None and self._connection.is_closed_by_peer():
            self.close()

    def round_trip(self, commands: list[Command]) -> list[tuple[Any, bool]]:
        """Returns each command's reply or StintError, and whether it may have been applied in spite of that error."""
        node, connection = self._nodes[self._index], self._connection
        assert connection is not None
        replies: list[Any] = []
        try:
            connection.write(commands)
            for _ in commands:
                replies.append(_decode_reply(_read_reply(connection)))
        except Exception as error:
            self._fail_over(node.classify_error(error, connected=True))
        else:
            undecided = [reply for reply in replies if type(reply) is Unavailable and not affects_some_keys(reply)]
            if undecided:
                self._fail_over(undecided[0])
        outcomes = [(reply, error_kind(reply) == "indeterminate") for reply in replies]
        return outcomes + [(self._failure, True)] * (len(commands) - len(replies))

    def close(self, reset: bool = False) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.close(reset)

    def _fail_over(self, failure: StintError) -> None:
        self.close(reset=True)
        self._index = (self._index + 1) % len(self._nodes)
        self._failure, self._backoff_until = failure, self._clock() + BACKOFF


def _read_reply(connection: BlockingConnection) -> Any:
    reply = connection.read_reply(DIAL_TIMEOUT)
    if reply is INCOMPLETE:
        raise TimeoutError("no reply")
    return reply


def _decode_reply(reply: Any) -> Any:
    # A failure mode's reply, marked as requested by HELLO FALLBACK.
    if type(reply) is list and len(reply) == 2 and type(reply[0]) is bytes:
        return decode_fallback(reply[0])
    return decode_error(str(reply)) if isinstance(reply, ReplyError) else reply
