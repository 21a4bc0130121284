"""The three nodes of the guide, with limits that do not refill during a test."""

import contextlib
import http.client
import pathlib
import re

from lib.ports import free_port
from lib.servers import Stint

from .backends import DEADLINE, STINT, eventually
from .recipes import documented, replace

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


def start_node(stack: contextlib.ExitStack, folder: pathlib.Path, digit: str, ports: dict[str, int], options: list[str]) -> Stint:
    """Runs the guide's command, in which $i is digit. ports maps the guide's ports to those of this run, and is filled here."""
    command = documented(r"  stint (--node-id .*?) &\n").replace("\\\n", "").replace("${i}", digit).replace("$i", digit)
    command = re.sub(r"(?<=:)\d{4}\b", lambda usual: str(ports.setdefault(usual[0], free_port())), command)
    port = ports[f"6{digit}90"]
    command = replace(command, f"--addr 127.0.0.1:{port} ", "")  # Stint passes it
    (folder / digit).mkdir()
    node = Stint(stack, folder / digit, *command.split(), *options, name=f"n{digit}", address=port, binary=STINT)
    node.ports.append(ports[f"6{digit}81"])
    return node.start()


def is_ready(node: Stint) -> bool:
    _, admin_port = node.ports
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", admin_port, DEADLINE)) as connection:
        connection.request("GET", "/readyz")
        return connection.getresponse().status == 200


def read_usage(node: Stint, key: str) -> int:
    """Returns what a key has used of the policy "product". An election may delay the reply."""
    _allowed, limit, remaining, *_ = node.await_reply("LIMIT", "product", key, "1", "PEEK")
    return int(limit) - int(remaining)


def await_ready(nodes: list[Stint]) -> list[Stint]:
    """Waits until all nodes are ready, and returns them with the leader first."""
    eventually("all nodes are ready", lambda: all(map(is_ready, nodes)) and any(node.is_leader() for node in nodes))
    return sorted(nodes, key=Stint.is_leader, reverse=True)
