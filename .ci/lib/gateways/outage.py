"""Every gateway in front of a cluster that loses its quorum, with the guide's lines for CORS."""

import subprocess

from lib.script import Failure
from lib.servers import start_cluster

from .backends import STINT, eventually, prepare_stint, start_api
from .checks import Caller
from .recipes import GATEWAYS, documented, start_gateway

MODES = {"error": 200, "open": 200, "closed": 503}  # what callers get without a quorum
POLICIES = ("policies:\n  once: {sliding-log: {limit: 1, period: 1h}}\n"
            + "".join(f"  {mode}-mode: {{sliding-log: {{limit: 1000, period: 1h}}, fail: {mode}}}\n" for mode in MODES))
NAMES = [f"{mode}-mode" for mode in MODES] + ["once"]
RULES = ("rules:\n- {match: {path: /private}, key: 'header:X-User', no-key: refuse, policy: once}\n"
         "- {match: {path: /site/*}, limit: sliding-log 4 1h}\n"
         + "".join(f"- {{match: {{header: {{X-Api-Key: {name}}}}}, policy: {name}}}\n" for name in NAMES))
ENVOY = "domain: api\ndescriptors:\n" + "".join(f"- {{key: api_key, value: {name}, policy: {name}}}\n" for name in NAMES)
# The line before which each gateway gets that for CORS, and its indentation.
CORS = {"nginx": ("        default_type", 8), "Caddy": ("\t\turi /check", 0), "HAProxy": ("    bind abns@stint", 4),
        "Envoy": ("              failure_mode_deny: false", 14), "Traefik": ("        customRequestHeaders:(?=\n +X-Stint-Token: SECRET)", 8)}


def want(status, caller, path="/", key="none"):
    answer = caller.ask(path, headers={"X-Api-Key": key, "Origin": "https://app.example"})
    if answer.status != status:
        raise Failure(f"{path} with the key {key} gets {answer.status}, want {status}")
    return answer


def check_cors(caller):
    caller.ask(headers={"X-Api-Key": "once"})
    if want(429, caller, key="once").headers["Access-Control-Allow-Origin"] != "https://app.example":
        raise Failure("a denial has no CORS header")


def check_site(caller):
    """An internal redirect counts once and keeps the headers, and nginx's own 403 is no denial."""
    want(403, caller, "/site/empty/")
    for left in 2, 1, 0:
        if f";r={left};" not in (told := want(200, caller, "/site/").headers["RateLimit"] or ""):
            raise Failure(f"RateLimit is {told!r}, want {left} left")
    want(429, caller, "/site/")


def test(stack, folder, report):
    api, nodes = start_api(stack), {}  # with their ports
    for name, text in ("policies", POLICIES), ("rules", RULES), ("envoy", ENVOY):
        (folder / f"{name}.yaml").write_text(text)
    for name in "n0", "n1":
        node, ports = prepare_stint(stack, folder, "rules.yaml", "envoy.yaml", "--policies", "policies.yaml", "--raft-insecure", name=name)
        nodes[node] = ports
    survivor, victim = start_cluster(list(nodes))
    ports = nodes[survivor] | {"8000": api.server_port}

    def limit():
        return subprocess.run([STINT, "call", "--addr", survivor.addr, "LIMIT", "error-mode", "probe"], check=False, capture_output=True, text=True)

    eventually("the cluster decides", lambda: limit().returncode == 0)
    callers = []
    for name in GATEWAYS:
        line, indent = CORS[name]
        added = documented(rf"\| {name} \| `([^`]*app\.example[^`]*)`", indent) + "\n" + line.partition("(?=")[0]
        callers.append(Caller(name, start_gateway(stack, name, [(line, added)], ports, folder), 0, len(callers) + 1))
        report(f"{name} adds CORS headers to a denial", check_cors, callers[-1])
        if name != "Envoy":
            report(f"{name} keeps a 403", want, 403, callers[-1], "/private")
    (folder / "site/empty").mkdir(parents=True)
    (folder / "site/index.html").write_text("home")
    site = start_gateway(stack, "nginx", [("proxy_pass http://api;", f"root {folder}; index index.html;")], ports, folder)
    report("nginx serves files", check_site, Caller("nginx", site, 0, 99))

    victim.kill()
    eventually("the node knows of the outage", lambda: "CLUSTERDOWN" in (done := limit()).stdout + done.stderr)
    for caller in callers:
        for mode, status in MODES.items():
            status = {("Traefik", "error"): 503, ("Envoy", "closed"): 429}.get((caller.name, mode), status)
            report(f"{caller.name} without a quorum, in mode {mode}", want, status, caller, "/", f"{mode}-mode")
