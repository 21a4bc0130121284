"""What the scripts that take Redis clients through failovers share: nodes behind proxies, faults, and a main."""

import argparse
import contextlib
import functools
import queue
import re
import signal
import socket
import sys
import tempfile
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Self

from lib import resp
from lib.dialog import Dialog
from lib.ports import free_port
from lib.proxy import Proxy
from lib.report import ERRORS, report, report_failure
from lib.script import ROOT, Failure, attempts, run
from lib.servers import PASSWORD, Stint, elect, frozen

SCRIPT = Path(sys.argv[0]).resolve()
BURST = 100

Steps = Iterator[tuple[str, Callable[[], object]]]  # each with its name


def copy_settings(file: Path, directory: Path, first_port: int, nodes: Sequence[Node]) -> None:
    """Copies a file of docs/redis-clients into a program's directory, with the nodes' ports in place of first_port and the next two."""
    ports = {str(first_port + i): str(node.proxy.port) for i, node in enumerate(nodes)}
    text, count = re.subn(rf"\b({'|'.join(ports)})\b", lambda port: ports[port[1]], file.read_text())
    if count != len(ports):
        raise Failure(f"{file} must name each of the ports {', '.join(ports)} once")
    (directory / file.name).write_text(text)


class DecisionProxy(Proxy):
    """Sees decisions, and can lose one."""

    def __init__(self, target: int) -> None:
        super().__init__(target)
        self.decision = f":1\r\n:{BURST}\r\n".encode()  # a pattern for the replies that a fault can replace
        self.asked: dict[socket.socket, list[str]] = {}  # the keys that each client has sent
        self.decided: set[str] = set()
        self.faults: list[Callable[[], object]] = []  # one runs in place of the next decision's reply; then the connection ends
        self.before_reply: Callable[[], object] = lambda: None  # runs before each decision's reply, so it can delay one
        self.errors: list[str] = []  # among the replies. They outlive the node, unlike those of INFO.

    def take_fault(self) -> Callable[[], object] | None:
        with contextlib.suppress(IndexError):
            return self.faults.pop()  # atomic: the proxy and the test compete for it
        return None

    def forward_requests(self, client: socket.socket, server: socket.socket) -> None:
        keys = self.asked.setdefault(client, [])
        while data := client.recv(65536):
            keys.extend(re.findall(r"key-\d+", data.decode()))
            server.sendall(data)

    def forward_replies(self, client: socket.socket, server: socket.socket) -> None:
        while data := server.recv(65536):
            self.errors.extend(re.findall(r"^-([A-Z]+ .*)\r$", data.decode(errors="replace"), re.MULTILINE))
            if re.search(self.decision, data):
                self.decided.update(self.asked.get(client, ()))
                if fault := self.take_fault():
                    fault()
                    return
                self.before_reply()
            client.sendall(data)


class Node(Stint):
    """A server behind a proxy, which refuses connections while the server is down, as its own port would. call bypasses the proxy."""

    def __init__(self, cleanup: contextlib.ExitStack, directory: Path, name: str, *options: str) -> None:
        super().__init__(cleanup, directory, *options, name=name, password=PASSWORD)
        self.proxy = DecisionProxy(self.port)

    def start(self) -> Self:
        super().start()
        self.proxy.listen()
        return self

    def end(self, number: signal.Signals, seconds: float | None = None) -> None:
        self.proxy.refuse()
        super().end(number, seconds)


class SentinelNode(Node):
    """It advertises its proxy to Sentinel clients."""

    def __init__(self, cleanup: contextlib.ExitStack, directory: Path, name: str, *options: str) -> None:
        super().__init__(cleanup, directory, name, *options)
        self.options += "--client-advertise", f"127.0.0.1:{self.proxy.port}"

    def names(self, leader: Self) -> bool:
        return self.try_call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster") == ["127.0.0.1", str(leader.proxy.port)]


class ClusterNode(Node):
    """Its proxy leads to its Cluster port. Unless proxied, it advertises that port itself."""

    def __init__(self, cleanup: contextlib.ExitStack, directory: Path, name: str, *options: str, proxied: bool = True) -> None:
        super().__init__(cleanup, directory, name, *options)
        self.cluster_port = self.proxy.target = free_port()
        self.advertised_port = self.proxy.port if proxied else self.cluster_port
        self.options += "--cluster-addr", f"127.0.0.1:{self.cluster_port}"
        if proxied:
            self.options += "--cluster-advertise", f"127.0.0.1:{self.proxy.port}"

    def read_topology(self, subcommand: str) -> list[str]:
        """Returns nothing after an error."""
        with contextlib.suppress(Failure, OSError):
            return resp.call(self.cluster_port, "CLUSTER", subcommand, password=PASSWORD)
        return []

    def list_masters(self) -> set[int]:
        """The ports of the masters that have slots."""
        rows = map(str.split, self.read_topology("NODES"))
        return {int(row[1].split(":")[1].split("@")[0]) for row in rows if len(row) > 8}

    def names(self, leader: Self) -> bool:
        return super().names(leader) and leader.advertised_port in self.list_masters()


class Trial:
    """One client's program and its cluster."""

    def __init__(self, program: Dialog, nodes: Sequence[Node]) -> None:
        self.program, self.nodes = program, nodes
        self.results: dict[str, bool] = {}  # by key: whether the call succeeded

    def start(self) -> None:
        """Starts the program anew. The first node of its list leads, so that a fault also takes away the node that it asks."""
        elect(self.nodes[0], self.nodes)
        self.launch()
        elect(self.served(), self.nodes)

    def launch(self) -> None:
        for _ in attempts("the program to start"):  # the Java clients give up if their first connection times out
            self.program.kill()
            self.program.spawn()
            with contextlib.suppress(BrokenPipeError):
                self.call()
                break

    def call(self) -> Node | None:
        """Makes the program call LIMIT with a new key. Returns the node that served it, or None after an error."""
        key = f"key-{len(self.results)}"
        self.results[key] = False
        line = self.program.ask(key)
        with self.program.log.open("a") as log:
            print(key, line, end="", file=log)
        self.results[key] = line.startswith("ok")
        return next(n for n in self.nodes if key in n.proxy.decided) if self.results[key] else None

    def served(self, but: Node | None = None) -> Node:
        return next(node for _ in attempts("a call to succeed") if (node := self.call()) and node is not but)

    def leader(self) -> Node:
        """The leader, once the program uses it. On a busy machine an election may have parted them."""
        for _ in attempts("the program to use the leader"):
            node = self.served()
            if node.try_call("RAFT", "LEADER")[:1] == [node.name]:
                break
            elect(node, self.nodes)
        return node

    def lose_reply(self, fault: Callable[[Node, threading.Event], object]) -> None:
        """Runs fault in place of a decision's reply. Its event is set when the program's call has returned."""
        for _ in attempts("a reply to lose"):
            node, returned = self.leader(), threading.Event()
            node.proxy.faults.append(functools.partial(fault, node, returned))
            self.call()
            returned.set()
            if not node.proxy.take_fault():
                return

    def closed(self) -> None:
        self.lose_reply(lambda node, returned: None)
        self.served()

    def timeout(self) -> None:
        self.lose_reply(lambda node, returned: returned.wait())
        self.served()

    def freeze(self) -> None:
        node = self.leader()
        with frozen(node):
            self.served(but=node)

    def kill(self) -> None:
        """Kills the leader between a commit and its reply."""
        killed: queue.Queue[Node] = queue.Queue()

        def kill(node: Node, returned: threading.Event) -> None:
            node.kill()
            killed.put(node)

        self.lose_reply(kill)
        self.served(but=killed.get())

    def audit(self) -> None:
        """No key was charged twice, and none that the program saw succeed was forgotten."""
        node = self.served()
        for key, succeeded in self.results.items():
            reply = node.await_reply("LIMIT", "api", key, "0")
            if not succeeded <= (count := BURST - int(reply[2])) <= 1:
                raise Failure(f"one call for {key} was counted {count} times")

    def audit_after(self, action: Callable[[], object]) -> None:
        action()
        self.audit()


ListSteps = Callable[[str, contextlib.ExitStack, Path], Steps]  # takes a client's name and a new directory


def run_steps(prefix: str, list_steps: ListSteps, client: str) -> bool:
    """Stops at the first failure."""
    with tempfile.TemporaryDirectory(prefix=f"stint-{SCRIPT.name}-") as name, contextlib.ExitStack() as cleanup:
        directory = Path(name)
        try:
            return all(report(f"{prefix}{client}/{step}", action, directory / "log") for step, action in list_steps(client, cleanup, directory))
        except ERRORS as error:
            report_failure(f"{prefix}{client}/setup", error, directory / "log")
            return False


def main(description: str | None, prefix: str, clients: Iterable[str], list_steps: ListSteps) -> None:
    """prefix begins the name of each case."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    known = {name.lower(): name for name in clients}
    parser.add_argument("clients", nargs="*", help=", ".join(known.values()))
    names = [name.lower() for name in parser.parse_args().clients] or list(known)
    if unknown := [name for name in names if name not in known]:
        parser.error(f"unknown client {unknown[0]}: want {', '.join(known.values())}")
    try:
        run(ROOT, "make", "-s", "build")
        with ThreadPoolExecutor(2) as pool:
            failed = list(pool.map(functools.partial(run_steps, prefix, list_steps), (known[name] for name in names))).count(False)
        if failed:
            raise Failure(f"{failed} of {len(names)} clients fail")
    except (Failure, OSError) as error:
        sys.exit(f".ci/{SCRIPT.name}: {error}")
