"""Cuts one of two paths to a server for longer than a settled receipt lives, and audits the counts afterwards.

The reservations that were sent into the cut are resent on the other path, and settled. Unless the client has reset its
first connection, the kernel delivers them once more when the path is back, and no receipt stops them.
"""

import time

from lib.namespaces import Namespace
from lib.script import STINT, Command, Failure, attempts, run, wait_until
from lib.servers import PASSWORD, Server

from .install import Workspace
from .pressure_app import QUOTA, SET_POLICY, App
from .scene import Scene

PARTITION = 40  # seconds
CALLS = 8  # of each client
PORT = 6390
SHORTEST_FAILOVER = 0.04  # seconds


class Host(Namespace):
    def __init__(self, name: str, scene: Scene) -> None:
        super().__init__(name, scene)
        self.scene = scene

    def start_stint(self, ip: str, *options: str) -> None:
        command: Command = [*self.wrapper, STINT, "--addr", f"{ip}:{PORT}", "--requirepass-file", "password", "--log-level", "warn", *options]
        Server(self.scene, self.scene.directory, command).spawn().await_ready(lambda: self.list_sockets("-l", "sport", f":{PORT}"))

    def call_stint(self, *words: str) -> str:
        return run(self.scene.directory, *self.wrapper, STINT, "call", "--addr", f"127.0.0.1:{PORT}", "--password-file", "password", *words)


class Link:
    """A veth pair between the clients and the server."""

    def __init__(self, number: int, clients: Host, server: Host) -> None:
        self.device = f"veth{number}"
        self.clients = clients
        client_ip = f"10.0.{number}.1"
        server_ip = f"10.0.{number}.2"
        self.address = f"{server_ip}:{PORT}"
        self.peers = {clients: server_ip, server: client_ip}
        clients.run_ip(f"link add name {self.device} type veth peer name {self.device} netns {server.name}")
        for host, ip in (clients, client_ip), (server, server_ip):
            host.run_ip(f"address add {ip}/24 dev {self.device}")
            host.run_ip(f"link set {self.device} up")

    def drop_packets(self) -> None:
        """The receiver drops frames for a wrong MAC address. Unlike with a link that is down, the sender sees no error."""
        for host, peer in self.peers.items():
            host.run_ip(f"neighbour replace {peer} lladdr 02:00:00:00:00:01 dev {self.device}")

    def pass_packets(self) -> None:
        for host, peer in self.peers.items():
            host.run_ip(f"neighbour delete {peer} dev {self.device}")

    def count_unacknowledged(self) -> int:
        """The bytes that the clients' kernel still retransmits, also for closed sockets."""
        return sum(int(line.split()[2]) for line in self.clients.list_sockets("dst", self.address))


def await_decisions(app: App) -> None:
    for _ in attempts("a client to connect"):
        app.offer_calls("reserve", "first", CALLS, 1000)
        if app.read_tally().allowed == CALLS:
            return


def count_units(server: Host, key: str) -> int:
    remaining = server.call_stint("LIMIT", "api", key, "0", "PEEK").partition("remaining")[2].split()[0]
    return QUOTA - int(remaining)


def check(workspace: Workspace, scene: Scene) -> str:
    clients = Host("clients", scene)
    server = Host("server", scene)
    first = Link(1, clients, server)
    second = Link(2, clients, server)
    addresses = [first.address, second.address]
    (scene.directory / "password").write_text(PASSWORD)
    server.start_stint("0.0.0.0", "--dir", "data")
    server.call_stint(*SET_POLICY)

    second.drop_packets()  # so that everybody chooses the first
    clients.start_stint("127.0.0.1", "--upstream", ",".join(addresses), "--upstream-password-file", "password")
    apps = {kind: App(kind, addresses, workspace, scene, clients.wrapper) for kind in ("Go-Retry", "Limiter", "AsyncLimiter", "Node")}
    apps["sidecar"] = App("AsyncLimiter", [f"127.0.0.1:{PORT}"], workspace, scene, clients.wrapper)
    for app in apps.values():
        await_decisions(app)
    second.pass_packets()

    first.drop_packets()
    for name, app in apps.items():
        app.offer_calls("reserve", name, CALLS, 1000)
    time.sleep(PARTITION)
    for name, app in apps.items():
        tally = app.read_tally()
        if tally.allowed != CALLS or tally.longest < SHORTEST_FAILOVER:
            raise Failure(f"{name} has {tally}, want all calls allowed after a failover")
    first.pass_packets()
    wait_until("the end of all retransmissions", lambda: not first.count_unacknowledged())

    counts = {name: count_units(server, name) for name in apps}
    if set(counts.values()) != {CALLS}:
        raise Failure(f"each client has settled {CALLS} units, but the server has counted {counts}")
    return f"each of {len(apps)} clients is charged exactly {CALLS} units"
