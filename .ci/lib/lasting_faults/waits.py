"""The cases in which a node waits for its disk or a snapshot. stint status and /readyz must say so, and not blame the network."""

import time
from functools import partial

from lib.script import Failure
from lib.syncs import delay_running_syncs

from .cases import start_snapshot
from .cluster import Cluster, Node, wait_for
from .disks import move_to_own_disk
from .handovers import SLOW_SYNC_MS, expect_handovers

# The bounds, in seconds.
UNREADY_BOUND = 3
DIAGNOSIS_BOUND = 10
REPORT_BOUND = 1
EXIT_BOUND = 35  # a write may hang for 20 s, and the shutdown for 10 s

SNAPSHOT_MBIT = 20  # a snapshot then takes about 13 s
DISK = "waiting for its disk"
SNAPSHOT = "installing a snapshot"
WRONG_DIAGNOSES = "cannot reach", "does not respond", "NOT ALIVE", "may not be alive", "unreachable", "--raft-advertise", "firewall"


def read_diagnosis(node: Node, wait: str) -> str:
    """Returns what stint status and /readyz say. A node that has just found a leader first needs the reply to its report."""
    since = time.monotonic()
    text = node.expect_problem(wait)
    while "try again in a moment" in text and time.monotonic() - since < REPORT_BOUND:
        text = node.expect_problem(wait)
    return text + node.probe_readiness()[1]


def expect_diagnosis(nodes: list[Node], waiting: Node, wait: str) -> None:
    for node in nodes:
        text = read_diagnosis(node, wait)
        if f"{waiting.name} is {wait}" not in text or any(words in text for words in WRONG_DIAGNOSES):
            raise Failure(f"{waiting.name} is {wait}, but {node.name} says:\n{text}")
    waiting.expect_unready(wait)


def watch_diagnosis(cluster: Cluster, waiting: Node, wait: str, seconds: int) -> str:
    """Every node must name the wait soon, and then keep naming it for the given time."""
    expect = partial(expect_diagnosis, cluster.nodes, waiting, wait)
    named = wait_for(expect, DIAGNOSIS_BOUND)
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        expect()
    return f"every node names the wait after {named:.1f} s, and for the next {seconds} s"


def install_slow_snapshot(cluster: Cluster) -> str:
    follower = cluster.nodes[-1]
    start_snapshot(cluster, SNAPSHOT_MBIT)
    figures = watch_diagnosis(cluster, follower, SNAPSHOT, 6)
    wait_for(follower.expect_ready)
    return figures


def hang_during_snapshot(cluster: Cluster) -> str:
    follower = cluster.nodes[-1]
    freeze = move_to_own_disk(cluster, follower)
    start_snapshot(cluster, SNAPSHOT_MBIT)
    freeze()
    logged = wait_for(partial(follower.expect_logged, "the disk hangs during a snapshot"), DIAGNOSIS_BOUND)
    return f"logged after {logged:.1f} s; {watch_diagnosis(cluster, follower, DISK, 6)}"


def hang_leader(cluster: Cluster) -> str:
    leader, *followers = cluster.nodes
    freeze = move_to_own_disk(cluster, leader)
    with cluster.send_checks():
        since = time.monotonic()
        freeze()
        unready = wait_for(partial(leader.expect_unready, DISK), UNREADY_BOUND, since)
        decided = max(wait_for(node.expect_decision, DIAGNOSIS_BOUND, since) for node in followers)
        figures = watch_diagnosis(cluster, leader, DISK, 8)
    wait_for(partial(leader.expect_logged, "no acknowledged decision is lost"), EXIT_BOUND, since)
    return f"unready after {unready:.1f} s, the others decide after {decided:.1f} s; {figures}"


def hang_follower(cluster: Cluster) -> str:
    follower = cluster.nodes[-1]
    freeze = move_to_own_disk(cluster, follower)
    with cluster.send_checks():
        freeze()
        return watch_diagnosis(cluster, follower, DISK, 8)


def slow_down_one_disk(cluster: Cluster, *, index: int) -> str:
    """Each sync takes three election timeouts."""
    with cluster.send_checks():
        delay_running_syncs(cluster.nodes[index], 3000)
        return watch_diagnosis(cluster, cluster.nodes[index], DISK, 30)


def slow_down_all_disks(cluster: Cluster) -> str:
    """No leader lasts, because the followers' syncs outlast its lease."""
    def expect_disks_named() -> None:
        for node in cluster.nodes:
            text = read_diagnosis(node, DISK)
            if any(words in text for words in WRONG_DIAGNOSES):
                raise Failure(f"{node.name} says:\n{text}")

    seconds = 40
    with cluster.send_checks():
        for node in cluster.nodes:
            delay_running_syncs(node, SLOW_SYNC_MS)
        named = wait_for(expect_disks_named, DIAGNOSIS_BOUND)
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            expect_disks_named()
    expect_handovers(cluster, 0)
    return f"every node names the disks after {named:.1f} s, and for the next {seconds} s; no handover"
