"""The cases. Each gets a healthy cluster that its first node leads, causes a fault that it never repairs, and returns its figures."""

import secrets
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from lib.script import Failure
from lib.servers import elect
from lib.syncs import delay_syncs

from .cluster import POLL_INTERVAL, RAFT_PORT, Cluster, Node, wait_for

# The bounds, in seconds.
UNREADY_BOUND = 5
TRANSFER_BOUND = 10
SNAPSHOT_BOUND = 20
BACKLOG_BOUND = 30
ELECTION_BOUND = 20
GAP_BOUND = 10

GAP_WINDOW = 15  # seconds; longer than GAP_BOUND, so that a gap without an end fails
MB = 1_000_000
VALUE_BYTES = 100_000
SYNC_MS = 400
LARGE_PACKET = 1200  # bytes


def block_leader_port(cluster: Cluster) -> str:
    """The followers hear their leader on its connections, but cannot call it on their own."""
    leader, *followers = cluster.nodes
    leader.expect_reason("ok", "api", "spent")
    since = time.monotonic()
    cluster.bridge.drop_packets(f"ip daddr {leader.host.ip} tcp dport {RAFT_PORT}")
    unready = max(wait_for(partial(node.expect_unready, leader.raft_addr), UNREADY_BOUND, since) for node in followers)
    for node in followers:
        node.expect_problem(leader.raft_addr)
    reported = wait_for(partial(leader.expect_problem, "RAFT TRANSFER", *(node.name for node in followers)), 2 * UNREADY_BOUND, since)

    since = time.monotonic()
    leader.call("RAFT", "TRANSFER")
    for node in followers:
        wait_for(node.expect_ready, TRANSFER_BOUND, since)
        denied = wait_for(partial(node.expect_reason, "quota", "api", "spent"), TRANSFER_BOUND, since)
    return f"the followers are unready after {unready:.1f} s, the leader says so after {reported:.1f} s, and they decide {denied:.1f} s after RAFT TRANSFER"


def write_values(leader: Node, total_bytes: int) -> None:
    for i in range(total_bytes // VALUE_BYTES):
        wait_for(partial(leader.call, "SET", f"value-{i}", secrets.token_urlsafe(VALUE_BYTES)[:VALUE_BYTES]))


def expect_received(node: Node, total_bytes: int) -> None:
    received = node.host.count_received_bytes()
    if received < total_bytes:
        raise Failure(f"{node.name} has received {received} bytes, want at least {total_bytes}")


def start_snapshot(cluster: Cluster, mbit: int) -> None:
    """The last node returns, and begins to receive a snapshot of 30 MB at so many Mbit/s."""
    leader, other, follower = cluster.nodes
    follower.kill()
    write_values(leader, 30 * MB)  # more than the log keeps after a snapshot
    for node in leader, other:
        node.call("RAFT", "SNAPSHOT")
    follower.host.limit_bandwidth(mbit)
    received = follower.host.count_received_bytes()
    follower.start()
    wait_for(partial(expect_received, follower, received + 2 * MB))


def silence_snapshot(cluster: Cluster) -> str:
    """A follower vanishes while it receives a snapshot, and returns at another address, as a rescheduled pod does."""
    follower = cluster.nodes[-1]
    start_snapshot(cluster, mbit=10)

    cluster.bridge.drop_packets(f"ip saddr {follower.host.ip}")
    cluster.bridge.drop_packets(f"ip daddr {follower.host.ip}")
    follower.kill()
    follower.host.restore_bandwidth()
    follower.host.set_ip("10.0.0.103")
    cluster.enroll(follower)
    follower.start()
    ready = wait_for(follower.expect_ready, SNAPSHOT_BOUND)
    snapshot_bytes = int(follower.read_raft_info("snapshot_bytes"))
    if snapshot_bytes < 30 * MB:
        raise Failure(f"{follower.name} is ready with a snapshot of {snapshot_bytes} bytes, so it has not installed the leader's")
    return f"ready after {ready:.1f} s, with a snapshot of {snapshot_bytes / MB:.0f} MB"


def send_backlog(cluster: Cluster, *, for_quorum: bool) -> str:
    """A follower has missed 5 MB of the log, and returns on a link of 5 Mbit/s."""
    leader, other, follower = cluster.nodes
    follower.kill()
    write_values(leader, 5 * MB)
    if for_quorum:
        other.kill()
    follower.host.limit_bandwidth(5)
    follower.start()
    try:
        seconds = wait_for(leader.expect_decision if for_quorum else follower.expect_ready, BACKLOG_BOUND)
    except Failure as failure:
        raise Failure(f"{failure}; {follower.host.count_received_bytes() / MB:.1f} MB have arrived") from None
    expect_received(follower, 5 * MB)
    return f"{'first decision' if for_quorum else 'ready'} after {seconds:.1f} s and {follower.host.count_received_bytes() / MB:.1f} MB"


def crash_with_slow_syncs(cluster: Cluster) -> str:
    """The leader crashes, and the disks of all survivors are slow."""
    leader, *survivors = cluster.nodes
    for node in survivors:
        node.kill()
        node.wrapper = *node.wrapper, *delay_syncs(SYNC_MS)
        node.start()
        wait_for(node.expect_ready)
    cluster.elect_first_node()
    commit = wait_for(leader.expect_decision)
    if commit < SYNC_MS / 1000:
        raise Failure(f"a commit took {commit:.3f} s, so strace does not delay the syncs")

    elect(leader, [leader])  # slow syncs can have cost it the leadership again
    term = int(leader.read_raft_info("term"))
    since = time.monotonic()
    leader.kill()
    decided = wait_for(survivors[0].expect_decision, ELECTION_BOUND, since)
    terms = int(survivors[0].read_raft_info("term")) - term
    if terms == 0:
        raise Failure(f"the decision needed no election, so {leader.name} did not lead when it crashed")
    return f"first decision after {decided:.1f} s, in term +{terms}"


def measure_gaps(nodes: list[Node], since: float) -> str:
    """Sends checks to each node for GAP_WINDOW seconds after a fault, and reports each node's longest time without a decision."""
    def measure_gap(node: Node) -> float:
        longest = 0.0
        decided = since
        while decided < since + GAP_WINDOW and not ended.wait(POLL_INTERVAL):
            gap = wait_for(node.expect_decision, GAP_BOUND, decided)
            longest = max(longest, gap)
            decided += gap
        return longest

    ended = threading.Event()
    with ThreadPoolExecutor(len(nodes)) as pool:
        try:
            gaps = list(pool.map(measure_gap, nodes))
        finally:
            ended.set()
    return "the longest gap is " + ", ".join(f"{gap:.1f} s on {node.name}" for node, gap in zip(nodes, gaps, strict=True))


def drop_large_packets(cluster: Cluster) -> str:
    """An MTU black hole at the leader passes heartbeats, but not the log entry of a long key."""
    leader, *followers = cluster.nodes
    for direction in "saddr", "daddr":
        cluster.bridge.drop_packets(f"ip {direction} {leader.host.ip} ip length > {LARGE_PACKET}")
    since = time.monotonic()
    try:
        leader.expect_reason("ok", "plenty", "k" * 2 * LARGE_PACKET)
    except Failure:
        return measure_gaps(followers, since)
    raise Failure("the leader has committed a large entry, so the bridge does not drop large packets")


def forget_connections(cluster: Cluster) -> str:
    """A firewall loses its state: every open Raft connection goes silent, and new ones work."""
    sockets = [line.split() for node in cluster.nodes for line in node.host.list_sockets("state", "established", "src", node.host.ip)]
    flows = ", ".join(f"{local}:{peer}".replace(":", " . ") for *_, local, peer in sockets)
    cluster.bridge.drop_packets(f"ip saddr . tcp sport . ip daddr . tcp dport {{ {flows} }}")
    return measure_gaps(cluster.nodes, time.monotonic())
