"""A gateway, with the timeouts of its file, in front of three nodes that pause, freeze, crash and restart under traffic."""

import concurrent.futures
import contextlib
import hashlib
import itertools
import pathlib
import threading
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

from lib.script import Failure
from lib.servers import Stint, frozen, killed

from .backends import DEADLINE, eventually, start_api
from .checks import Caller, Report
from .nodes import await_ready, is_ready, read_usage, start_node, write_limits
from .recipes import documented, start_gateway

GATEWAY_NAMES = ["nginx", "Caddy", "HAProxy", "Envoy"]
STREAK = 20  # so many requests in a row reach every node that a gateway uses
INTERVAL = 0.05  # seconds between two requests of a kind
PAUSE = 0.3  # seconds; less than --decision-timeout
MIN_WAIT = 0.75  # seconds before a gateway may give up; more than --decision-timeout
NEW_KEYS = (f"new-{n}" for n in itertools.count())


class Result(NamedTuple):
    key: str
    status: int
    seconds: float


def send(caller: Caller, key: str) -> Result:
    """Sends a request with an API key, or a login."""
    started = time.monotonic()
    response = caller.ask("/login", "POST") if key == "login" else caller.ask(headers={"X-Api-Key": key})
    return Result(key, response.status, time.monotonic() - started)


def await_denials(caller: Caller, key: str, status: int = 429) -> None:
    eventually(f"{key} gets {status} {STREAK} times in a row", lambda: all(send(caller, key).status == status for _ in range(STREAK)))


@contextlib.contextmanager
def send_traffic(caller: Caller) -> Iterator[list[Result]]:
    """Sends requests at a steady rate, however long each takes. The list has their results afterwards."""
    stopped = threading.Event()
    pending: list[concurrent.futures.Future[Result]] = []
    results: list[Result] = []

    def submit_requests() -> None:
        while not stopped.wait(INTERVAL):
            # The number of kinds is coprime to the number of nodes, so that round robin takes each kind to each node.
            pending.extend(pool.submit(send, caller, key) for key in ("login", "guarded", next(NEW_KEYS), next(NEW_KEYS)))

    with concurrent.futures.ThreadPoolExecutor(100) as pool:
        submitter = pool.submit(submit_requests)
        try:
            eventually("traffic flows", lambda: len(pending) >= STREAK)
            yield results
        finally:
            stopped.set()
            submitter.result()
    results.extend(future.result() for future in pending)


def pause_leader(_: Caller, nodes: list[Stint]) -> None:
    with frozen(nodes[0]):
        time.sleep(PAUSE)


def freeze_leader(caller: Caller, nodes: list[Stint]) -> None:
    with frozen(nodes[0]):
        await_denials(caller, "spent")


def kill_leader(caller: Caller, nodes: list[Stint]) -> None:
    with killed(nodes[0]):
        await_denials(caller, "spent")


def lose_quorum(caller: Caller, nodes: list[Stint]) -> None:
    """The gateway keeps using the survivor, although the survivor is not ready."""
    with killed(*nodes[1:]):
        eventually("the survivor is not ready", lambda: not is_ready(nodes[0]))
        await_denials(caller, "guarded", 429 if caller.name == "Envoy" else 503)


def restart_in_turn(_: Caller, nodes: list[Stint]) -> None:
    for node in nodes:
        node.stop(DEADLINE)
        node.start()
        await_ready(nodes)


def kill_all(caller: Caller, nodes: list[Stint]) -> None:
    with killed(*nodes):
        await_denials(caller, "login", 503)
        if (status := send(caller, "spent").status) != 200:
            raise Failure(f"the product does not fail open: status {status}")


FAULTS = {"a short pause": pause_leader, "a frozen leader": freeze_leader, "a killed leader": kill_leader,
          "a lost quorum": lose_quorum, "a rolling restart": restart_in_turn, "no stint at all": kill_all}


def check_fault(caller: Caller, nodes: list[Stint], fault: Callable[[Caller, list[Stint]], None]) -> None:
    """No spent login passes, the product stays open, nothing is charged twice, and limits apply again afterwards."""
    with send_traffic(caller) as results:
        fault(caller, await_ready(nodes))
        leader = await_ready(nodes)[0]
        await_denials(caller, "spent")
    new = [result for result in results if result.key.startswith("new-")]
    passed = [result for result in results if result.status == 200]
    part = "api,api_key" if caller.name == "Envoy" else "header:X-Api-Key"
    usage = [read_usage(leader, f"{part}(sha256)={hashlib.sha256(result.key.encode()).hexdigest()}") for result in new]
    counts = {"spent logins pass": sum(result.key == "login" for result in passed),
              "requests within their limit fail": sum(result.status != 200 for result in new),
              "requests are charged twice": sum(used > 1 for used in usage)}
    unchecked = sum(result.key == "guarded" and result.seconds < MIN_WAIT for result in passed)
    if fault in (pause_leader, freeze_leader):  # the other faults break connections, which ends a check early
        counts["requests pass before stint can reply"] = unchecked
    # A crash costs the checks in flight, and in Caddy those until the next health check. The reference has nginx's exception.
    if fault is lose_quorum and caller.name != "nginx" and unchecked * INTERVAL > 1:
        counts["requests do not reach the survivor"] = unchecked
    if any(counts.values()):
        raise Failure(", ".join(f"{count} {what}" for what, count in counts.items() if count))
    if not any(usage):
        raise Failure("no request is charged")


def test(name: str, stack: contextlib.ExitStack, folder: pathlib.Path, report: Report) -> None:
    ports = {"8000": start_api(stack).server_port}
    options = write_limits(folder)
    if name == "Caddy":
        options += documented(r"For Caddy, add `(.*?)`").split()
    nodes = await_ready([start_node(stack, folder, digit, ports, options) for digit in "345"])
    caller = Caller(name, start_gateway(stack, name, [], ports, folder, long_timeouts=False), 0, 1)
    for key in "login", "guarded", "spent":
        await_denials(caller, key)
    for title, fault in FAULTS.items():
        report(f"{name} and three nodes meet {title}", check_fault, caller, nodes, fault)
