"""Faults of a running node's disk."""

import shutil
import subprocess
from collections.abc import Callable
from functools import partial

from lib.script import run

from .cluster import Cluster, Node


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
