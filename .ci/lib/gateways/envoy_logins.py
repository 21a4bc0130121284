"""The comment of envoy-limits.yaml that keeps logins closed on nodes that run with --fail open."""

import contextlib
import pathlib
import textwrap

from lib.script import Failure
from lib.servers import Stint

from .backends import FILES, eventually, start_api
from .checks import Caller, Report, check_login
from .nodes import await_ready, start_node
from .recipes import find, replace, start_gateway


def apply_comment(node: Stint) -> None:
    text = (FILES / "envoy-limits.yaml").read_text()
    policies = find(r"((?: +#     policies:\n)(?: +#.*\n)+)", text)
    (node.directory / "policies.yaml").write_text(textwrap.dedent(policies.replace("#", " ")))
    (node.directory / "envoy-limits.yaml").write_text(replace(text, r"rate_limit: \{unit: minute, requests_per_unit: 5\}", find("#     (policy: .*)", text)))
    node.run_cli(*find("run: stint (apply policies.*)", text).split())


def check_outage(caller: Caller) -> None:
    """Envoy responds with 503 if it picks a dead node, so only a 429 comes from the survivor."""
    def is_denied() -> bool:
        status = caller.ask("/login", "POST").status
        if status == 200:
            raise Failure("a spent login passes")
        return status == 429

    eventually("the survivor denies a login", is_denied)
    if (status := caller.ask().status) != 200:
        raise Failure(f"another request gets {status}")


def test(stack: contextlib.ExitStack, folder: pathlib.Path, report: Report) -> None:
    ports = {"8000": start_api(stack).server_port}
    survivor, *others = await_ready([start_node(stack, folder, digit, ports, ["--fail", "open"]) for digit in "345"])
    apply_comment(survivor)
    caller = Caller("Envoy", start_gateway(stack, "Envoy", [], ports, folder), 0, 1)
    report("Envoy limits logins by a policy", check_login, caller)
    for node in others:
        node.kill()
    eventually("the survivor steps down", lambda: not survivor.is_leader())
    report("Envoy keeps logins closed under --fail open", check_outage, caller)
