"""Requests that could escape the shipped rules, through each gateway and each JWT file."""

import contextlib
import hashlib
import http.server
import itertools
import pathlib
import re
import subprocess
import urllib.request

from lib.script import Failure

from . import jwt
from .backends import CLOCK, DEADLINE, FILES, STINT, start_api, start_stint
from .checks import BALANCER, Caller, Report, check_causes, check_login
from .recipes import GATEWAYS, start_gateway
from .spellings import check_rule, check_same_logins
from .uploads import ENABLE_HTTP2

# These rules come on top of limits.yaml.
RULES = """- {name: get, match: {method: GET, path: /get}, key: ip, limit: sliding-log 1 1h}
- {name: methods, match: {path: /methods}, key: [ip, method], limit: sliding-log 1 1h}
- {name: writes, match: {path: /writes}, except: {method: GET}, key: ip, limit: sliding-log 1 1h}
- {name: outside, match: {path: /outside}, except: {ip: 127.0.0.0/8}, key: all, limit: sliding-log 1 1h}
- {name: cookie, match: {path: /cookie}, key: "cookie:sid", no-key: pass, limit: sliding-log 1 1h}
- {name: client, match: {path: /client}, key: "header:X-Client-Ip", no-key: pass, limit: sliding-log 1 1h}
"""
# Rules that cannot limit: the rule with a gap, what is wrongly written there, what the error recommends, and a path for a POST.
USELESS = [
    ("match: {path: '%s'}", "^api/users$", "^/api/users$", "/api/users"),
    ("match: {path: '%s'}", "/v2/.*", "^/v2/.*$", "/v2/orders"),
    ("match: {path: /method, method: %s}", "PSOT", "POST", "/method"),
    ("match: {path: /variable}, no-key: pass, key: 'header:%s'", "http_x_api_key", "X-Api-Key", "/variable"),
    ("match: {path: /forwarded}, key: '%s'", "header:X-Forwarded-For", "ip", "/forwarded"),
]
HTTP1_OPTION = "--http1.1"
HTTP2_OPTION = "--http2-prior-knowledge"
# curl sends "Name;" as an empty header.
AMBIGUOUS = [
    ["X-Api-Key: {key}", "X-Api-Key: other"],
    ["X-Api-Key: {key}", "x-api-KEY: other"],
    ["X-Api-Key: {key}", "X-Api-Key;"],
    ["X-Api-Key;", "X-Api-Key: {key}"],
]
EQUAL = ["X-Api-Key: {key}", "X-Api-Key: {key}"]
WARNING = re.compile(r"WARN.*(?=.*--trusted-proxies)(?=.*all callers behind it share one limit)")


class Setup:
    """A gateway in front of a stint of its own, because stint logs a warning only once a minute."""

    def __init__(self, stack: contextlib.ExitStack, folder: pathlib.Path, api: http.server.HTTPServer, name: str,
                 issuer: jwt.Issuer | None = None) -> None:
        folder.mkdir()
        rules = folder / "limits.yaml"
        rules.write_text((FILES / "limits.yaml").read_text() + RULES)
        self.name = name
        self.uses_descriptors = name == "Envoy" and issuer is None
        self.log = folder / "log"
        self.api = api
        _, self.ports = start_stint(stack, folder, rules, FILES / "envoy-limits.yaml", "--enable-debug-command", "--debug-clock", CLOCK)
        self.ports["8000"] = self.api.server_port

        changes = jwt.list_changes(name, issuer) if issuer else []
        http1_port = start_gateway(stack, name, changes, self.ports, folder)
        http2_port = start_gateway(stack, name, ENABLE_HTTP2[name], self.ports, folder) if name in ENABLE_HTTP2 else http1_port
        self.protocol_ports = {HTTP1_OPTION: http1_port, HTTP2_OPTION: http2_port}
        self.caller = Caller(name, http1_port, 100 if self.uses_descriptors else 20, 1)
        if issuer:
            self.caller.authorization = issuer.authorize('"alice"')

    def send_lines(self, protocol: str, lines: list[str], key: str = "", path: str = "/") -> tuple[int, str]:
        """Sends a request with these header lines, and returns the status and the body."""
        command = ["curl", "-q", "-s", "--noproxy", "*", protocol, "-w", "%{http_code}"]
        for line in lines:
            command += ["-H", line.format(key=key)]
        for name, value in self.caller.authorization.items():
            command += ["-H", f"{name}: {value}"]
        command.append(f"http://127.0.0.1:{self.protocol_ports[protocol]}{path}")
        output = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE, check=True).stdout
        return int(output[-3:]), output[:-3]

    def apply_rules(self, rules: list[str]) -> subprocess.CompletedProcess[str]:
        """Replaces the rules. Each of the new ones allows one request."""
        text = "rules:\n" + "".join(f"- {{name: rule-{i}, {rule}, limit: sliding-log 1 1h}}\n" for i, rule in enumerate(rules))
        command = [str(STINT), "apply", "--yes", "-", "--addr", f"127.0.0.1:{self.ports['6390']}"]
        return subprocess.run(command, input=text, capture_output=True, text=True, timeout=DEADLINE, check=False)


def check_repeated_lines(setup: Setup, key: str) -> None:
    """No second header line gets a denied API key to the API."""
    denial = setup.caller.ask(headers={"X-Api-Key": key}).status
    if denial != 429:
        raise Failure(f"the API key alone gets {denial}, want 429")
    setup.api.requests.clear()
    for protocol in setup.protocol_ports:
        for lines in EQUAL, *AMBIGUOUS:
            if setup.uses_descriptors and "{key}" not in lines[0]:
                continue  # see check_first_line
            wanted = 429 if lines is EQUAL or setup.uses_descriptors else 403
            status, body = setup.send_lines(protocol, lines, key)
            if status != wanted or setup.api.requests:
                raise Failure(f"{lines} with {protocol} gets {status}, want {wanted}; the API got {len(setup.api.requests)} requests")
            has_problem = wanted == 403 and setup.name != "nginx"  # nginx sends its own page with a 403
            if has_problem and "is ambiguous" not in body:
                raise Failure(f"{lines} with {protocol} gets the body {body!r}")


def check_spent_key(setup: Setup) -> None:
    """Equal lines count as one line."""
    equal_lines = {"X-Api-Key": "spent-key", "x-api-key": "spent-key"}
    statuses = [setup.caller.ask(headers=equal_lines).status for _ in range(setup.caller.burst)]
    if set(statuses) != {200}:
        raise Failure(f"equal lines get {statuses}")
    check_repeated_lines(setup, "spent-key")


def check_hashed_counter(setup: Setup) -> None:
    """The counter of the spent API key is named after the key's SHA-256."""
    digest = hashlib.sha256(b"spent-key").hexdigest()
    stint = Caller("stint", setup.ports["6380"], 0, 1)
    limit = stint.ask(f"/limit/@key/header:X-Api-Key(sha256)={digest}?cost=0").headers["RateLimit"]
    if ";r=0;" not in limit:
        raise Failure(f"the counter of the hash has {limit}")


def check_blocked_key(setup: Setup) -> None:
    name = "api" if setup.uses_descriptors else "key"  # the domain or the rule
    command = [str(STINT), "block", f"{name}:blocked-key", "--addr", f"127.0.0.1:{setup.ports['6390']}"]
    subprocess.run(command, capture_output=True, timeout=DEADLINE, check=True)
    check_repeated_lines(setup, "blocked-key")


def check_first_line(setup: Setup) -> None:
    """Envoy's descriptor has only the first line, even an empty one, while the API gets both lines."""
    for protocol in setup.protocol_ports:
        for first in "", "other":
            line = f"X-Api-Key: {first}" if first else "X-Api-Key;"
            status, _ = setup.send_lines(protocol, [line, "X-Api-Key: {key}"], "spent-key")
            if status != 200 or setup.api.requests[-1].get_all("X-Api-Key") != [first, "spent-key"]:
                raise Failure(f"{line!r} with {protocol} gets {status}, or the API gets other lines")


def check_logins(setup: Setup) -> None:
    check_login(setup.caller)
    check_same_logins(setup.caller, setup.api.bodies, setup.ports["6380"])


def check_head(caller: Caller) -> None:
    """GET includes HEAD in a match, in a key and in an exclusion."""
    for path, methods, wanted in [
        ("/get", ["GET", "HEAD"], [200, 429]),
        ("/methods", ["HEAD", "GET", "HEAD", "POST"], [200, 429, 429, 200]),
        ("/writes", ["POST", "POST", "HEAD"], [200, 429, 200]),
    ]:
        statuses = [caller.ask(path, method).status for method in methods]
        if statuses != wanted:
            raise Failure(f"{methods} of {path} get {statuses}, want {wanted}")


def check_excluded_balancer(caller: Caller) -> None:
    """An exclusion of the balancer's network covers callers on that network, but not the balancer's visitors.

    Traefik drops the X-Forwarded-For of a balancer that it does not trust itself, so it always trusts BALANCER here.
    """
    for forwarded, wanted in [
        ("203.0.113.1", 200),
        ("203.0.113.2", 429),
        ("127.0.0.9, 203.0.113.3", 429),
        ("2001:db8::1, 10.0.0.1", 429),
        ("unknown", 429),
        ("127.0.0.9", 200),
    ]:
        status = caller.ask("/outside", headers={"X-Forwarded-For": forwarded}, source=BALANCER).status
        if status != wanted:
            raise Failure(f"a request that is forwarded for {forwarded} gets {status}, want {wanted}")
    status = caller.ask("/outside").status
    if status != 200:
        raise Failure(f"a caller on the excluded network gets {status}")


def check_repeated_values(setup: Setup, path: str, line: str, value: str, separator: str) -> None:
    """Each distinct value is charged, in one header line or in several, and more than four get 403.

    line is the header with a gap for its values, and value has a gap for a number.
    """
    steps = [
        ([1], 200),
        ([1, 2], 429),
        ([2, 1], 429),
        ([3, 4, 5, 6, 7], 403),
        ([2, 3, 4, 5, 2], 200),  # the denied requests have charged nothing
        ([2], 429),
        ([5], 429),
    ]
    for run, (protocol, joined) in enumerate(itertools.product(setup.protocol_ports, [True, False])):
        for numbers, wanted in steps:
            values = [value % (10 * run + number) for number in numbers]
            lines = [line % text for text in ([separator.join(values)] if joined else values)]
            status, _ = setup.send_lines(protocol, lines, path=path)
            if status != wanted:
                raise Failure(f"{lines} with {protocol} gets {status}, want {wanted}")


def check_useless_rules(setup: Setup) -> None:
    """A rule that cannot limit is rejected, and the spelling that the error recommends does limit."""
    for rule, wrong, right, _ in USELESS:
        result = setup.apply_rules([rule % wrong])
        advice = result.stderr.partition(": write ")[2]
        if result.returncode != 1 or right not in advice:
            raise Failure(f"stint apply of {wrong} exits with {result.returncode}, and must recommend {right}: {result.stderr}")
    result = setup.apply_rules([rule % right for rule, _, right, _ in USELESS])
    if result.returncode != 0:
        raise Failure(f"the recommended spellings are rejected: {result.stderr}")
    for _, _, right, path in USELESS:
        forged = [setup.caller.key | {"X-Forwarded-For": f"192.0.2.{i}"} for i in (1, 2)]
        statuses = [setup.caller.ask(path, "POST", headers).status for headers in forged]
        if statuses != [200, 429]:
            raise Failure(f"under {right}, two requests get {statuses}")


def check_untrusted_balancer(setup: Setup) -> None:
    """Visitors behind the balancer share five logins. stint warns once, and counts no misconfiguration."""
    setup.caller.ask(source=BALANCER)
    if WARNING.search(setup.log.read_text()):
        raise Failure("a request without a public address causes the warning")

    visitors = [{"X-Forwarded-For": f"203.0.113.{i}"} for i in range(1, 7)]
    statuses = [setup.caller.ask("/login", "POST", headers, BALANCER).status for headers in visitors]
    if statuses != [200] * 5 + [429]:
        raise Failure(f"six visitors get {statuses}")
    warnings = len(WARNING.findall(setup.log.read_text()))
    wanted = 0 if setup.uses_descriptors else 1  # a descriptor has only one address
    if warnings != wanted:
        raise Failure(f"the log has {warnings} warnings, want {wanted}")

    check_causes(setup.log, [])
    with urllib.request.urlopen(f"http://127.0.0.1:{setup.ports['6381']}/metrics", timeout=DEADLINE) as response:
        counts = re.findall(r"(?m)^stint_gateway_errors_total\S* (\S+)$", response.read().decode())
    if set(counts) != {"0"}:
        raise Failure(f"stint_gateway_errors_total has the values {counts}")


def check_istio() -> None:
    """Istio does not run here, so its descriptors must be those that Envoy is tested with."""
    def read_descriptors(file: str) -> list[str]:
        return (FILES / file).read_text().partition("rate_limits:")[2].split()

    if read_descriptors("istio.yaml") != read_descriptors("envoy.yaml"):
        raise Failure("the rate_limits of istio.yaml and envoy.yaml differ")


def check_gateway(report: Report, title: str, setup: Setup, thorough: bool) -> None:
    # This check comes first, because check_login forges public addresses, which also causes the warning.
    report(f"{title} behind an untrusted load balancer causes at most one warning, and no error", check_untrusted_balancer, setup)
    report(f"{title} keeps a key's limit if its header is repeated", check_spent_key, setup)
    report(f"{title} keeps a key's block if its header is repeated", check_blocked_key, setup)
    report(f"{title} limits the same logins as stint's rule", check_logins, setup)
    if setup.uses_descriptors:
        report(f"{title} sends the first line of a repeated header", check_first_line, setup)
    else:
        report(f"{title} counts an API key by its hash", check_hashed_counter, setup)
        report(f"{title} takes HEAD for GET", check_head, setup.caller)
        report(f"{title} does not exclude the visitors of an untrusted load balancer", check_excluded_balancer, setup.caller)
    if thorough and not setup.uses_descriptors:
        report(f"{title} charges each value of a cookie", check_repeated_values, setup, "/cookie", "Cookie: %s", "sid=s%d", "; ")
        report(f"{title} charges each address of a header", check_repeated_values, setup, "/client", "X-Client-Ip: %s", "192.0.2.%d", ", ")
        # This check comes last, because it replaces the rules.
        report(f"{title} limits by what the error of a useless rule recommends", check_useless_rules, setup)


def test(stack: contextlib.ExitStack, folder: pathlib.Path, report: Report, every_gateway: bool) -> None:
    """Unless every_gateway is set, the checks that start many processes run only through nginx."""
    _, ports = start_stint(stack, folder, FILES / "limits.yaml", FILES / "envoy-limits.yaml")
    report("the login rule matches a format suffix, and spares other paths", check_rule, ports["6380"])
    api = start_api(stack)
    for name in GATEWAYS:
        check_gateway(report, name, Setup(stack, folder / name, api, name), thorough=every_gateway or name == "nginx")
    issuer = jwt.Issuer(folder)
    for name in "HAProxy", "Envoy":
        check_gateway(report, f"{name} with a JWT", Setup(stack, folder / f"{name}-jwt", api, name, issuer), thorough=every_gateway)
    report("Istio has the descriptors of Envoy", check_istio)
