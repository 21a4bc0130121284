"""Which node gets a check. Three relays to one stint stand for the nodes, so that a node can crash at an exact moment."""

import contextlib
import pathlib
import select
import socket
import threading

from lib.ports import free_port
from lib.script import Failure

from .backends import start_api, start_stint
from .checks import Caller, Report
from .cluster import GATEWAY_NAMES, STREAK, await_denials, send
from .nodes import start_node, write_limits
from .recipes import start_gateway

FATAL_KEY = "fatal-key"


class Relay:
    """Forwards connections to a port. When a check has FATAL_KEY, the relay closes all its sockets, like a node that crashes."""

    def __init__(self, stack: contextlib.ExitStack, target: int) -> None:
        self.port = free_port()
        self.target = target
        self.crashed = False
        self.start()
        stack.callback(self.stop)

    def start(self) -> None:
        self.stopped = False
        self.thread = threading.Thread(target=self.forward, args=[socket.create_server(("127.0.0.1", self.port))])
        self.thread.start()

    def stop(self) -> None:
        self.stopped = True
        self.thread.join()

    def forward(self, listener: socket.socket) -> None:
        peers: dict[socket.socket, socket.socket] = {}
        while not self.stopped:
            for source in select.select([listener, *peers], [], [], 0.02)[0]:
                if source is listener:
                    gateway = listener.accept()[0]
                    stint = socket.create_connection(("127.0.0.1", self.target))
                    peers |= {gateway: stint, stint: gateway}
                elif source in peers and not self.copy_data(source, peers[source]):
                    destination = peers.pop(source)
                    del peers[destination]
                    source.close()
                    destination.close()
        for each in listener, *peers:
            each.close()

    def copy_data(self, source: socket.socket, destination: socket.socket) -> bool:
        """Returns whether the connection is still open."""
        try:
            data = source.recv(65536)
            if FATAL_KEY.encode() in data:
                self.crashed = True
                self.stopped = True
            else:
                destination.sendall(data)
        except ConnectionError:
            return False
        return bool(data)


def require_denials(caller: Caller) -> None:
    statuses = [send(caller, "spent").status for _ in range(STREAK)]
    if set(statuses) != {429}:
        raise Failure(f"a spent key gets {statuses}")


def check_crash(caller: Caller, relays: list[Relay]) -> None:
    await_denials(caller, "spent")  # this also leaves idle connections, on which HTTP clients like to resend
    status = send(caller, FATAL_KEY).status
    reached = sum(relay.crashed for relay in relays)
    if (status, reached) != (200, 1):
        raise Failure(f"the check reaches {reached} nodes, and the status is {status}, want 1 and 200")


def check_refused_connection(caller: Caller, relays: list[Relay]) -> None:
    for relay in sorted(relays, key=lambda relay: relay.crashed)[1:]:
        relay.stop()
    require_denials(caller)


def check_return(caller: Caller, relays: list[Relay]) -> None:
    for relay in relays:
        relay.stop()
    await_denials(caller, "login", 503)
    relays[1].start()
    require_denials(caller)


def test(stack: contextlib.ExitStack, folder: pathlib.Path, report: Report) -> None:
    options = write_limits(folder)
    _, ports = start_stint(stack, folder, folder / "rules.yaml", folder / "envoy-rules.yaml", "--policies", folder / "policies.yaml")
    ports["8000"] = start_api(stack).server_port
    isolated: dict[str, int] = {}  # the ports of a node that finds no peers
    start_node(stack, folder, "3", isolated, options)

    for name in GATEWAY_NAMES:
        usual = "6382" if name == "Envoy" else "6380"
        with contextlib.ExitStack() as inner:
            relays = [Relay(inner, ports[usual]) for _ in range(3)]
            relayed = ports | {f"6{digit}8{last}": relay.port for digit, relay in zip("345", relays) for last in "02"}
            if name != "Caddy":
                caller = Caller(name, start_gateway(inner, name, [], relayed | {usual: isolated[usual]}, folder), 0, 1)
                report(f"{name} avoids a node that is cut off", await_denials, caller, "spent")
            caller = Caller(name, start_gateway(inner, name, [], relayed, folder), 0, 1)
            report(f"{name} does not resend a check after a crash", check_crash, caller, relays)
            if name != "Caddy":  # Caddy cannot tell a refused connection from a refused resend
                report(f"{name} tries the next node if a connection is refused", check_refused_connection, caller, relays)
            if name == "nginx":  # the others wait for a health check
                report("nginx uses a node at once after all have failed", check_return, caller, relays)
