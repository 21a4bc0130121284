"""A blocking connection for background work. It needs no event loop or extra thread, so it works during exit."""

import math
from collections.abc import Callable
from typing import Any

import redis.connection
from redis.exceptions import ResponseError

from .._errors import StintError, Unavailable
from .endpoint import Command, Node, check_handshake, close_connection, set_reset_on_close
from .replies import affects_some_keys, decode_error, decode_fallback, error_kind
from .session import BACKOFF, DIAL_TIMEOUT


class Pipeline:
    """Sends commands to one node until the node fails or cannot decide, and then fails over to the next."""

    def __init__(self, nodes: list[Node], clock: Callable[[], float]) -> None:
        self._nodes, self._clock = nodes, clock
        self._index = 0
        self._connection: Any = None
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
                self._connection = node.new_connection(
                    redis.connection, socket_timeout=DIAL_TIMEOUT, socket_connect_timeout=DIAL_TIMEOUT
                )
                self._connection.connect()
                set_reset_on_close(self._connection._sock, True)
                self._write(node.handshake)
                for command in node.handshake:
                    check_handshake(command, self._read())
                return
            except Exception as error:
                self._fail_over(node.classify_error(error, connected=False))
        raise type(self._failure)(*self._failure.args)

    def discard_if_closed(self) -> None:
        """Discards an idle connection that the server has closed, before a command that cannot be resent is lost."""
        try:
            closed = self._connection is not None and self._connection.can_read(0)  # no reply is due
        except (redis.RedisError, OSError):
            closed = True
        if closed:
            self.close()

    def round_trip(self, commands: list[Command]) -> list[tuple[Any, bool]]:
        """Returns each command's reply or StintError, and whether it may have been applied in spite of that error."""
        node = self._nodes[self._index]
        replies: list[Any] = []
        try:
            self._write(commands)
            for _ in commands:
                replies.append(_decode_reply(self._read()))
        except Exception as error:
            self._fail_over(node.classify_error(error, connected=True))
            # After a fork, the child's copy of this greenlet may have consumed some of the replies.
            if isinstance(error, redis.TimeoutError):
                replies.clear()
        else:
            undecided = [reply for reply in replies if type(reply) is Unavailable and not affects_some_keys(reply)]
            if undecided:
                self._fail_over(undecided[0])
        outcomes = [(reply, error_kind(reply) == "indeterminate") for reply in replies]
        return outcomes + [(self._failure, True)] * (len(commands) - len(replies))

    def close(self, reset: bool = False) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            close_connection(connection, reset)

    def _fail_over(self, failure: StintError) -> None:
        self.close(reset=True)
        self._index = (self._index + 1) % len(self._nodes)
        self._failure, self._backoff_until = failure, self._clock() + BACKOFF

    def _write(self, commands: list[Command]) -> None:
        self._connection.send_packed_command([b"".join(self._connection.pack_commands(commands))])

    def _read(self) -> Any:
        try:
            return self._connection.read_response(disconnect_on_error=False)
        except ResponseError as error:
            return error


def _decode_reply(reply: Any) -> Any:
    # A failure mode's reply, marked as requested by HELLO FALLBACK.
    if type(reply) is list and len(reply) == 2 and type(reply[0]) is bytes:
        return decode_fallback(reply[0])
    return decode_error(str(reply)) if isinstance(reply, ResponseError) else reply
