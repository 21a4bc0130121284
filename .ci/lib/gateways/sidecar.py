"""Envoy and nginx ask a sidecar, whose upstream has no rules, and then is gone."""


from lib.script import Failure
from lib.servers import Stint

from .backends import CLOCK, DEADLINE, FILES, STINT, eventually, start_api, start_stint
from .checks import Caller, check_limits, check_no_answer
from .recipes import GATEWAYS, start_gateway

# It lacks the recipe's limit of addresses, because a request with a window among its limits is forwarded.
HOT = "domain: api\ndescriptors:\n- {key: api_key, policy: hot}\n"
BURST = 300  # of that policy


def check_hot(caller, sidecar):
    """The sidecar decides a hot key, within its limit."""
    statuses = []

    def refused_locally():
        statuses.extend(caller.ask(headers={"X-Api-Key": "hot"}).status for _ in range(50))
        return "sidecar_local_refused:0" not in sidecar.call("INFO")

    eventually("the sidecar refuses a hot key itself", refused_locally)
    if "sidecar_local_allowed:0" in sidecar.call("INFO") or set(statuses) != {200, 429} or statuses.count(200) > BURST:
        raise Failure(f"{statuses.count(200)} requests pass, want up to {BURST}; the statuses are {set(statuses)}:\n{sidecar.run_cli('call', 'INFO', 'cluster')}")


def test(stack, folder, report):
    api = start_api(stack)
    upstream = Stint(stack, folder, "--durability", "none", "--event-loops", "2", "--debug-clock", CLOCK, binary=STINT).start()
    upstream.call("POLICY", "SET", "hot", str(BURST), f"{BURST}/10s")
    (folder / "hot.yaml").write_text(HOT)

    def through_sidecar(title, envoy_rules, names):
        (folder / title).mkdir()
        sidecar, ports = start_stint(stack, folder / title, FILES / "limits.yaml", envoy_rules,
                                     "--upstream", upstream.addr, "--fail", "open", "--decision-timeout", f"{DEADLINE}s")
        ports["8000"] = api.server_port
        return sidecar, [Caller(f"{name} with a sidecar", start_gateway(stack, name, [], ports, folder / title), GATEWAYS[name].burst, i + 1)
                         for i, name in enumerate(names)]

    _, callers = through_sidecar("recipes", FILES / "envoy-limits.yaml", ["Envoy", "nginx"])
    check_limits(report, api, callers)
    sidecar, (envoy,) = through_sidecar("hot", folder / "hot.yaml", ["Envoy"])
    report("a sidecar decides Envoy's hot key", check_hot, envoy, sidecar)
    upstream.kill()
    report("the upstream is gone", check_no_answer, callers)
