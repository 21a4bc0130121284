"""Faults of a running node's disk."""

import shutil
import subprocess
from collections.abc import Callable
from functools import partial
from pathlib import Path

from lib.script import Failure, run
from lib.syncs import delay_running_syncs

from .cluster import Cluster, Node, wait_for


def slow_down(cluster: Cluster, node: Node, sync_ms: int, every: int = 1) -> subprocess.Popen[bytes]:
    """Returns once the syncs of the node are delayed. The delay ends with the returned process."""
    def expect_traced() -> None:
        if any("TracerPid:\t0\n" in status.read_text() for status in Path(f"/proc/{node.pid}/task").glob("*/status")):
            raise Failure(f"strace has not attached to {node.name}")

    tracer = cluster.spawn(*delay_running_syncs(node.pid, sync_ms, every))
    wait_for(expect_traced)
    return tracer


def move_to_own_disk(cluster: Cluster, node: Node) -> Callable[[], object]:
    """Restarts a node on a file system of its own, and returns a function that freezes that file system."""
    directory = cluster.directory
    node.kill()
    (directory / node.name).rename(directory / "moved")
    (directory / node.name).mkdir()
    run(directory, "mkfs.ext4", "-q", "-d", "moved", "disk.img", "512M")
    shutil.rmtree(directory / "moved")
    run(directory, "mount", "-o", "loop", "disk.img", node.name)
    cluster.cleanup.callback(run, directory, "umount", node.name)
    cluster.cleanup.callback(node.kill)
    # A process cannot end while it writes to a frozen file system. Thawing fails if the case has not frozen it.
    cluster.cleanup.callback(subprocess.run, ["fsfreeze", "--unfreeze", node.name], cwd=directory, stderr=subprocess.DEVNULL, check=False)
    node.start()
    cluster.elect_first_node()
    return partial(run, directory, "fsfreeze", "--freeze", node.name)
