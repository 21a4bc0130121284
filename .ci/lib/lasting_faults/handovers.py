"""The cases in which a leader must hand over because of its disk, and those in which it must not."""

import os
import sys
import time
from pathlib import Path

from lib.script import Failure

from .cases import GAP_BOUND, measure_gaps
from .cluster import RAFT_PORT, Cluster, wait_for
from .disks import slow_down

SLOW_SYNC_MS = 700
WATCH_SECONDS = 20  # several times what a handover takes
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
    slow_down(cluster, leader, sync_ms, every)
    gaps = measure_gaps(followers, time.monotonic())
    wait_for(leader.expect_decision, GAP_BOUND)
    expect_handovers(cluster, 1)
    return gaps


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
        slow_down(cluster, node, SLOW_SYNC_MS)
    figures = watch_leader_stay(cluster)
    healthy.expect_problem("--decision-timeout", *(f"{node.name} is waiting for its disk" for node in (leader, follower)))
    return figures


def slow_down_leader_without_follower(cluster: Cluster) -> str:
    leader, follower, dead = cluster.nodes
    dead.kill()
    slow_down(cluster, leader, SLOW_SYNC_MS)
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
        node.options = ["--raft-addr", f"{node.host.ip}:{hidden_port}", "--raft-advertise", node.raft_address]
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
