"""The three nodes of the guide, with limits that do not refill during a test."""

import contextlib
import http.client
import pathlib
import re
import socket
import subprocess

from lib.ports import free_port

from .recipes import documented
from .servers import DEADLINE, STINT, Failure, eventually, start

LIMIT = 3
POLICIES = f"""policies:
  product: {{sliding-log: {{limit: {LIMIT}, period: 1h}}}}
  guarded: {{sliding-log: {{limit: {LIMIT}, period: 1h}}, fail: closed}}
"""
# Only stint knows that the API key "guarded" fails closed, so that key shows whether a gateway waits for stint's reply.
RULES = """rules:
- {key: 'header:X-Api-Key', no-key: pass, policy: product}
- {match: {header: {X-Api-Key: guarded}}, key: 'header:X-Api-Key', policy: guarded}
- {match: {method: POST, path: /login}, key: ip, policy: guarded}
"""
# As in envoy-limits.yaml, logins have no failure mode.
ENVOY_RULES = """domain: api
descriptors:
- {key: api_key, policy: product}
- {key: api_key, value: guarded, policy: guarded}
- {key: header_match, value: login, descriptors: [{key: remote_address, policy: product}]}
"""


def write_limits(folder: pathlib.Path) -> list[str]:
    """Returns the options that name the files."""
    options = []
    for option, text in ("policies", POLICIES), ("rules", RULES), ("envoy-rules", ENVOY_RULES):
        file = folder / f"{option}.yaml"
        file.write_text(text)
        options += [f"--{option}", str(file)]
    return options


class Node:
    """A node that runs the guide's command, in which $i is digit. ports maps the guide's ports to those of this run, and is filled here."""

    process: subprocess.Popen[bytes]

    def __init__(self, stack: contextlib.ExitStack, folder: pathlib.Path, digit: str, ports: dict[str, int], options: list[str]) -> None:
        command = documented(r"  stint (--node-id .*?) &\n").replace("\\\n", "").replace("${i}", digit).replace("$i", digit)
        command = re.sub(r"(?<=:)\d{4}\b", lambda usual: str(ports.setdefault(usual[0], free_port())), command)
        self.command = [str(STINT), *command.split(), *options]
        self.stack = stack
        self.folder = folder / digit
        self.port = ports[f"6{digit}90"]
        self.admin_port = ports[f"6{digit}81"]
        self.folder.mkdir()
        self.start()

    def start(self) -> None:
        self.process = start(self.stack, self.command, self.admin_port, self.folder)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def is_ready(self) -> bool:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.admin_port, DEADLINE)) as connection:
            connection.request("GET", "/readyz")
            return connection.getresponse().status == 200

    def is_leader(self) -> bool:
        with socket.create_connection(("127.0.0.1", self.port), DEADLINE) as connection, connection.makefile("rb") as reply:
            connection.sendall(b"INFO cluster\r\n")
            return b"raft_state:leader" in reply.read(int(reply.readline()[1:]))

    def read_usage(self, key: str) -> int:
        """Returns what a key has used of the policy "product". An election may delay the reply."""
        for _ in range(DEADLINE):
            with socket.create_connection(("127.0.0.1", self.port), DEADLINE) as connection, connection.makefile() as reply:
                connection.sendall(f"LIMIT product {key} 1 PEEK\r\n".encode())
                first = reply.readline()
                if first.startswith("*"):
                    _allowed, limit, remaining = (int(reply.readline()[1:]) for _ in range(3))
                    return limit - remaining
            eventually("the node is ready", self.is_ready)
        raise Failure(f"LIMIT replies {first}")


def await_leader(nodes: list[Node]) -> list[Node]:
    """Waits until all nodes are ready, and returns them with the leader first."""
    eventually("all nodes are ready", lambda: all(node.is_ready() for node in nodes) and any(node.is_leader() for node in nodes))
    return sorted(nodes, key=Node.is_leader, reverse=True)
