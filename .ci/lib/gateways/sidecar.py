"""Envoy and nginx ask a sidecar, whose upstream has no rules, and then is gone."""

import subprocess

from .checks import Caller, check_limits, check_no_answer
from .recipes import GATEWAYS, start_gateway
from .servers import (
    CLOCK,
    DEADLINE,
    FILES,
    STINT,
    Failure,
    eventually,
    free_port,
    start,
    start_api,
    start_stint,
)

# It lacks the recipe's limit of addresses, because a request with a window among its limits is forwarded.
HOT = "domain: api\ndescriptors:\n- {key: api_key, policy: hot}\n"
BURST = 300  # of that policy


def call(port, *words):
    return subprocess.run([STINT, "call", "--addr", f"127.0.0.1:{port}", *words], check=True, capture_output=True, text=True).stdout


def check_hot(caller, port):
    """The sidecar decides a hot key, within its limit."""
    statuses = []

    def refused_locally():
        statuses.extend(caller.ask(headers={"X-Api-Key": "hot"}).status for _ in range(50))
        return "sidecar_local_refused:0" not in call(port, "INFO")

    eventually("the sidecar refuses a hot key itself", refused_locally)
    if "sidecar_local_allowed:0" in call(port, "INFO") or set(statuses) != {200, 429} or statuses.count(200) > BURST:
        raise Failure(f"{statuses.count(200)} requests pass, want up to {BURST}; the statuses are {set(statuses)}:\n{call(port, 'INFO', 'cluster')}")


def test(stack, folder, report):
    api, port = start_api(stack), free_port()
    (folder / "upstream").mkdir()
    upstream = start(stack, [STINT, "--addr", f"127.0.0.1:{port}", "--durability", "none", "--event-loops", "2", "--debug-clock", CLOCK],
                     port, folder / "upstream")
    call(port, "POLICY", "SET", "hot", str(BURST), f"{BURST}/10s")
    (folder / "hot.yaml").write_text(HOT)

    def through_sidecar(title, envoy_rules, names):
        (folder / title).mkdir()
        _, ports = start_stint(stack, folder / title, FILES / "limits.yaml", envoy_rules,
                               "--upstream", f"127.0.0.1:{port}", "--fail", "open", "--decision-timeout", f"{DEADLINE}s")
        ports["8000"] = api.server_port
        return ports["6390"], [Caller(f"{name} with a sidecar", start_gateway(stack, name, [], ports, folder / title), GATEWAYS[name].burst, i + 1)
                               for i, name in enumerate(names)]

    _, callers = through_sidecar("recipes", FILES / "envoy-limits.yaml", ["Envoy", "nginx"])
    check_limits(report, api, callers)
    sidecar, (envoy,) = through_sidecar("hot", folder / "hot.yaml", ["Envoy"])
    report("a sidecar decides Envoy's hot key", check_hot, envoy, sidecar)
    upstream.kill()
    upstream.wait()
    report("the upstream is gone", check_no_answer, callers)
