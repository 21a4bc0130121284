"""A proxy that gives a server a capacity so low that a small machine can offer a multiple of it."""

import contextlib
import socket
import threading
import time

from lib.proxy import Proxy
from lib.resp import read_value

from .scene import Scene

CATCH_UP = 0.02  # seconds of unused capacity that are kept, because a sleep ends late


class Bottleneck(Proxy):
    """Passes on so many commands a second, from each connection in turn. The others wait in their sockets, as at a busy server."""

    def __init__(self, server: int, capacity: int, scene: Scene) -> None:
        super().__init__(server)
        self.capacity = capacity
        self.lock = threading.Lock()
        self.last_turn = 0.0
        self.listen()
        scene.callback(self.refuse)

    def forward_requests(self, client: socket.socket, server: socket.socket) -> None:
        with contextlib.suppress(ValueError), client.makefile("rb") as stream:  # a client may hang up within a command
            while True:
                command, _ = read_value(stream)
                self.await_turn()
                server.sendall(command)

    def await_turn(self) -> None:
        with self.lock:
            now = time.monotonic()
            self.last_turn = max(self.last_turn + 1 / self.capacity, now - CATCH_UP)
            wait = self.last_turn - now
        time.sleep(max(wait, 0))
