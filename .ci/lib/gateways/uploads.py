"""A rule with "cost: header:Content-Length" behind every gateway that calls /check."""

import copy
import re
import subprocess

from lib import resp
from lib.script import Failure

from . import jwt
from .backends import CLOCK, DEADLINE, FILES, start_api, start_stint
from .checks import CHUNKED, CHUNKS, Caller, check_causes, check_refusal
from .recipes import GATEWAYS, start_gateway

QUOTA = 10_000_000  # bytes
RULES = f"""rules:
- {{name: bytes, except: {{path: /free}}, key: header:X-Customer, cost: 'header:Content-Length', limit: fixed-window {QUOTA} 1h}}
"""
LENGTH = "X-Forwarded-Content-Length"
HTTP1, HTTP2 = "--http1.1", "--http2-prior-knowledge"
UNSIZED = ["--upload-file", "-"]  # curl then sends no length
UPLOADS, USUALLY_BODILESS = ["POST", "REPORT"], ["GET", "DELETE"]
# With these protocols, a shipped file cannot tell whether a GET or DELETE without a length has a body.
BLIND = {("nginx", HTTP2), ("Caddy", HTTP1), ("Caddy", HTTP2), ("Envoy", HTTP1), ("Envoy", HTTP2)}
CURL_STREAM_RESET = 52, 92  # exit codes
BODY_LIMIT_REJECTIONS = "411", "413", "reset"  # with the commented lines of nginx and Caddy
TARGET = "/a%2Fb/c?d=%20e"  # it must reach the API as it is
# What makes a gateway speak HTTP/2 without TLS. The others do so anyway.
ENABLE_HTTP2 = {"nginx": [(":8080;", ":8080 http2;")], "Caddy": [("admin off", "admin off\n\tservers {\n\t\tprotocols h1 h2c\n\t}")]}


def commented_lines(name):
    """The change that adds the lines which a comment in the gateway's file has for such a rule."""
    found = re.search(r'# If a rule has "cost: header:Content-Length".*\n(?:\s*# \S.*\n)*((?:\s*#     .*\n)+)',
                      (FILES / GATEWAYS[name].file).read_text())
    if not found:
        raise Failure(f"the file for {name} says nothing of Content-Length")
    return re.escape(found[1]), found[1].replace("#     ", "")


def read_remaining(port, caller):
    return int(resp.call(port, "LIMIT", "@bytes", f"header:X-Customer={caller.key['X-Customer']}", "1", "PEEK")[2])


def check_cost(port, caller, body, headers, status, cost):
    """A POST gets the status, and is charged the cost."""
    before = read_remaining(port, caller)
    answer = caller.ask(method="POST", headers=caller.key | headers, body=body)
    charged = before - read_remaining(port, caller)
    if (answer.status, charged) != (status, cost):
        raise Failure(f"status {answer.status} and cost {charged}, want {status} and {cost}")


def curl_command(protocol, method, headers, options, url):
    header_options = [f"-H{name}: {value}" for name, value in headers.items()]
    return ["curl", "-q", "-s", "--noproxy", "*", protocol, "-X", method, *header_options, "-H", "Expect:",
            "-o", "/dev/null", "-w", "%{http_code}", *options, url]


def read_status(curl, protocol):
    """Returns the status, which is "reset" if the gateway resets the stream after its response and curl notices that first."""
    return "reset" if protocol == HTTP2 and curl.returncode in CURL_STREAM_RESET else curl.stdout


def send_with_curl(caller, protocol, method, options, length):
    command = curl_command(protocol, method, caller.authorization | caller.key, options, f"http://127.0.0.1:{caller.port}{TARGET}")
    curl = subprocess.run(command, input="x" * length, capture_output=True, text=True, timeout=DEADLINE, check=False)
    return read_status(curl, protocol)


def check_framing(port, api, caller, protocol, methods, rejections=("411", "reset")):
    """With each method, a body is charged in full or does not reach the API, and an empty request passes."""
    max_rejected_cost = 1 if "413" in rejections else 0  # a 413 comes after the check
    for method in methods:
        empty = [] if method in USUALLY_BODILESS else ["-H", "Content-Length: 0"]
        for length, options in (0, empty), (700, ["--data-binary", "@-"]), (700, UNSIZED):
            api.bodies.clear()
            before = read_remaining(port, caller)
            status = send_with_curl(caller, protocol, method, options, length)
            charged = before - read_remaining(port, caller)
            if options == UNSIZED and caller.name != "Traefik":
                right = status in rejections and charged <= max_rejected_cost and not api.bodies
            else:
                right = (status, charged, api.bodies) == ("200", max(length, 1), [(method, TARGET, length)])
            if not right:
                raise Failure(f"{method} {options}: status {status}, cost {charged}, and the API got {api.bodies}")


def spend(port, customer, units):
    resp.call(port, "LIMIT", "@bytes", f"header:X-Customer={customer}", str(units))


def check_spent_limit(port, api, caller, protocol):
    """The limit has room for ten requests at cost 1, but for none of these ten uploads, whatever length they claim."""
    caller = copy.copy(caller)
    caller.key = {"X-Customer": f"{caller.port}{protocol}"}
    spend(port, caller.key["X-Customer"], QUOTA - 10)
    api.bodies.clear()
    claims = [[], ["-H", f"{LENGTH}: 0"], ["-H", f"{LENGTH}: 1"], ["-H", f"{LENGTH};"], ["-H", f"Connection: {LENGTH}"]]
    statuses = [send_with_curl(caller, protocol, "POST", UNSIZED + claim, 700) for claim in claims * 2]
    wanted = "429" if caller.name == "Traefik" else "411"
    left = read_remaining(port, caller)
    if api.bodies or set(statuses) - {wanted, "reset"} or left != 10:
        raise Failure(f"the statuses are {statuses}, {left} bytes are left, and the API got {len(api.bodies)} uploads")


def check_rejection(caller):
    """The caller learns what to send."""
    answer = caller.ask(method="POST", headers=caller.key | CHUNKED, body=CHUNKS)
    if (answer.status, answer.headers["Content-Type"]) != (411, "application/problem+json") or "send Content-Length" not in answer.text:
        raise Failure(f"{answer.status}\n{answer.headers}{answer.text}")


def check_uncharged_path(api, caller, protocol):
    """Where no rule charges by length, a request without a length reaches the API whole, with or without a body."""
    for method, options, length in ("GET", UNSIZED, 700), ("POST", UNSIZED, 700), ("POST", [], 0):
        api.bodies.clear()
        status = send_with_curl(caller, protocol, method, [*options, "--request-target", "/free"], length)
        if (status, api.bodies) != ("200", [(method, "/free", length)]):
            raise Failure(f"{method} {options}: status {status}, and the API got {api.bodies}")


def check_plain_get(port, caller, protocol):
    """A GET whose length the gateway does not know costs 1, whatever length it claims."""
    before = read_remaining(port, caller)
    status = send_with_curl(caller, protocol, "GET", ["-H", f"{LENGTH}: 500"], 0)
    charged = before - read_remaining(port, caller)
    if (status, charged) != ("200", 1):
        raise Failure(f"status {status} and cost {charged}")


def check_bare_post(port, api, caller, protocol):
    """A POST without a body and without a length costs 1 if the gateway can tell that it is empty, and otherwise gets 411."""
    api.bodies.clear()
    before = read_remaining(port, caller)
    status = send_with_curl(caller, protocol, "POST", [], 0)
    charged = before - read_remaining(port, caller)
    known_empty = protocol == HTTP1 and caller.name != "Caddy"
    wanted = ("200", 1, [("POST", TARGET, 0)]) if known_empty else ("411", 0, [])
    if (status, charged, api.bodies) != wanted:
        raise Failure(f"status {status}, cost {charged}, and the API got {api.bodies}")


def check_denial(port, caller):
    """A request without a length, which may take a path of its own through the gateway, gets the usual denial."""
    spend(port, "spent", QUOTA)
    check_refusal(caller.ask(headers={"X-Customer": "spent"}))


def test(stack, folder, report):
    api = start_api(stack)
    (folder / "rules.yaml").write_text(RULES)
    _, ports = start_stint(stack, folder, folder / "rules.yaml", FILES / "envoy-limits.yaml", "--enable-debug-command", "--debug-clock", CLOCK)
    ports["8000"] = api.server_port
    port = ports["6390"]

    def start(name, changes):
        caller = Caller(name, start_gateway(stack, name, changes, ports, folder), 0, 1)
        caller.key = {"X-Customer": "acme"}
        return caller

    def start_for_protocols(name, changes):
        http1 = start(name, changes)
        return {HTTP1: http1, HTTP2: start(name, changes + ENABLE_HTTP2[name]) if name in ENABLE_HTTP2 else http1}

    def upload(title, caller, body, status, cost, headers=None):
        report(f"{caller.name} {title}", check_cost, port, caller, body, headers or {}, status, cost)

    issuer = jwt.Issuer(folder)
    gateways = {name: start_for_protocols(name, []) for name in ("nginx", "Caddy", "HAProxy")}
    gateways["Envoy"] = start_for_protocols("Envoy", jwt.list_changes("Envoy", issuer))
    gateways["Envoy"][HTTP1].authorization = issuer.authorize('"alice"')
    gateways["Traefik"] = start_for_protocols("Traefik", [commented_lines("Traefik"), (f'{LENGTH}: ""', f'{LENGTH}: "0"')])
    for name, callers in gateways.items():
        caller = callers[HTTP1]
        upload("charges an upload its length", caller, b"x" * 700, 200, 700)
        upload("charges a large upload its length", caller, b"x" * 500_000, 200, 500_000)
        upload("takes an empty POST", caller, b"", 200, 1)
        for forged in "1", "chunked":
            upload(f"ignores the forged length {forged}", caller, b"x" * 700, 200, 700, {LENGTH: forged})
        status, cost = (411, 0) if name == "Envoy" else (200, 700)  # Envoy drops the header, which leaves the body unsized
        upload("is not escaped by a length that Connection names", caller, b"x" * 700, status, cost, {"Connection": f"{LENGTH}, Content-Length"})
        if name == "Traefik":
            upload("charges a chunked upload its length", caller, CHUNKS, 200, 700, CHUNKED)
        else:
            report(f"{name} explains why it rejects a chunked upload", check_rejection, caller)
            upload("rejects Chunked too", caller, CHUNKS, 411, 0, {"Transfer-Encoding": "Chunked"})
        for protocol, caller in callers.items():
            methods = UPLOADS if (name, protocol) in BLIND else UPLOADS + USUALLY_BODILESS
            report(f"{name} lets no body pass uncharged with {protocol}", check_framing, port, api, caller, protocol, methods)
            report(f"{name} lets none of ten unsized uploads pass a spent limit with {protocol}", check_spent_limit, port, api, caller, protocol)
            if name in ("nginx", "Caddy", "HAProxy"):
                report(f"{name} treats a POST without a body or a length as documented with {protocol}", check_bare_post, port, api, caller, protocol)
            report(f"{name} passes unsized bodies that no rule charges with {protocol}", check_uncharged_path, api, caller, protocol)

    for name in "nginx", "Caddy":
        callers = start_for_protocols(name, [commented_lines(name)])
        for protocol, caller in callers.items():
            report(f"{name} with its commented lines covers every method with {protocol}",
                   check_framing, port, api, caller, protocol, UPLOADS + USUALLY_BODILESS, BODY_LIMIT_REJECTIONS)
        report(f"{name} then still denies", check_denial, port, callers[HTTP1])
    report("no known length causes a warning", check_causes, folder / "log", [])

    for name, protocol in sorted(BLIND):
        report(f"{name} charges 1 for a GET without a length with {protocol}", check_plain_get, port, gateways[name][protocol], protocol)
    upload("charges 1 without its commented lines", start("Traefik", []), CHUNKS, 200, 1, CHUNKED | {LENGTH: "2"})
    report("an unknown length causes a warning", check_causes, folder / "log", ["no_content_length"])
