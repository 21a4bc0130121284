"""Every gateway in front of one stint on loopback, which then hangs and then is gone."""

import subprocess

from lib.script import Failure
from lib.servers import frozen

from .backends import CLOCK, FILES, start_api, start_stint
from .checks import (
    BALANCER,
    Balanced,
    Caller,
    check_causes,
    check_limits,
    check_no_answer,
    check_refusal,
)
from .recipes import ENVOY_ON_HTTP, GATEWAYS, documented, start_gateway
from .spellings import check_closed_logins, find_limited_logins


def check_guide(port):
    """The loop at the top of the guide prints what the guide shows."""
    loop = documented(r"```sh\n(for .*?)```").replace("localhost:8080", f"127.0.0.1:{port}")
    printed = subprocess.run(["bash", "-ec", loop], check=True, capture_output=True, text=True).stdout
    if printed != documented(r"```text\n(.*?)```"):
        raise Failure(f"the loop prints\n{printed}")


def check_large_headers(caller):
    """Headers that fit into a request but not into its check neither skip the check nor crash HAProxy."""
    for headers in {"Host": "a" * 9000}, {f"X-{i}": "a" for i in range(96)}:
        if (status := caller.ask("/login", "POST", headers).status) != 431:
            raise Failure(f"a spent login with {len(headers)} headers gets {status}, want 431")


def test(stack, folder, report):
    api = start_api(stack)
    stint, ports = start_stint(stack, folder, FILES / "limits.yaml", FILES / "envoy-limits.yaml",
                               "--trusted-proxies", BALANCER, "--enable-debug-command", "--debug-clock", CLOCK)
    ports["8000"] = api.server_port
    callers = []

    def add(title, name, changes, closed):
        port = start_gateway(stack, name, changes, ports, folder)
        callers.append(Caller(title, port, GATEWAYS[name].burst, len(callers) + 1, closed))

    for name, gateway in GATEWAYS.items():
        if gateway.closed:
            add(name, name, [], False)
            add(f"{name} closed", name, [gateway.closed], True)
    add("Envoy on the HTTP port", "Envoy", ENVOY_ON_HTTP, False)
    with_timeout = callers.copy()  # Traefik waits for 30 s
    add("Traefik", "Traefik", [], True)
    for title in "Traefik behind a load balancer", "Traefik behind it, for another caller,":
        callers.append(Balanced(title, callers[-1].port, callers[-1].burst, len(callers) + 1, True))
    caddy = next(caller for caller in callers if caller.name == "Caddy")
    for title in "Caddy behind a load balancer", "Caddy behind it, for another caller,":
        callers.append(Balanced(title, caddy.port, caddy.burst, len(callers) + 1))

    check_limits(report, api, callers)
    report("the guide's example ends in a 429", check_guide, caddy.port)
    report("HAProxy rejects headers that it cannot check", check_large_headers, next(caller for caller in callers if caller.name == "HAProxy"))
    report("no file causes a warning", check_causes, folder / "log", [])
    http1 = start_gateway(stack, "Envoy", [*ENVOY_ON_HTTP, ("http2_protocol_options", "http_protocol_options")], ports, folder)
    Caller("Envoy", http1, 0, 100).ask()
    report("Envoy without HTTP/2 causes a warning", check_causes, folder / "log", ["envoy_http1"])

    logins = {caller: find_limited_logins(caller) for caller in callers if caller.name in GATEWAYS and not caller.closed}
    with frozen(stint):
        report("stint is slow", check_no_answer, with_timeout)
    for caller in callers:
        report(f"{caller.name} goes on", lambda caller=caller: check_refusal(caller.ask(headers=caller.key)))
    stint.kill()
    report("stint is gone", check_no_answer, callers)
    for caller, limited in logins.items():
        report(f"{caller.name} then closes logins in every spelling, and keeps the product open", check_closed_logins, caller, limited)
