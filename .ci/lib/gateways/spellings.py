"""Each gateway limits the spellings of a login that stint's rule matches, and denies those spellings without stint."""

import itertools
import socket

from lib.script import Failure

from .backends import DEADLINE
from .checks import LOGINS, Caller

PREFIXES = ["/", "//", "/./", "/x/../", "/x/%2e%2E/", "/%2f", "/;a/", "/x/..;/", "/x%2Fy/../", "/%zz/../", "/%00/../", "/%ff/../",
            "/%0a/../", "/%3f/../", "/a,b/../", "http://127.0.0.1/", "/.%2F", "/.;a/", "/x%2F..%2F", "/x/%2e%2e%2f"]
# The lower case of U+0130, which is C4 B0 in UTF-8, is i.
WORDS = ["login", "LoGiN", "%6Cogin", "logi%4e", "%6c%6f%67%69%6e", "log%C4%B0n", "log\xc4\xb0n", "log%c4\xb0n"]
SUFFIXES = ["", "/", "//", "/.", "/x/..", "%2F", ";a=b", ";a%2f..%2fb", "/x%2Fy/..", "?a=b,c", "#a",
            "%2F.", "/;a", "/x%2F..", "/x/..;a/"]
FORMATS = [".json", ".JSON", "%2Ejson", ".", ".tar.gz", ".a%2Fb", ".%0a", ";a/../login.json"]
TARGETS = {
    *LOGINS,
    *map("".join, itertools.product(PREFIXES, [*WORDS[:3], "login.json"])),
    *map("".join, itertools.product("/", [*WORDS, "login.json"], SUFFIXES)),
    *map("".join, itertools.product("/", WORDS[:3], FORMATS, ["", "/", "?x"])),
}
CANDIDATES = [f"POST {target}" for target in sorted(TARGETS)] + ["post /login", "Post /login"]
PRODUCT = ["GET /", "GET /login", "POST /", "POST /orders?next=/login", "POST /orders?a=%6C,login", "POST /logins", "POST /bloginfo",
           "POST /users/a%40b.example", "POST /files/a%2Fb%20%5B%C3%A9%5D", "POST /.well-known/a;b"]
# The login rule spares these requests too, but the wider patterns that fail closed may cover them.
NEAR_MISSES = [f"POST {path}" for path in (
    "/login-events", "/login-events.json", "/login_json", "/login/x", "/login/x.json", "/login.json/x", "/login%2Fx", "/login;a/x",
    "/login/..", "/login%3Fa", "/login%3Ba", "/login%252F", "/x/login", "/x%2Flogin", "/x.login", "/.login", "/;login", "/?/login",
)]


def send_raw(caller: Caller, request: str) -> int:
    """Returns the status for a method and a target, which http.client may reject."""
    authorization = "".join(f"{name}: {value}\r\n" for name, value in caller.authorization.items())
    with socket.create_connection(("127.0.0.1", caller.port), DEADLINE, (caller.address, 0)) as connection, connection.makefile("rb") as response:
        connection.sendall(f"{request} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 0\r\nConnection: close\r\n{authorization}"
                           "X-Forwarded-Method: GET\r\nX-Forwarded-Uri: /\r\n\r\n".encode("latin-1"))
        return int(response.readline().split()[1])


def matches_rule(http_port: int, request: str) -> bool:
    """Reports whether the login rule matches a request that stint gets unchanged, without a gateway."""
    method, target = request.split(" ")
    forwarded = {"X-Forwarded-For": "192.0.2.1", "X-Forwarded-Method": method, "X-Forwarded-Uri": target}
    response = Caller("stint", http_port, 0, 1).ask("/check", headers=forwarded)
    return '"login"' in response.headers["RateLimit-Policy"]


def check_rule(http_port: int) -> None:
    """The rule matches all CANDIDATES and no other request, so that check_same_logins can rely on the lists."""
    matches = {request for request in CANDIDATES + NEAR_MISSES + PRODUCT if matches_rule(http_port, request)}
    if wrong := sorted(matches ^ set(CANDIDATES)):
        raise Failure(f"the rule is wrong about {len(wrong)} requests: {wrong[:10]}")


def check_same_logins(caller: Caller, api_requests: list[tuple[str, str, int]], http_port: int) -> None:
    """No login reaches the API, and all other requests do. The caller must have spent its logins."""
    escaped = []
    for request in CANDIDATES:
        api_requests.clear()
        send_raw(caller, request)
        # A gateway may reject a spelling, or rewrite the path to one that is no login: Caddy makes /login%23a of /login#a.
        escaped += [request for method, target, _ in api_requests if matches_rule(http_port, f"{method} {target}")]
    if escaped:
        raise Failure(f"{len(escaped)} of {len(CANDIDATES)} spellings reach the API: {escaped[:10]}")
    if denied := [request for request in NEAR_MISSES + PRODUCT if send_raw(caller, request) != 200]:
        raise Failure(f"these requests do not pass: {denied}")


def find_limited_logins(caller: Caller) -> list[str]:
    """Returns the requests that the login rule matches. The caller must have spent its logins."""
    return [request for request in CANDIDATES + PRODUCT if send_raw(caller, request) == 429]


def check_closed_logins(caller: Caller, limited: list[str]) -> None:
    if missed := [path for path in LOGINS if f"POST {path}" not in limited]:
        raise Failure(f"stint has not limited {missed}")
    if passed := [request for request in limited if send_raw(caller, request) != 503]:
        raise Failure(f"{len(passed)} of {len(limited)} spellings do not get 503: {passed[:10]}")
    if denied := [request for request in PRODUCT if send_raw(caller, request) != 200]:
        raise Failure(f"these requests do not pass: {denied}")
