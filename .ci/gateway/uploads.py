"""A rule with "cost: header:Content-Length" behind every gateway that calls /check."""

import re
import socket

from .checks import Caller, check_causes
from .recipes import GATEWAYS, start_gateway
from .servers import CLOCK, DEADLINE, FILES, Failure, start_api, start_stint

QUOTA = 10_000_000  # bytes
RULES = f"rules:\n- {{name: bytes, key: header:X-Api-Key, cost: 'header:Content-Length', limit: fixed-window {QUOTA} 1h}}\n"
# 700 bytes, encoded here for one write: a gateway that rejects them closes the connection, and a second write would fail.
CHUNKS = b"12c\r\n" + b"x" * 300 + b"\r\n190\r\n" + b"x" * 400 + b"\r\n0\r\n\r\n"
CHUNKED = {"Transfer-Encoding": "chunked"}


def commented_lines(name):
    """The change that adds the lines which a comment in the gateway's file has for such a rule."""
    found = re.search(r'# If a rule has "cost: header:Content-Length".*\n(?:\s*# \S.*\n)*((?:\s*#     .*\n)+)',
                      (FILES / GATEWAYS[name].file).read_text())
    if not found:
        raise Failure(f"the file for {name} says nothing of Content-Length")
    return re.escape(found[1]), found[1].replace("#     ", "")


def check_cost(port, caller, body, headers, status, cost):
    """A POST gets the status, and is charged the cost."""
    def remaining():
        with socket.create_connection(("127.0.0.1", port), DEADLINE) as connection, connection.makefile() as reply:
            connection.sendall(f"LIMIT @bytes header:X-Api-Key={caller.key['X-Api-Key']} 1 PEEK\r\n".encode())
            _size, _allowed, _limit, left = (int(reply.readline()[1:]) for _ in range(4))
            return left

    before = remaining()
    answer = caller.ask(method="POST", headers=caller.key | headers, body=body)
    charged = before - remaining()
    if (answer.status, charged) != (status, cost):
        raise Failure(f"status {answer.status} and cost {charged}, want {status} and {cost}")


def test(stack, folder, report):
    api = start_api(stack)
    (folder / "rules.yaml").write_text(RULES)
    _, ports = start_stint(stack, folder, folder / "rules.yaml", FILES / "envoy-limits.yaml", "--enable-debug-command", "--debug-clock", CLOCK)
    ports["8000"] = api.server_port

    def start(name, changes):
        return Caller(name, start_gateway(stack, name, changes, ports, folder), 0, 1)

    def upload(title, caller, body, status, cost, headers=None):
        report(f"{caller.name} {title}", check_cost, ports["6390"], caller, body, headers or {}, status, cost)

    shipped = [start(name, []) for name in ("nginx", "Caddy", "HAProxy")]
    traefik = start("Traefik", [commented_lines("Traefik")])
    for caller in *shipped, traefik:
        upload("charges an upload its length", caller, b"x" * 700, 200, 700)
        upload("charges a large upload its length", caller, b"x" * 500_000, 200, 500_000)
        upload("ignores a forged length", caller, b"x" * 700, 200, 700, {"X-Forwarded-Content-Length": "1"})
        upload("keeps a length that Connection names", caller, b"x" * 700, 200, 700, {"Connection": "X-Forwarded-Content-Length, Content-Length"})
        caller.ask(headers=caller.key)
    upload("charges a chunked upload its length", traefik, CHUNKS, 200, 700, CHUNKED)
    for caller in shipped:
        strict = start(caller.name, [commented_lines(caller.name)])
        upload("can reject a chunked upload", strict, CHUNKS, 411, 0, CHUNKED)
        upload("then takes other uploads", strict, b"x" * 700, 200, 700)
        upload("then takes an empty POST", strict, b"", 200, 1)
    report("no known length causes a warning", check_causes, folder / "log", [])

    for caller in *shipped, start("Traefik", []):
        upload("charges 1 for an unknown length", caller, CHUNKS, 200, 1, CHUNKED | {"X-Forwarded-Content-Length": "2"})
    report("an unknown length causes a warning", check_causes, folder / "log", ["no_content_length"])
