"""HAProxy and Envoy with the files that take the user and the plan from a JWT."""

import base64
import contextlib
import json
import pathlib
import re
import subprocess
import textwrap
import time

from lib.script import Failure

from .backends import CLOCK, FILES, start_api, start_stint
from .checks import (
    CHUNKED,
    CHUNKS,
    FORGED,
    Caller,
    Report,
    check_causes,
    check_key,
    check_login,
    check_refusal,
)
from .recipes import documented, find, start_gateway
from .resends import Relay, check_crash, check_refused_connection

TOKEN = "SECRET"
FREE, PRO = 2, 4  # requests
POLICIES = f"policies:\n  api: {{fixed-window: {{limit: {FREE}, period: 1h}}, tiers: {{pro: {{limit: {PRO}}}}}}}\n"
# These rules come on top of limits.yaml.
RULES = """- name: user
  match: {path: /user}
  key: header:X-User
  no-key: pass
  policy: {header: X-Plan, map: {pro: api@pro}, default: api}
- {name: bytes, match: {path: /upload}, key: header:X-User, cost: 'header:Content-Length', limit: fixed-window 1000 1h}
"""

# Values of sub, as JSON text. Each of the first list is a user of its own, and no gateway can pass on one of the second exactly.
EXACT = ['"alice"', '"Alice"', '"auth0|12,34"', '"auth0|12,35"', '"a b"', '"1234567"', '"1234568"', '"1.5"', '"1.6"', '"9007199254740993"',
         '"Иван"', '"Олег"', r'"jos\u00e9"', r'"jos\u00e8"', r'"a\"b"']
INEXACT = [None, '""', '" "', '"alice "', '" alice"', r'"alice\n"', r'"alice\u0000x"', r'"a\r\nX-Plan: pro"',
           "null", "true", '["alice"]', '{"id": 1}', "1.5", "1e3", "9007199254740993"]
# HAProxy reads integers but not these escapes. Envoy, like RFC 7519, takes only strings.
INTEGERS = ["7654321", "7654322", "9007199254740991", "0", "-1"]
ESCAPED = [r'"\u0410\u043d\u043d\u0430"', r'"\u042f\u043d\u0430"', r'"a\/b"']

# Headers that change how a proxy or a server treats a request. A check that they break would fail open.
DISRUPTIVE = [
    FORGED,
    {"X-Stint-Token": "wrong"},
    {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Key": "A" * 22 + "==", "Sec-WebSocket-Version": "13"},
    {"Connection": "Upgrade, HTTP2-Settings", "Upgrade": "h2c", "HTTP2-Settings": ""},
    {"Connection": "X-User, X-Forwarded-For, X-Stint-Token"},
    {"Expect": "100-continue"},
    {"Expect": "other"},
    {"TE": "gzip"},
    {"Trailer": "Content-Length"},
    {"Keep-Alive": "timeout=1", "Proxy-Connection": "close"},
    {"Content-Type": "application/grpc", "Grpc-Timeout": "1n"},
    {"X-Envoy-Upstream-Rq-Timeout-Ms": "1", "X-Envoy-Retry-On": "5xx"},
    {"X-Large": "a" * 40_000},
    {f"X-{i}": "a" * 600 for i in range(90)},
    {"Cookie": "a=b;" * 5000},
    {"X-Bytes": "\xff\xfe"},
]


def encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class Issuer:
    def __init__(self, folder: pathlib.Path) -> None:
        self.key = folder / "issuer.key"
        self.pem = folder / "issuer.pem"
        self.jwks = folder / "jwks.json"
        self.run_openssl("genrsa", "-out", self.key, "2048")
        self.run_openssl("rsa", "-in", self.key, "-pubout", "-out", self.pem)
        modulus = self.run_openssl("rsa", "-in", self.key, "-noout", "-modulus").decode().partition("=")[2]
        self.jwks.write_text(json.dumps({"keys": [{"kty": "RSA", "alg": "RS256", "n": encode(bytes.fromhex(modulus)), "e": "AQAB"}]}))

    @staticmethod
    def run_openssl(*args: str | pathlib.Path, data: bytes = b"") -> bytes:
        return subprocess.run(["openssl", *args], input=data, capture_output=True, check=True).stdout

    def authorize(self, sub: str | None, **changes: str | int) -> dict[str, str]:
        """Returns the header for a token. sub is JSON text, so that a check chooses its spelling."""
        claims = json.dumps({"iss": "https://issuer.example", "aud": "api", "exp": int(time.time()) + 3600} | changes)
        if sub is not None:
            claims = f'{claims[:-1]}, "sub": {sub}}}'
        signed = encode(b'{"alg":"RS256","typ":"JWT"}') + "." + encode(claims.encode())
        signature = self.run_openssl("dgst", "-sha256", "-sign", self.key, data=signed.encode())
        return {"Authorization": f"Bearer {signed}.{encode(signature)}"}


def want_statuses(caller: Caller, headers: dict[str, str], want: list[int], what: object) -> None:
    statuses = [caller.ask("/user", headers=headers).status for _ in want]
    if statuses != want:
        raise Failure(f"{what} gets {statuses}, want {want}")


def check_verification(caller: Caller, issuer: Issuer) -> None:
    valid = issuer.authorize('"eve"')["Authorization"]
    other = issuer.authorize('"bob"')["Authorization"]
    tokens = {
        "no token": {"X-User": "eve"},
        "another token's signature": {"Authorization": valid.rpartition(".")[0] + "." + other.rpartition(".")[2]},
        "another issuer": issuer.authorize('"eve"', iss="https://other.example"),
        "an expired token": issuer.authorize('"eve"', exp=int(time.time()) - 3600),
    }
    for what, headers in tokens.items():
        want_statuses(caller, headers, [401], what)
    want_statuses(caller, issuer.authorize('"eve"', aud="other"), [403 if caller.name == "Envoy" else 401], "another audience")


def check_subs(caller: Caller, issuer: Issuer) -> None:
    readable, unreadable = (INTEGERS, ESCAPED) if caller.name == "HAProxy" else (ESCAPED, INTEGERS)
    for sub in EXACT + readable:
        want_statuses(caller, issuer.authorize(sub), [200] * FREE + [429], sub)
    for sub in INEXACT + unreadable:
        want_statuses(caller, issuer.authorize(sub), [401], sub)


def check_plans(caller: Caller, issuer: Issuer) -> None:
    """Only the token chooses the user and the plan, and a new plan keeps the counter."""
    free = issuer.authorize('"carol"')
    want_statuses(caller, free, [200] * FREE, "the free plan")
    check_refusal(caller.ask("/user", headers=free | {"X-User": "other", "X-Plan": "pro"}))
    want_statuses(caller, issuer.authorize('"carol"', plan="pro"), [200] * (PRO - FREE) + [429], "the upgraded plan")


def check_disruptive_headers(caller: Caller, issuer: Issuer, requests: list) -> None:
    spent = issuer.authorize('"dave"')
    want_statuses(caller, spent, [200] * FREE + [429], "a user")
    requests.clear()
    for body, framing in (b"x" * 700, {}), (CHUNKS, CHUNKED):
        check_refusal(caller.ask("/user", "POST", spent | framing, body=body))
    for headers in DISRUPTIVE:
        status = caller.ask("/user", headers=spent | headers).status  # a gRPC caller gets its denial with status 200
        if requests:
            raise Failure(f"a spent user reaches the API with {list(headers)[:3]}, and gets {status}")


def check_odd_targets(caller: Caller, requests: list) -> None:
    """The caller's API key is spent."""
    requests.clear()
    for path in "/%zz", "/a%", "/?%zz", "/a#b", "/a|b", "/a%00", "/a?b=\"<>", "/" + "a" * 20_000:
        status = caller.ask(path, headers=caller.key).status
        if requests:
            raise Failure(f"a spent key reaches the API at {path[:20]}, and gets {status}")


def check_forged_length(caller: Caller) -> None:
    response = caller.ask("/upload", "POST", {"X-Forwarded-Content-Length": "500"}, body=b"x")
    if '"bytes";r=999;' not in response.headers["RateLimit"]:
        raise Failure(f"a caller chooses its cost: {response.headers['RateLimit']}")


def check_api_headers(caller: Caller, requests: list) -> None:
    caller.ask()
    got = {name: requests[-1][name] for name in ("Authorization", "X-User", "X-Stint-Token")}
    if got != caller.authorization | {"X-User": "frank", "X-Stint-Token": None}:
        raise Failure(f"the API gets {got}")


def list_changes(name: str, issuer: Issuer, nodes: str = "3") -> list[tuple[str, str]]:
    """Returns the changes that put the JWT file into the gateway's file, as its first lines say. nodes has a digit for each node."""
    if name == "HAProxy":
        lines = (FILES / "haproxy-jwt.cfg").read_text().replace("/etc/haproxy/issuer.pem", str(issuer.pem))
        token = documented(r"\| HAProxy \| `([^`]*SECRET)`")
        return [(r"(?<=\n)(?=    http-request lua\.stint)", lines), ("bind abns@stint", f"bind abns@stint\n{token}")]
    filters = (FILES / "envoy-jwt.yaml").read_text().replace("/etc/envoy/jwks.json", str(issuer.jwks))
    if len(nodes) > 1:
        filters = filters.replace("#cluster ", "")
    ratelimit_filters = " +- name: ratelimit_closed.*" + re.escape("rate_limit_service: *stint\n")
    http_ports = [(f"port_value: 6{digit}82", f"port_value: 6{digit}80") for digit in nodes]
    health_check = "grpc_health_check: {}", find(r'"(http_health_check: .*)"', filters)
    http1 = r" +typed_extension_protocol_options:\n.*?\n\n", ""
    websockets = "stat_prefix: api", "stat_prefix: api\n          upgrade_configs: [{upgrade_type: websocket}]"
    return [*http_ports, health_check, http1, websockets, (ratelimit_filters, textwrap.indent(filters, " " * 10))]


def test(stack: contextlib.ExitStack, folder: pathlib.Path, report: Report) -> None:
    issuer = Issuer(folder)
    api = start_api(stack)
    files = {"token": TOKEN, "policies.yaml": POLICIES, "rules.yaml": (FILES / "limits.yaml").read_text() + RULES}
    for file, text in files.items():
        (folder / file).write_text(text)
    for name in "HAProxy", "Envoy":
        home = folder / name
        home.mkdir()
        _, ports = start_stint(stack, home, folder / "rules.yaml", FILES / "envoy-limits.yaml", "--policies", folder / "policies.yaml",
                               "--http-token-file", folder / "token", "--enable-debug-command", "--debug-clock", CLOCK)
        ports["8000"] = api.server_port
        port = start_gateway(stack, name, list_changes(name, issuer), ports, folder)
        caller = Caller(name, port, 0, 1)
        report(f"{name} verifies a JWT", check_verification, caller, issuer)
        report(f"{name} counts each sub apart, or rejects it", check_subs, caller, issuer)
        report(f"{name} takes the plan from a JWT", check_plans, caller, issuer)
        user = Caller(name, port, 20, 2)
        user.authorization = issuer.authorize('"frank"')
        report(f"{name} with a JWT limits an API key", check_key, user)
        report(f"{name} with a JWT limits logins", check_login, user)
        report(f"{name} passes the JWT to the API, but not stint's token", check_api_headers, user, api.requests)
        report(f"{name} with a JWT causes no warning", check_causes, home / "log", [])
        report(f"{name} with a JWT ignores a forged length", check_forged_length, user)
        report(f"{name} with a JWT limits whatever the path is", check_odd_targets, user, api.requests)
        report(f"{name} with a JWT limits whatever the headers are", check_disruptive_headers, caller, issuer, api.requests)

    # In Envoy, the JWT file replaces the filters that have the lines for a cluster.
    relays = [Relay(stack, ports["6380"]) for _ in range(3)]
    nodes = {f"6{digit}80": relay.port for digit, relay in zip("345", relays)}
    user.port = start_gateway(stack, "Envoy", list_changes("Envoy", issuer, "345"), ports | nodes, folder)
    report("Envoy with a JWT does not resend a check after a crash", check_crash, user, relays)
    report("Envoy with a JWT tries the next node if a connection is refused", check_refused_connection, user, relays)
