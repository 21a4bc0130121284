"""Measures what a check costs behind nginx and Envoy."""

import functools
import pathlib
import re
import statistics
import subprocess
import urllib.parse

from lib.ports import free_port
from lib.script import Failure
from lib.servers import Server

from .backends import start_stint
from .recipes import ENVOY_ON_HTTP, start_gateway

PLENTY = "token-bucket 1000000 1000000/s"  # a limit that refuses nothing


def cpu(server):
    """The CPU time that a server has used, in µs."""
    fields = pathlib.Path(f"/proc/{server.process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) * 10000  # user and system, counted in 1/100 s


def wrk(port, path, connections):
    """Asks for a second. Returns the median latency in µs and the number of requests."""
    said = subprocess.run(["wrk", "-t1", f"-c{connections}", "-d1s", "--latency", "-H", "X-Api-Key: alice",
                           f"http://127.0.0.1:{port}{path}"], check=True, stdout=subprocess.PIPE, text=True).stdout
    if "Non-2xx" in said:
        raise Failure(f"requests are refused:\n{said}")
    median, unit = re.search(r"50% +([\d.]+)(us|ms)", said).groups()
    return float(median) * {"us": 1, "ms": 1000}[unit], int(re.search(r"(\d+) requests in", said)[1])


def measure(stack, folder):
    """Prints a table of what it costs to ask stint."""
    (folder / "limits.yaml").write_text(f"rules: [{{key: header:X-Api-Key, limit: {PLENTY}}}]")
    (folder / "envoy-limits.yaml").write_text(
        "{domain: api, descriptors: [{key: api_key, rate_limit: {unit: second, requests_per_unit: 1000000000}}]}")
    stint, ports = start_stint(stack, folder, folder / "limits.yaml", folder / "envoy-limits.yaml", "--dir", folder / "data", durability=())
    api_port = free_port()
    (folder / "api.conf").write_text("daemon off; master_process off; pid pid; events {} http { access_log off; "
                                     f"keepalive_requests 1000000000; server {{ listen 127.0.0.1:{api_port}; return 200; }} }}")
    api = Server(stack, folder, ["nginx", "-e", "stderr", "-p", folder, "-c", "api.conf"], api_port).start()

    subjects = {}  # by title: the process whose CPU time counts, and the load
    for title, name, changes in (
        ("nginx", "nginx", [("auth_request /_stint;", "")]),
        ("nginx with stint", "nginx", []),
        ("Envoy", "Envoy", [(r" +rate_limits: .*", "")]),
        ("Envoy with stint", "Envoy", []),
        ("Envoy with stint's HTTP port", "Envoy", ENVOY_ON_HTTP),
    ):
        gateway = start_gateway(stack, name, changes, ports | {"8000": api_port}, folder)
        subjects[title] = stint, functools.partial(wrk, gateway, "/")
    policy = PLENTY.replace(" ", ":")
    path = f"/limit/{urllib.parse.quote(policy, safe='')}/alice"
    subjects["`/limit` over HTTP"] = stint, functools.partial(wrk, ports["6380"], path)
    subjects["floor: nginx's `return 200`"] = api, functools.partial(wrk, api_port, path)

    alone, busy = ({title: [] for title in subjects} for _ in range(2))
    for _ in range(5):
        for title, (server, ask) in subjects.items():
            alone[title].append(ask(1)[0])
            before = cpu(server)
            requests = ask(50)[1]
            busy[title].append((cpu(server) - before) / requests)
    print("| | median latency, one connection, µs | server CPU per request, 50 connections, µs |\n| --- | --- | --- |")
    for title in subjects:
        print(f"| {title} | {spread(alone[title])} | {spread(busy[title])} |")


def spread(values):
    return f"{statistics.median(values):.0f} ({min(values):.0f}–{max(values):.0f})"
