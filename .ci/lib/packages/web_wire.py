"""The connections of the middleware table: the caller's to the app, and the app's to stint."""

import http.client
import io
import select
import socket
import struct
import time
from collections.abc import Sequence
from typing import NamedTuple, cast

from lib.proxy import Proxy
from lib.resp import Connection, read_value

PATIENCE = 10  # seconds for any one wait; only a failure takes it
CHECK_COMMANDS = {b"CHECK", b"LIMIT", b"LIMITALL"}
PROBE = [b"STINT-REQUIRE", b"0"]  # the key and the cost


def select_readable(sockets: Sequence[socket.socket], seconds: float) -> list[socket.socket]:
    """select.select takes no descriptor above 1,023, which the bursts of other checks cause."""
    poll = select.poll()
    for each in sockets:
        poll.register(each, select.POLLIN)
    ready = dict(poll.poll(seconds * 1000))
    return [each for each in sockets if each.fileno() in ready]


class StintConnection(Connection):
    """The runner's own connection to stint."""

    def __init__(self, port: int) -> None:
        super().__init__(port, PATIENCE)
        self.port = port

    def charges(self) -> dict[str, int]:
        """What is used of each counter that is in use."""
        fields = {key.decode(): self.call("INSPECT", key.decode()) for key in self.call("KEYS", "*")}
        used = {key: int(row[row.index(b"used") + 1]) for key, row in fields.items() if isinstance(row, list) and b"used" in row}
        return {key: units for key, units in used.items() if units}


class Relay(Proxy):
    """Stands between the app and stint. It counts checks, notes probes, can lose a reply, and can be cut."""

    def __init__(self, port: int, server: int) -> None:
        super().__init__(server, port)
        self.checks: list[list[bytes]] = []
        self.probed_at: dict[str, float] = {}  # for each policy, when the latest probe that has its reply was forwarded
        self.lose = b""  # the name of the next command whose reply is lost

    def relay(self, client: socket.socket, server: socket.socket) -> None:
        with client.makefile("rb") as commands, server.makefile("rb") as replies:
            while True:
                raw, words = read_value(commands)
                words = [word.upper() for word in words]
                is_check = words[0] in CHECK_COMMANDS and b"PEEK" not in words
                is_probe = is_check and words[2:4] == PROBE
                if is_check and not is_probe:
                    self.checks.append(words)
                forwarded_at = time.monotonic()
                server.sendall(raw)
                reply = read_value(replies)[0]
                if words[0] == self.lose:
                    self.lose = b""
                    return
                client.sendall(reply)
                if is_probe:
                    self.probed_at[words[1].decode().lower().partition("@")[0]] = forwarded_at


class Response(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    body: str
    broken: bool  # whether the body ends before its framing says so


class Received(io.BytesIO):
    """What http.client needs of a socket."""

    def makefile(self, mode: str) -> Received:
        return self


class Caller:
    """One request on a connection of its own."""

    def __init__(self, connection: socket.socket, request: bytes) -> None:
        self.socket, self.received, self.ended = connection, b"", False
        self.method = request.split()[0].decode()
        connection.sendall(request)

    def receive(self) -> None:
        try:
            data = self.socket.recv(65536)
        except ConnectionResetError:
            data = b""
        self.received, self.ended = self.received + data, not data
        if self.ended:
            self.socket.close()  # gunicorn waits for that before it accepts the next

    def hang_up(self) -> None:
        """Resets the connection, so that the app's next write fails."""
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.socket.close()

    def response(self) -> Response:
        while not self.ended:
            self.receive()
        if not self.received:
            return Response(0, http.client.HTTPMessage(), "", True)
        response = http.client.HTTPResponse(cast(socket.socket, Received(self.received)), method=self.method)
        response.begin()
        try:
            return Response(response.status, response.headers, response.read().decode(), False)
        except http.client.IncompleteRead as error:
            return Response(response.status, response.headers, error.partial.decode(), True)
