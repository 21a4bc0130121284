"""The servers of the table of faults. Their proxies refuse connections while they are down, as their own ports would."""

import socket
import subprocess
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import IO

from lib import failover
from lib.failover import PASSWORD, hang_up
from lib.packages.scene import Scene
from lib.ports import free_port
from lib.script import STINT


class Node(failover.Node):
    """A node of a cluster, whose proxy listens again when the node is respawned."""

    def __init__(self, name: str, scene: Scene) -> None:
        super().__init__(name, scene)
        self.listener.close()
        self.port = free_port()  # stays reserved without a listener
        self.decision = rb"[+\n](ok|blocked)\r\n"  # the reason, in the reply to a check

    def start(self, nodes: Sequence[failover.Node], directory: Path, log: IO[str]) -> None:
        self.spawn([n.raft for n in nodes], directory / self.name, log)
        self.cleanup.callback(self.kill)
        self.open_proxy()

    def respawn(self, join: list[int], data: Path, log: IO[str]) -> None:
        self.stop()
        super().respawn(join, data, log)
        self.open_proxy()

    def open_proxy(self) -> None:
        self.listener = self.cleanup.enter_context(socket.create_server(("127.0.0.1", self.port)))
        threading.Thread(target=self.accept, daemon=True).start()

    def stop(self) -> None:
        hang_up(self.listener)
        self.process.terminate()
        self.process.wait()


class SingleServer(Node):
    """A server without Raft."""

    def spawn(self, join: list[int], data: Path, log: IO[str]) -> None:
        self.process = subprocess.Popen([STINT, "--addr", f"127.0.0.1:{self.direct}", "--requirepass", PASSWORD, "--dir", data], stdout=log, stderr=log)
