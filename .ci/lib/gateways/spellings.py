"""Without stint, a gateway denies every spelling of a login that stint has limited."""

import itertools
import socket

from .checks import LOGINS, Caller
from .servers import DEADLINE, Failure

PREFIXES = ["/", "//", "/./", "/x/../", "/x/%2e%2E/", "/%2f", "/;a/", "/x/..;/", "/x%2Fy/../", "/%zz/../", "/%00/../", "/%ff/../",
            "/%0a/../", "/%3f/../", "/a,b/../", "http://127.0.0.1/"]
# The lower case of U+0130, which is C4 B0 in UTF-8, is i.
WORDS = ["login", "LoGiN", "%6Cogin", "logi%4e", "%6c%6f%67%69%6e", "log%C4%B0n", "log\xc4\xb0n", "log%c4\xb0n"]
SUFFIXES = ["", "/", "//", "/.", "/x/..", "%2F", ";a=b", ";a%2f..%2fb", "/x%2Fy/..", "?a=b,c", "#a"]
TARGETS = {*LOGINS, *map("".join, itertools.product(PREFIXES, WORDS[:3])), *map("".join, itertools.product("/", WORDS, SUFFIXES))}
CANDIDATES = [f"POST {target}" for target in sorted(TARGETS)] + ["post /login", "Post /login"]
PRODUCT = ["GET /", "GET /login", "POST /", "POST /orders?next=/login", "POST /orders?a=%6C,login", "POST /logins", "POST /bloginfo",
           "POST /users/a%40b.example", "POST /files/a%2Fb%20%5B%C3%A9%5D", "POST /.well-known/a;b"]


def send_raw(caller: Caller, request: str) -> int:
    """Returns the status for a method and a target, which http.client may reject."""
    with socket.create_connection(("127.0.0.1", caller.port), DEADLINE, (caller.address, 0)) as connection, connection.makefile("rb") as response:
        connection.sendall(f"{request} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 0\r\nConnection: close\r\n"
                           "X-Forwarded-Method: GET\r\nX-Forwarded-Uri: /\r\n\r\n".encode("latin-1"))
        return int(response.readline().split()[1])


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
