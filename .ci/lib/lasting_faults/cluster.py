"""A cluster with one host for each node, mutual TLS on the Raft port, and the default timeouts.

A method named expect_… looks once, and raises a Failure that says what it saw instead. wait_for repeats such a method.
"""

import contextlib
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from lib import resp
from lib.script import DEADLINE, Failure, run
from lib.servers import Server, Stint, elect

from .network import Bridge, Host

RAFT_PORT = 7390
ADMIN_ADDRESS = "127.0.0.1:9390"  # within a node's namespace
REPLY_TIMEOUT = 5  # seconds
POLL_INTERVAL = 0.05  # seconds
NEW_CERTIFICATE = "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "365"

# With fail: open, a node that cannot decide allows a spent key, so only the reason in a reply shows a decision.
POLICIES = """policies:
  api: {sliding-log: {limit: 1, period: 24h}, fail: open}
  plenty: {fixed-window: {limit: 1000000, period: 1h}, fail: open}
"""


def wait_for(expect: Callable[[], object], bound: float = DEADLINE, since: float | None = None) -> float:
    """Repeats expect until it passes, and returns the seconds since a monotonic time (default: now). They must not exceed bound."""
    since = since or time.monotonic()
    while True:
        try:
            expect()
            break
        except Failure as failure:
            if time.monotonic() - since > bound:
                raise Failure(f"after {bound} s, {failure}") from None
        time.sleep(POLL_INTERVAL)
    seconds = time.monotonic() - since
    if seconds > bound:
        raise Failure(f"took {seconds:.1f} s, want at most {bound} s")
    return seconds


class Node(Stint):
    """A node or a sidecar on a host. Its clients use a Unix socket, which no fault of the network affects."""

    def __init__(self, cleanup: contextlib.ExitStack, directory: Path, name: str, host: Host, binary: Path, *options: str) -> None:
        super().__init__(cleanup, directory, "--admin-addr", ADMIN_ADDRESS, *options,
                         name=name, address=directory / f"{name}.sock", binary=binary, log=f"{name}.log")
        self.host = host
        self.wrapper = host.wrapper

    def call(self, *args: str) -> list[str]:
        """Every error is a Failure, so that wait_for tries again."""
        try:
            return resp.call(self.address, *args, timeout=REPLY_TIMEOUT)
        except (Failure, OSError) as error:
            raise Failure(f"{args[0]} fails on {self.name}: {error}") from None

    def expect_logged(self, text: str) -> None:
        if text not in self.read_log():
            raise Failure(f"{self.name} has not logged {text!r}")

    def probe_readiness(self) -> tuple[str, str]:
        """Returns the HTTP status of /readyz, which is 000 without a response, and the reason."""
        curl = "curl", "-sS", "--noproxy", "*", "--max-time", str(REPLY_TIMEOUT), "--write-out", "%{http_code}", f"http://{ADMIN_ADDRESS}/readyz"
        done = subprocess.run([*self.host.wrapper, *curl], capture_output=True, text=True, check=False)
        return done.stdout[-3:], (done.stdout[:-3] + done.stderr).strip()

    def expect_ready(self) -> None:
        status, reason = self.probe_readiness()
        if status != "200":
            raise Failure(f"{self.name} is not ready: {reason}")

    def expect_unready(self, cause: str) -> None:
        status, reason = self.probe_readiness()
        if status != "503" or cause not in reason:
            raise Failure(f"/readyz of {self.name} responds with {status} {reason!r}, want 503 with {cause}")

    def expect_problem(self, *words: str) -> str:
        """Returns the whole report."""
        done = subprocess.run([*self.host.wrapper, self.binary, "status", "--addr", self.addr], capture_output=True, text=True, check=False)
        # The other lines name every node and its address, also in a healthy cluster.
        problems = "\n".join(line for line in done.stdout.splitlines() if line.startswith("PROBLEM"))
        if done.returncode != 1 or not all(word in problems for word in words):
            raise Failure(f"stint status on {self.name} exits with {done.returncode}, want 1 and a problem with {', '.join(words)}:\n{done.stdout}{done.stderr}")
        return done.stdout

    def expect_reason(self, want: str, policy: str, key: str) -> None:
        reason = self.call("LIMIT", policy, key)[5]
        if reason != want:
            raise Failure(f"{self.name} replies to a check with the reason {reason}, want {want}")

    def expect_decision(self) -> None:
        """The request is allowed, so its decision needs a commit."""
        self.expect_reason("ok", "plenty", "key")


class Cluster:
    def __init__(self, size: int, binary: Path, directory: Path, cleanup: contextlib.ExitStack) -> None:
        self.directory = directory
        self.cleanup = cleanup
        run(directory, *NEW_CERTIFICATE, "-subj", "/CN=stint nodes", "-addext", "keyUsage=critical,keyCertSign", "-keyout", "ca.key", "-out", "ca.crt")
        (directory / "policies.yaml").write_text(POLICIES)
        self.bridge = Bridge(cleanup)
        self.nodes = [Node(cleanup, directory, f"n{i}", Host(f"n{i}", f"10.0.0.{i}", self.bridge, cleanup), binary, "--policies", "policies.yaml",
                           "--raft-tls-ca", "ca.crt", "--raft-tls-cert", f"n{i}.crt", "--raft-tls-key", f"n{i}.key") for i in range(1, size + 1)]
        self.raft_addrs = [f"{node.host.ip}:{RAFT_PORT}" for node in self.nodes]
        for node in self.nodes:
            self.enroll(node)
            node.start()
        self.elect_first_node()

    def enroll(self, node: Node) -> None:
        """Gives a node a Raft address and a certificate for the current address of its host."""
        node.raft_addr = f"{node.host.ip}:{RAFT_PORT}"
        node.join(self.raft_addrs)
        run(self.directory, *NEW_CERTIFICATE, "-CA", "ca.crt", "-CAkey", "ca.key", "-subj", f"/CN={node.name}",
            "-addext", "basicConstraints=CA:FALSE", "-addext", f"subjectAltName=IP:{node.host.ip}",
            "-keyout", f"{node.name}.key", "-out", f"{node.name}.crt")

    def restart_all(self, *options: str) -> None:
        for node in self.nodes:
            node.kill()
            node.options += options
            node.start()
        self.elect_first_node()

    def spawn(self, *command: str) -> None:
        """Starts a process that runs until the end of the case."""
        Server(self.cleanup, self.directory, command, log="others.log").spawn()

    @contextlib.contextmanager
    def send_checks(self) -> Iterator[None]:
        """Sends one check after the other to each node, whatever the replies."""
        def send(node: Node) -> None:
            while not ended.wait(POLL_INTERVAL):
                with contextlib.suppress(Failure):
                    node.expect_decision()

        ended = threading.Event()
        with ThreadPoolExecutor(len(self.nodes)) as pool:
            senders = pool.map(send, self.nodes)
            try:
                yield
            finally:
                ended.set()
        list(senders)  # raises a sender's error

    def elect_first_node(self) -> None:
        """Returns once the first node leads, and every node is ready and has decided."""
        for node in self.nodes:
            wait_for(node.expect_ready)
        elect(self.nodes[0], self.nodes[:1])
        for node in self.nodes:
            wait_for(node.expect_decision)
            wait_for(node.expect_ready)
