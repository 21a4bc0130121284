"""The deployments of stint that the promise- checks break, each with its fault."""

import contextlib
import signal
import socket
from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

from lib.ports import free_port
from lib.script import STINT, Failure, attempts, run

from .scene import Scene, stop


class Server:
    """A stint process that keeps its port and its state through a restart."""

    def __init__(self, scene: Scene, *options: str) -> None:
        self.scene = scene
        self.port = free_port()
        self.address = f"127.0.0.1:{self.port}"
        state = () if "--upstream" in options else ("--dir", f"stint-{self.port}")
        self.options = *state, *options
        self.start()

    def start(self) -> None:
        self.process = self.scene.serve(self.port, STINT, "--addr", self.address, "--log-level", "error", *self.options)

    def apply_policies(self, policies: str) -> None:
        (self.scene.directory / "policies.yaml").write_text(policies)
        for _ in attempts("the policies to be in force"):
            with contextlib.suppress(Failure):
                run(self.scene.directory, STINT, "apply", "--addr", self.address, "policies.yaml")
                return

    def await_decisions(self) -> None:
        for _ in attempts(f"{self.address} to decide"):
            with contextlib.suppress(Failure):
                self.scene.read_remaining(self.port, "org", "anybody")
                return


class Deployment(NamedTuple):
    addresses: list[str]  # for the applications
    server: Server  # the first of the addresses that decides
    fault: Callable[[], contextlib.AbstractContextManager[None]]  # repaired at the end of the block
    is_outage: bool = True  # otherwise the limits must hold during the fault


@contextlib.contextmanager
def stopped(server: Server) -> Iterator[None]:
    stop(server.process)
    yield
    server.start()


@contextlib.contextmanager
def killed(*servers: Server) -> Iterator[None]:
    for server in servers:
        server.process.kill()
        server.process.wait()
    yield
    for server in servers:
        server.start()


@contextlib.contextmanager
def frozen(server: Server) -> Iterator[None]:
    server.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        server.process.send_signal(signal.SIGCONT)  # a frozen process would ignore the scene's SIGTERM


def deploy_server(fault: Callable[[Server], contextlib.AbstractContextManager[None]], scene: Scene, policies: str) -> Deployment:
    server = Server(scene)
    server.apply_policies(policies)
    return Deployment([server.address], server, partial(fault, server))


def deploy_cluster(scene: Scene, policies: str) -> Deployment:
    """The fault leaves only the first node, which still replies."""
    raft = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    nodes = [Server(scene, "--node-id", f"n{i}", "--raft-addr", own, "--join", ",".join(raft), "--bootstrap-expect", "3") for i, own in enumerate(raft)]
    nodes[0].apply_policies(policies)
    return Deployment([node.address for node in nodes], nodes[0], partial(killed, *nodes[1:]))


def deploy_behind_silent_address(scene: Scene, policies: str) -> Deployment:
    """The first of three addresses completes TCP handshakes and never replies. The other two lead to one server."""
    silent = scene.enter_context(socket.create_server(("127.0.0.1", 0), backlog=socket.SOMAXCONN))
    server = Server(scene)
    server.apply_policies(policies)
    addresses = [f"127.0.0.1:{silent.getsockname()[1]}", server.address, f"localhost:{server.port}"]
    return Deployment(addresses, server, contextlib.nullcontext, is_outage=False)


def deploy_sidecar(scene: Scene, policies: str, *options: str) -> Deployment:
    upstream = Server(scene)
    upstream.apply_policies(policies)
    sidecar = Server(scene, "--upstream", upstream.address, *options)
    for _ in attempts("the sidecar to read the policies"):
        if "upstream_policies_read_time:0" not in run(scene.directory, STINT, "call", "--addr", sidecar.address, "INFO"):
            break
    return Deployment([sidecar.address], sidecar, partial(stopped, upstream))


FAULTS: dict[str, Callable[[Scene, str], Deployment]] = {
    "stopped": partial(deploy_server, stopped),
    "frozen": partial(deploy_server, frozen),
    "no-quorum": deploy_cluster,
    "silent-first": deploy_behind_silent_address,
    "no-upstream": deploy_sidecar,
}
