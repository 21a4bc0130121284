"""The deployments of stint that the promise- checks break, each with its fault."""

import contextlib
import socket
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from lib.ports import free_port
from lib.script import wait_until
from lib.servers import Stint, frozen, killed, start_cluster, stopped

from .api_guide import apply_policies
from .scene import Scene

QUIET = "--log-level", "error"


class Deployment(NamedTuple):
    addresses: list[str]  # for the applications
    server: Stint  # the first of the addresses that decides
    fault: Callable[[], contextlib.AbstractContextManager[None]]  # repaired at the end of the block
    is_outage: bool = True  # otherwise the limits must hold during the fault

    def await_decisions(self) -> None:
        self.server.await_reply("LIMIT", "org", "anybody", "0", "PEEK")


def prepare_server(scene: Scene, *options: str) -> Stint:
    """It keeps its state through a restart."""
    port = free_port()
    return Stint(scene, scene.directory, "--dir", f"stint-{port}", *QUIET, *options, address=port)


def set_policies(server: Stint, policies: str) -> Stint:
    (server.directory / "policies.yaml").write_text(policies)
    apply_policies(server)
    return server


def deploy_server(fault: Callable[[Stint], contextlib.AbstractContextManager[None]], scene: Scene, policies: str) -> Deployment:
    server = set_policies(prepare_server(scene).start(), policies)
    return Deployment([server.addr], server, partial(fault, server))


def deploy_cluster(scene: Scene, policies: str) -> Deployment:
    """The fault leaves only the first node, which still replies."""
    nodes = start_cluster([Stint(scene, scene.directory, *QUIET, name=f"n{i}") for i in range(3)])
    set_policies(nodes[0], policies)
    return Deployment([node.addr for node in nodes], nodes[0], partial(killed, *nodes[1:]))


def deploy_behind_silent_address(scene: Scene, policies: str) -> Deployment:
    """The first of three addresses completes TCP handshakes and never replies. The other two lead to one server."""
    silent = scene.enter_context(socket.create_server(("127.0.0.1", 0), backlog=socket.SOMAXCONN))
    server = set_policies(prepare_server(scene).start(), policies)
    addresses = [f"127.0.0.1:{silent.getsockname()[1]}", server.addr, f"localhost:{server.port}"]
    return Deployment(addresses, server, contextlib.nullcontext, is_outage=False)


def deploy_sidecar(scene: Scene, policies: str, *options: str) -> Deployment:
    upstream = set_policies(prepare_server(scene).start(), policies)
    sidecar = Stint(scene, scene.directory, "--upstream", upstream.addr, *QUIET, *options).start()
    wait_until("the sidecar to read the policies", lambda: "upstream_policies_read_time:0" not in sidecar.call("INFO"))
    return Deployment([sidecar.addr], sidecar, partial(stopped, upstream))


FAULTS: dict[str, Callable[[Scene, str], Deployment]] = {
    "stopped": partial(deploy_server, stopped),
    "frozen": partial(deploy_server, frozen),
    "no-quorum": deploy_cluster,
    "silent-first": deploy_behind_silent_address,
    "no-upstream": deploy_sidecar,
}
