"""A sidecar in front of a cluster, on a host of its own."""

import time
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial

from lib.script import Failure

from .cluster import Cluster, Node, wait_for
from .network import Host

BOUND = 5  # seconds
WINDOW = 8  # seconds after the fault in which checks are sent
CHECK_INTERVAL = 0.2  # seconds; too long for the key to become hot, so the sidecar forwards every check
CLIENT_PORT = 6390
SILENCE = "has received nothing"
LOG_LINE = "a connection to the upstream is silent"


def start_sidecar(cluster: Cluster) -> Node:
    host = Host("sidecar", "10.0.0.100", cluster.bridge, cluster.cleanup)
    upstream = ",".join(f"{node.host.ip}:{CLIENT_PORT}" for node in cluster.nodes)
    return Node(cluster.cleanup, cluster.directory, "sidecar", host, cluster.nodes[0].binary, "--upstream", upstream).start()


def list_upstream_ports(sidecar: Node) -> set[str]:
    """Returns the local ports of the connections to the upstream."""
    sockets = [line.split() for line in sidecar.host.list_sockets("state", "established", "dport", f":{CLIENT_PORT}")]
    return {local.partition(":")[2] for *_, local, _peer in sockets}


def serve_sidecars(cluster: Cluster) -> None:
    for node in cluster.nodes:
        node.kill()
        node.options += ["--addr", f"{node.host.ip}:{CLIENT_PORT}", "--protected-mode", "no"]
        node.start()
    cluster.elect_first_node()


def open_check_connection(sidecar: Node) -> str:
    """Sends the sidecar's first check, and returns the local port of the connection that carries it."""
    before = list_upstream_ports(sidecar)
    sidecar.expect_decision()
    opened = list_upstream_ports(sidecar) - before
    if not opened:
        raise Failure("the first check has opened no connection")
    # A slow check also opens a connection for probes, which has sent only HELLO.
    sockets = {port: " ".join(sidecar.host.list_sockets("--info", "sport", f":{port}")) for port in opened}
    return max(opened, key=lambda port: int(sockets[port].partition("bytes_sent:")[2].split()[0]))


def drop_check_connection(cluster: Cluster) -> str:
    """The connection that carries the checks goes silent, while those for polls and probes work."""
    serve_sidecars(cluster)
    sidecar = start_sidecar(cluster)
    wait_for(sidecar.expect_ready)
    port = open_check_connection(sidecar)
    cluster.bridge.drop_packets(f"ip saddr {sidecar.host.ip} tcp sport {port}")
    cluster.bridge.drop_packets(f"ip daddr {sidecar.host.ip} tcp dport {port}")
    since = time.monotonic()

    def time_decision() -> float:
        sidecar.expect_decision()
        return time.monotonic() - since

    # Each check has its own thread, because the checks on the silent connection keep waiting.
    checks: list[Future[float]] = []
    with ThreadPoolExecutor(int(WINDOW / CHECK_INTERVAL) + 2) as pool:
        unready = pool.submit(wait_for, partial(sidecar.expect_unready, SILENCE), BOUND, since)
        while time.monotonic() - since < WINDOW:
            checks.append(pool.submit(time_decision))
            time.sleep(CHECK_INTERVAL)

    first = next((i for i, check in enumerate(checks) if not check.exception()), None)
    if first is None:
        raise Failure(f"none of {len(checks)} checks in {WINDOW} s is decided, and /readyz responds with {sidecar.probe_readiness()[0]}")
    if first == 0:
        raise Failure("the first check is decided, so the bridge does not drop its connection")
    decided = min(check.result() for check in checks[first:])  # raises if a later check is undecided
    if decided > BOUND:
        raise Failure(f"the first decision took {decided:.1f} s, want at most {BOUND} s")
    sidecar.expect_unready(SILENCE)
    sidecar.expect_problem(SILENCE)
    lines = sidecar.read_log().count(LOG_LINE)
    if lines != 1:
        raise Failure(f"the log has {lines} lines with {LOG_LINE!r}, want 1")
    return f"unready after {unready.result():.1f} s; the first decision after {decided:.1f} s, and all {len(checks) - first} checks from then on are decided"
