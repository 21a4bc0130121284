"""A connection for a thread or a greenlet."""

import contextlib
import os
import select
import socket
import ssl
from typing import Any

import hiredis

from .endpoint import Command, Node
from .resp import INCOMPLETE, READ_SIZE, feed_reader, pack_commands
from .sockets import open_socket, set_reset_on_close


class BlockingConnection:
    def __init__(self, node: Node, timeout: float) -> None:
        """Dials the node. `timeout` bounds the dial, the TLS handshake and each write."""
        self._timeout = timeout
        self._pid = os.getpid()
        self._reader = hiredis.Reader()
        self._sock = open_socket(node.address, timeout)
        if node.tls:
            with self._sock as plain:  # closes it after an error; otherwise the TLS socket has taken its descriptor
                self._sock = node.tls.load_context().wrap_socket(plain, server_hostname=node.tls.host)

    def write(self, commands: list[Command]) -> None:
        self._check_process()
        self._sock.settimeout(self._timeout)
        self._sock.sendall(pack_commands(commands))
        self._sock.setblocking(False)

    def read_reply(self, timeout: float) -> Any:
        """Returns the next reply, or INCOMPLETE if nothing arrives for `timeout` seconds."""
        while (reply := self._reader.gets()) is INCOMPLETE and self._wait_for_input(timeout):
            self._check_process()
            with contextlib.suppress(BlockingIOError, ssl.SSLWantReadError):  # such as half of a TLS record
                feed_reader(self._reader, self._sock.recv(READ_SIZE))
        return reply

    def is_closed_by_peer(self) -> bool:
        """Whether the server has closed an idle connection. No reply is due, so any input means that."""
        return self._wait_for_input(0)

    def close(self, reset: bool) -> None:
        """In a forked child, only the file descriptor is closed."""
        if os.getpid() == self._pid and not reset:
            set_reset_on_close(self._sock, False)
            with contextlib.suppress(OSError):  # close alone sends no FIN while a child has the descriptor
                self._sock.shutdown(socket.SHUT_RDWR)
        with contextlib.suppress(OSError):
            self._sock.close()

    def _wait_for_input(self, timeout: float) -> bool:
        if not hasattr(select, "poll"):  # as on Windows. Elsewhere, select fails for descriptors from 1024 on
            return bool(select.select([self._sock], [], [], timeout)[0])
        poller = select.poll()
        poller.register(self._sock, select.POLLIN)
        return bool(poller.poll(timeout * 1000))

    def _check_process(self) -> None:
        """A greenlet survives a fork. If its copy took a reply, the parent would pass later ones to the wrong calls."""
        if os.getpid() != self._pid:
            raise ConnectionError("the connection belongs to the parent process")
