"""A TCP proxy between a client and stint. Subclasses watch, delay or lose what passes."""

import contextlib
import socket
import threading

from lib.ports import free_port


def hang_up(*sockets: socket.socket) -> None:
    for s in sockets:
        with contextlib.suppress(OSError):
            s.shutdown(socket.SHUT_RDWR)


class Proxy:
    """Leads from port to target. It refuses connections until listen, and after refuse."""

    def __init__(self, target: int, port: int = 0) -> None:
        self.target = target
        self.port = port or free_port()
        self.clients: set[socket.socket] = set()
        self.listener: tuple[socket.socket, threading.Thread] | None = None

    def listen(self) -> None:
        listener = socket.create_server(("127.0.0.1", self.port))
        acceptor = threading.Thread(target=self.accept_clients, args=(listener,), daemon=True)
        acceptor.start()
        self.listener = listener, acceptor

    def refuse(self) -> None:
        """Open connections go on."""
        if self.listener:
            listener, acceptor = self.listener
            hang_up(listener)
            acceptor.join()

    def cut(self) -> None:
        self.refuse()
        hang_up(*self.clients.copy())

    def accept_clients(self, listener: socket.socket) -> None:
        with listener, contextlib.suppress(OSError):
            while True:
                client = listener.accept()[0]
                self.clients.add(client)
                threading.Thread(target=self.serve_client, args=(client,), daemon=True).start()

    def serve_client(self, client: socket.socket) -> None:
        with client, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.target)) as server:
            for s in client, server:
                s.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.relay(client, server)
        self.clients.remove(client)

    def relay(self, client: socket.socket, server: socket.socket) -> None:
        """Runs both directions until one ends."""
        def send_requests() -> None:
            with contextlib.suppress(OSError):
                self.forward_requests(client, server)
            hang_up(client, server)

        requests = threading.Thread(target=send_requests, daemon=True)
        requests.start()
        with contextlib.suppress(OSError):
            self.forward_replies(client, server)
        hang_up(client, server)
        requests.join()

    def forward_requests(self, client: socket.socket, server: socket.socket) -> None:
        while data := client.recv(65536):
            server.sendall(data)

    def forward_replies(self, client: socket.socket, server: socket.socket) -> None:
        while data := server.recv(65536):
            client.sendall(data)
