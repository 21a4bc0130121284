"""nginx, with the file of the gateway guide, in front of a cluster in the failure mode "error"."""

import hashlib
import itertools
import time
from functools import partial

from lib.gateways.backends import FILES
from lib.gateways.recipes import GATEWAYS, NGINX_MAIN, documented, replace
from lib.script import Failure, run
from lib.servers import Server

from .cluster import RAFT_PORT, Cluster, Node, wait_for
from .network import Host

BOUND = 6  # seconds
REQUESTS = 90
FLOOD = 3000  # requests, 50 at a time
LIMIT = 3
HTTP_PORT = 6380
RULES = f"rules:\n- {{name: key, key: 'header:X-Api-Key', limit: sliding-log {LIMIT} 24h}}\n"
API = "server { listen 127.0.0.1:8000; return 200; }\n"


class Gateway:
    """nginx on a host of its own, which reaches all nodes throughout."""

    def __init__(self, cluster: Cluster) -> None:
        self.host = Host("nginx", "10.0.0.100", cluster.bridge, cluster.cleanup)
        self.directory = cluster.directory
        text = (FILES / "nginx.conf").read_text().replace("#cluster ", "")
        for digit, node in zip("345", cluster.nodes):
            text = text.replace(f"127.0.0.1:6{digit}80", f"{node.host.ip}:{HTTP_PORT}")
        token = documented(r"\| nginx \| `([^`]*SECRET;)`")
        (self.directory / "nginx.conf").write_text(replace(text, r"location = /_stint \{", "location = /_stint {\n" + token) + API)
        (self.directory / "main.conf").write_text(NGINX_MAIN)
        server = Server(cluster.cleanup, self.directory, [*self.host.wrapper, *GATEWAYS["nginx"].command.split()], log="nginx.log")
        server.spawn().await_ready(lambda: self.host.list_sockets("-l", "sport", ":8080"))

    def send(self, key: str, count: int = 1, at_once: int = 1) -> list[str]:
        """Returns the statuses."""
        curl = "curl", "-s", "--no-progress-meter", "--noproxy", "*", "--parallel", "--parallel-max", str(at_once), "--output", "/dev/null"
        request = "--write-out", "%{http_code}\n", "--header", f"X-Api-Key: {key}", f"http://127.0.0.1:8080/[1-{count}]"
        return run(self.directory, *self.host.wrapper, *curl, *request).split()

    def expect_statuses(self, key: str, count: int, status: str) -> None:
        wrong = [got for got in self.send(key, count) if got != status]
        if wrong:
            raise Failure(f"{len(wrong)} of {count} requests of the key {key} get {wrong[0]}, want {status}")


def serve_checks(cluster: Cluster) -> None:
    """Restarts the nodes with the options that the guide names for real machines."""
    (cluster.directory / "token").write_text("SECRET")
    (cluster.directory / "rules.yaml").write_text(RULES)
    for node in cluster.nodes:
        node.kill()
        node.options += ["--http-addr", f"{node.host.ip}:{HTTP_PORT}", "--http-token-file", "token", "--rules", "rules.yaml"]
        node.start()
    cluster.elect_first_node()


def read_usage(node: Node, key: str) -> int:
    digest = hashlib.sha256(key.encode()).hexdigest()
    _allowed, limit, remaining, *_ = node.call("LIMIT", "@key", f"header:X-Api-Key(sha256)={digest}", "1", "PEEK")
    return int(limit) - int(remaining)


def cut_off_node(cluster: Cluster, index: int) -> str:
    """A node loses its peers, but not nginx."""
    serve_checks(cluster)
    gateway = Gateway(cluster)
    wait_for(partial(gateway.expect_statuses, "spent", REQUESTS, "429"))
    victim, healthy = cluster.nodes[index], cluster.nodes[2]
    since = time.monotonic()
    for address, port in itertools.product(("saddr", "daddr"), ("sport", "dport")):
        cluster.bridge.drop_packets(f"ip {address} {victim.host.ip} tcp {port} {RAFT_PORT}")

    early: list[str] = []
    while time.monotonic() - since < BOUND:
        early.append(f"early-{len(early)}")
        gateway.expect_statuses(early[-1], 1, "200")
    gateway.expect_statuses("spent", REQUESTS, "429")
    late = [f"late-{i}" for i in range(REQUESTS)]
    for key in late:
        gateway.expect_statuses(key, 1, "200")
    passed = gateway.send("spent", FLOOD, at_once=50).count("200")

    victim.expect_unready("")
    twice = [key for key in early + late if read_usage(healthy, key) > 1]
    free = [key for key in late if read_usage(healthy, key) == 0]
    if twice or free:
        raise Failure(f"charged twice: {twice}; not charged: {free}")
    return f"none of {REQUESTS} sequential requests of a spent key passes, and {passed} of {FLOOD} concurrent ones do"
