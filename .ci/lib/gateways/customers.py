"""The guide's lines that count by a customer's ID, so that a customer's API keys share one limit."""

import contextlib
import pathlib
import re
import urllib.request

from lib.script import Failure

from .backends import CLOCK, DEADLINE, FILES, start_api, start_stint
from .checks import Caller, Report
from .recipes import documented, replace, start_gateway


def check_customers(caller: Caller, api_keys: list[str], http_port: int) -> None:
    forged = caller.ask(headers={"X-Customer": "acme"})
    if '"key"' in forged.headers["RateLimit"]:
        raise Failure("a caller can name its own customer")
    statuses = [caller.ask(headers={"X-Api-Key": api_keys[i % 2], "X-Customer": str(i)}).status for i in range(caller.burst + 1)]
    if statuses != [200] * caller.burst + [429]:
        raise Failure(f"two API keys of one customer get {statuses}")
    repeated = caller.ask(headers={"X-Api-Key": api_keys[0], "x-api-key": "other"}).status
    joined = caller.ask(headers={"X-Api-Key": f"{api_keys[0]}, other"}).status
    if repeated not in (403, 429) or joined != 403:  # before 1.23, nginx maps the first line alone
        raise Failure(f"a repeated header gets {repeated}, and a joined one {joined}")
    with urllib.request.urlopen(f"http://127.0.0.1:{http_port}/limit/@key/header:X-Customer=acme?cost=0", timeout=DEADLINE) as response:
        if ";r=0;" not in response.headers["RateLimit"]:
            raise Failure(f"the counter of the ID has {response.headers['RateLimit']}")


def test(stack: contextlib.ExitStack, folder: pathlib.Path, report: Report) -> None:
    rules = folder / "limits.yaml"
    rules.write_text(replace((FILES / "limits.yaml").read_text(), "key: header:X-Api-Key", documented(r"`(key: header:X-Customer)`")))
    _, ports = start_stint(stack, folder, rules, FILES / "envoy-limits.yaml", "--enable-debug-command", "--debug-clock", CLOCK)
    ports["8000"] = start_api(stack).server_port
    mapping = documented(r"```nginx\n(map_hash_bucket_size.*?)```")
    header = documented(r"`(proxy_set_header X-Customer .*?)`")
    guard = documented(r"`(if \(\$http_x_api_key .*?)`")
    changes = [(r"\A", mapping), (r"location = /_stint \{", "location = /_stint {\n" + header), (r"location / \{", "location / {\n" + guard)]
    port = start_gateway(stack, "nginx", changes, ports, folder)
    report("nginx counts by a customer's ID", check_customers, Caller("nginx", port, 20, 1), re.findall(r"(\S+) +acme;", mapping), ports["6380"])
