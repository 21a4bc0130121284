"""One table of faults for every recipe, which serves all requests in one process.

A blocked and a good caller take turns. After each fault, both must get their own verdicts again within RECOVERY_BOUND,
and no request may be charged twice. A killed or frozen leader is the first node of the recipe's list, and stays so meanwhile.
"""

import contextlib
import http.client
import ipaddress
import re
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NamedTuple

from lib.failover import BURST, Node, SentinelNode
from lib.packages.scene import Scene
from lib.ports import free_port
from lib.report import report
from lib.script import DEADLINE, STINT, Failure, attempts, run, wait_until
from lib.servers import PASSWORD, elect, frozen, killed, start_cluster

from .recipes import Recipe

RECOVERY_BOUND = 5  # seconds
STREAK = 5  # turns in a row with the right verdicts, from the first of which the application counts as recovered
# Seconds between turns until then. A recipe that spends a request on each of its dead connections must miss the bound.
TURN_INTERVAL = 0.4
DECISION = rb"[+\n](ok|blocked)\r\n"  # the reason, in the reply to a check
BLOCKED, FIRST_GOOD = "127.0.0.2", ipaddress.IPv4Address("127.0.1.1")


class NoRecovery(Failure):
    """A caller got another's verdict, or none within the bound."""


class Response(NamedTuple):
    status: int
    remaining: int | None  # from the RateLimit header


UNLIMITED = Response(200, None)


@dataclass
class GoodCaller:
    """It moves to a new address after each request without a verdict, so the server's count of an address is exact to one request."""

    address: str
    allowed: int = 0
    undecided: int = 0


class Application:
    """One process of a recipe, and its servers. It starts while they are down."""

    def __init__(self, recipe: Recipe, scene: Scene, cluster: bool) -> None:
        self.recipe, self.directory, self.log = recipe, scene.directory, scene.log
        self.nodes: list[Node]
        if cluster:
            self.nodes = start_cluster([SentinelNode(scene, scene.directory, f"n{i}") for i in (1, 2, 3)])
        else:
            self.nodes = [Node(scene, scene.directory, "server", "--dir", "data").start()]
        for node in self.nodes:
            node.proxy.decision = DECISION
        self.port = free_port()
        self.callers: list[GoodCaller] = []
        self.move_caller()
        self.nodes[0].await_reply("POLICY", "SET", "api", "sliding-log", str(BURST), "1d")
        self.nodes[0].await_reply("OVERRIDE", "SET", "api", BLOCKED, "BLOCK")
        self.stop_servers()
        self.serve(scene)

    def serve(self, scene: Scene) -> None:
        recipe, local_port = self.recipe, free_port() if self.recipe.sidecar else self.nodes[0].proxy.port
        password_file = self.directory / "password"
        password_file.write_text(PASSWORD)
        values = {"6390": local_port, "/etc/stint/password": password_file} | {str(6391 + i): node.proxy.port for i, node in enumerate(self.nodes)}
        substitute = partial(re.compile("|".join(values)).sub, lambda found: str(values[found[0]]))
        for name, text in recipe.files.items():
            (self.directory / name).write_text(substitute(text))
        if recipe.build:
            run(self.directory, *recipe.build)
        if recipe.sidecar:
            scene.serve(local_port, STINT, *map(substitute, recipe.sidecar))
        scene.serve(self.port, "env", f"STINT_REQUIREPASS={PASSWORD}", *recipe.command(self.port))

    def stop_servers(self) -> None:
        """Stops them at once, so that no node hands its clients to another."""
        with ThreadPoolExecutor() as pool:
            list(pool.map(Node.stop, self.nodes))

    def start_servers(self, servers: list[Node]) -> None:
        """Returns when they decide."""
        for server in servers:
            server.start()
        servers[0].await_reply("LIMIT", "api", "probe", "0")

    def get(self, address: str) -> Response:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=DEADLINE, source_address=(address, 0))
        with contextlib.closing(connection):
            connection.request("GET", "/")
            response = connection.getresponse()
            response.read()
        state = re.match(r'"api";r=(\d+)', response.headers.get("RateLimit", ""))
        print("caller", address, "gets", response.status, response.headers.get("RateLimit"), file=self.log, flush=True)
        return Response(response.status, int(state[1]) if state else None)

    def move_caller(self) -> None:
        self.callers.append(GoodCaller(str(FIRST_GOOD + len(self.callers))))

    def ask_as_blocked(self) -> bool:
        """Whether the blocked caller gets a verdict. Another's verdict is a failure."""
        response = self.get(BLOCKED)
        if response != UNLIMITED and response.status != 429:
            raise NoRecovery(f"the blocked caller gets {response}, want 429")
        return response != UNLIMITED

    def ask_as_good(self) -> bool:
        """Whether the good caller gets a verdict. Another's verdict, or a second charge, is a failure."""
        caller = self.callers[-1]
        response, own = self.get(caller.address), Response(200, BURST - caller.allowed - 1)
        if response == own:
            caller.allowed += 1
        elif response == UNLIMITED:
            caller.undecided += 1
        else:
            raise NoRecovery(f"the good caller gets {response}, want {own}")
        if caller.undecided or caller.allowed == BURST:
            self.move_caller()
        return response == own

    def expect_outage(self) -> None:
        if self.ask_as_good():
            raise Failure("a caller has a verdict while the servers are down")

    @contextlib.contextmanager
    def before_replies(self, action: Callable[[Node], object]) -> Iterator[None]:
        """Meanwhile, each proxy runs action before it passes a decision on."""
        for node in self.nodes:
            node.proxy.before_reply = partial(action, node)
        yield
        for node in self.nodes:
            node.proxy.before_reply = lambda: None

    def find_decider(self) -> Node | None:
        """Sends a request, and returns the node that has decided it, if any."""
        deciders: list[Node] = []
        with self.before_replies(deciders.append):
            return deciders[-1] if self.ask_as_good() else None

    def fill_pool(self) -> None:
        """Leaves the application with a connection for each thread, as traffic does, by holding each reply until all have asked."""
        threads = self.recipe.threads

        def gather(barrier: threading.Barrier, _: Node) -> None:
            with contextlib.suppress(threading.BrokenBarrierError):
                barrier.wait()

        with ThreadPoolExecutor(threads) as pool:
            for _ in attempts(f"{threads} checks at once"):
                barrier = threading.Barrier(threads, timeout=0.8)  # less than the recipes' timeout
                with self.before_replies(partial(gather, barrier)):
                    decided = list(pool.map(lambda _: self.ask_as_blocked(), range(threads)))
                if all(decided) and not barrier.broken:
                    return

    def use_first_node(self) -> Node:
        """Makes the first node the leader, and closes the application's connections until it uses that node."""
        first = self.nodes[0]
        for _ in attempts(f"the application to use {first.name}"):
            elect(first, self.nodes)
            node = wait_until("a call to succeed", self.find_decider)
            if node is first:
                break
            node.proxy.faults.append(lambda: None)
            self.find_decider()
            node.proxy.take_fault()
        self.fill_pool()
        return first

    def measure_recovery(self, since: float) -> float:
        """The seconds until both callers have their own verdicts."""
        streak: list[float] = []
        while len(streak) < STREAK:
            decided = self.ask_as_blocked(), self.ask_as_good()
            elapsed = time.monotonic() - since
            streak = [*streak, elapsed] if all(decided) else []
            if min(streak, default=elapsed) > RECOVERY_BOUND:
                raise NoRecovery(f"the callers do not have their verdicts within {RECOVERY_BOUND} s")
            if not streak:
                time.sleep(TURN_INTERVAL)
        return streak[0]

    def audit(self) -> None:
        for caller in self.callers:
            _, limit, remaining, *_ = self.nodes[0].await_reply("LIMIT", "api", caller.address, "0", "PEEK")
            counted = int(limit) - int(remaining)
            if not caller.allowed <= counted <= caller.allowed + caller.undecided:
                raise Failure(f"the server has counted {counted} requests of {caller}")


def start_late(app: Application) -> float:
    """The servers start after the application. The first node of a cluster stays down until the callers have their verdicts."""
    app.expect_outage()
    first, *others = app.nodes
    app.start_servers(others or [first])
    seconds = app.measure_recovery(time.monotonic())
    if others:
        first.start()
    return seconds


def delay_reply(app: Application) -> float:
    """The reply to a charged check arrives after the application has responded without it."""
    app.fill_pool()
    for _ in attempts("a reply to delay"):
        delayed, responded = threading.Event(), threading.Event()

        def delay(_: Node, delayed: threading.Event = delayed, responded: threading.Event = responded) -> None:
            if not delayed.is_set():  # a resent check would get its reply
                delayed.set()
                responded.wait()

        since = time.monotonic()
        with app.before_replies(delay):
            app.ask_as_good()
        responded.set()
        if delayed.is_set():
            break
    return app.measure_recovery(since)


def kill_leader(app: Application) -> float:
    """The leader dies between a commit and its reply."""
    for _ in attempts("a reply to lose"):
        leader = app.use_first_node()
        leader.proxy.faults.append(leader.kill)
        since = time.monotonic()
        app.ask_as_good()
        if not leader.proxy.take_fault():
            break
    with killed(leader):
        return app.measure_recovery(since)


def freeze_leader(app: Application) -> float:
    """The leader finds a check in its socket when it wakes."""
    leader = app.use_first_node()
    with frozen(leader):
        since = time.monotonic()
        app.ask_as_good()
        seconds = app.measure_recovery(since)
    elect(leader, app.nodes)  # by now it has read that check
    return seconds


def restart(app: Application) -> float:
    """All servers stop, and a request meets the outage. The time counts from their first decision."""
    app.fill_pool()
    app.stop_servers()
    app.expect_outage()
    app.start_servers(app.nodes)
    return app.measure_recovery(time.monotonic())


class Fault(NamedTuple):
    cause: Callable[[Application], float]  # returns the seconds until the recovery
    needs_cluster: bool = False


TABLE = {
    "late-start": Fault(start_late),
    "late-reply": Fault(delay_reply),
    "killed-leader": Fault(kill_leader, needs_cluster=True),
    "frozen-leader": Fault(freeze_leader, needs_cluster=True),
    "restart": Fault(restart),
}


@contextlib.contextmanager
def start_application(recipe: Recipe, folder: Path, cluster: bool) -> Iterator[Application]:
    """Adds the end of the log to a failure."""
    with Scene(folder) as scene:
        try:
            yield Application(recipe, scene, cluster)
        except (Failure, OSError, http.client.HTTPException) as error:
            raise Failure(f"{error}\nThe end of the log:\n{(scene.directory / 'log').read_text()[-6000:]}") from error


def survive(fault: Fault, app: Application) -> str:
    seconds = fault.cause(app)
    app.audit()
    return f"verdicts after {seconds:.2f} s"


def run_table(read_recipe: Callable[[bool], Recipe], name: str, folder: Path) -> None:
    for servers, cluster in ("single", False), ("cluster", True):
        with start_application(read_recipe(cluster), folder, cluster) as app:
            for fault_name, fault in TABLE.items():
                if fault.needs_cluster and not cluster:
                    continue
                if not report(f"Programs/{name}/{servers}/{fault_name}", partial(survive, fault, app)):
                    raise Failure(f"the table ends at {servers}/{fault_name}")


def expect_no_recovery(recipe: Recipe, folder: Path, fault_name: str) -> str:
    with start_application(recipe, folder, cluster=False) as app:
        start_late(app)
        try:
            TABLE[fault_name].cause(app)
        except NoRecovery as failure:
            return f"as expected, {failure}"
        raise Failure(f"the recipe recovers from {fault_name}, so the table would not find its bug")


def expect_failures(read_recipe: Callable[[], Recipe], name: str, folder: Path) -> None:
    """Shows that the table finds a recipe that keeps its connection after an error. Each fault gets a healthy process."""
    for fault_name in "late-reply", "restart":
        if not report(f"Programs/{name}/{fault_name}", partial(expect_no_recovery, read_recipe(), folder, fault_name)):
            raise Failure(f"the table ends at {fault_name}")
