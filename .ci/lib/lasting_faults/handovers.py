"""The cases in which a leader must hand over because of its disk, those in which it must not, and the choice of its successor."""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from lib.script import Failure
from lib.syncs import delay_running_syncs

from .cases import GAP_BOUND, SYNC_MS, measure_gaps
from .cluster import RAFT_PORT, Cluster, Node, wait_for

SLOW_SYNC_MS = 700
WATCH_SECONDS = 20  # several times what a handover takes
BURST_SECONDS = 3  # of slow syncs, and then as long of quick ones
BURSTS = 5
BURSTS_BOUND = 20  # seconds
TRANSFERS = 12
IDLE_SECONDS = 0.5  # after which both followers have responded to several empty requests, equally fast
ROUND_TRIP_MS = 80
BUSY_PROCESSES_PER_CORE = 20


def expect_handovers(cluster: Cluster, want: int) -> None:
    handovers = sum(node.read_log().count("the disk of this leader is too slow") for node in cluster.nodes)
    if handovers != want:
        raise Failure(f"the nodes have logged {handovers} handovers, want {want}")


def slow_down_leader(cluster: Cluster, *, sync_ms: int = SLOW_SYNC_MS, every: int = 1, options: tuple[str, ...] = ()) -> str:
    """Only the leader's disk is slow. The slow node needs longer than the others, because it first stores its vote."""
    leader, *followers = cluster.nodes
    if options:
        cluster.restart_all(*options)
    delay_running_syncs(leader, sync_ms, every)
    gaps = measure_gaps(followers, time.monotonic())
    wait_for(leader.expect_decision, GAP_BOUND)
    expect_handovers(cluster, 1)
    return gaps


def slow_down_leader_in_bursts(cluster: Cluster) -> str:
    """No burst is long enough for a handover by itself. The bursts go on after the handover."""
    leader, follower, _ = cluster.nodes

    def run_bursts() -> None:
        for _ in range(BURSTS):
            tracer = delay_running_syncs(leader, SLOW_SYNC_MS)
            time.sleep(BURST_SECONDS)
            tracer.stop()
            time.sleep(BURST_SECONDS)

    with cluster.send_checks(), ThreadPoolExecutor(1) as pool:
        bursts = pool.submit(run_bursts)
        seconds = wait_for(partial(expect_new_leader, follower, leader), BURSTS_BOUND)
        term = follower.read_raft_info("term")
        bursts.result()
    expect_handovers(cluster, 1)
    if follower.read_raft_info("term") != term:
        raise Failure(f"the successor no longer leads in term {term}")
    return f"one handover, after {seconds:.1f} s"


def expect_new_leader(observer: Node, former: Node) -> None:
    if observer.call("RAFT", "LEADER")[:1] in ([], [former.name]):
        raise Failure(f"{observer.name} knows of no successor of {former.name}")


def transfer_beside_slow_follower(cluster: Cluster) -> str:
    """The two healthy nodes must pass the leadership back and forth. Each transfer finds equal logs."""
    leader, healthy, slow = cluster.nodes
    delay_running_syncs(slow, SYNC_MS)

    def expect_equal_logs() -> None:
        if len({node.read_raft_info("commit_index") for node in cluster.nodes}) > 1:
            raise Failure("the commit indexes differ")

    for number in range(1, TRANSFERS + 1):
        for _ in range(2):  # the first entry waits behind the slow node's vote, so only the second takes one sync
            wait_for(leader.expect_decision)
            wait_for(expect_equal_logs)
            time.sleep(IDLE_SECONDS)
        leader.call("RAFT", "TRANSFER")
        wait_for(partial(expect_new_leader, healthy, leader))
        if not healthy.is_leader():
            raise Failure(f"transfer {number} has gone to {slow.name}, whose disk is slow")
        leader, healthy = healthy, leader
    return f"all {TRANSFERS} transfers have gone to the healthy follower"


def watch_leader_stay(cluster: Cluster) -> str:
    """The first node must stay the leader of its term, under load."""
    leader = cluster.nodes[0]
    term = leader.read_raft_info("term")
    with cluster.send_checks():
        time.sleep(WATCH_SECONDS)
    expect_handovers(cluster, 0)
    if (leader.read_raft_info("state"), leader.read_raft_info("term")) != ("leader", term):
        raise Failure(f"{leader.name} no longer leads in term {term}")
    return f"no handover and no election in {WATCH_SECONDS} s"


def slow_down_two_disks(cluster: Cluster) -> str:
    leader, follower, healthy = cluster.nodes
    for node in leader, follower:
        delay_running_syncs(node, SLOW_SYNC_MS)
    figures = watch_leader_stay(cluster)
    healthy.expect_problem("--decision-timeout", *(f"{node.name} is waiting for its disk" for node in (leader, follower)))
    return figures


def slow_down_leader_without_follower(cluster: Cluster) -> str:
    leader, follower, dead = cluster.nodes
    dead.kill()
    delay_running_syncs(leader, SLOW_SYNC_MS)
    figures = watch_leader_stay(cluster)
    follower.expect_problem("--decision-timeout", f"{leader.name} is waiting for its disk", f"{dead.name} does not respond")
    return figures


def lengthen_round_trips(cluster: Cluster) -> str:
    """The decision timeout is below the round trip, so every commit is late, but no disk is slow."""
    hidden_port = RAFT_PORT + 1
    for node in cluster.nodes:
        node.kill()
        cluster.spawn(*node.host.wrapper, sys.executable, "-B", str(Path(__file__).with_name("relay.py")),
                      node.host.ip, str(RAFT_PORT), str(hidden_port), str(ROUND_TRIP_MS))
        node.options += ["--raft-addr", f"{node.host.ip}:{hidden_port}", "--raft-advertise", node.raft_addr]
    cluster.restart_all()
    watch_leader_stay(cluster)

    for node in cluster.nodes:
        node.kill()
    for node in cluster.nodes:
        node.options += ["--decision-timeout", f"{ROUND_TRIP_MS // 2}ms"]
        node.start()
    with cluster.send_checks():
        wait_for(lambda: cluster.nodes[0].expect_problem("commits take longer than --decision-timeout"))
        time.sleep(WATCH_SECONDS)
    expect_handovers(cluster, 0)
    return f"no handover in {WATCH_SECONDS} s with the default decision timeout, nor with one below the round trip"


def overload_cpus(cluster: Cluster) -> str:
    """A short form of make overload."""
    for _ in range(BUSY_PROCESSES_PER_CORE * (os.cpu_count() or 1)):
        cluster.spawn("sh", "-c", 'while kill -0 "$PPID"; do :; done')
    return watch_leader_stay(cluster)
