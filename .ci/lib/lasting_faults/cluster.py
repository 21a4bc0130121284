"""A cluster with one host for each node, mutual TLS on the Raft port, and the default timeouts.

A method named expect_… looks once, and raises a Failure that says what it saw instead. wait_for repeats such a method.
"""

import contextlib
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from lib.script import DEADLINE, Failure, run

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


class Node:
    """Its clients use a Unix socket, which no fault of the network affects."""

    def __init__(self, name: str, host: Host, binary: Path, directory: Path) -> None:
        self.name = name
        self.host = host
        self.binary = binary
        self.directory = directory
        self.socket_path = directory / f"{name}.sock"
        self.join: list[str] = []
        self.options: list[str] = []
        self.process: subprocess.Popen[bytes] | None = None

    @property
    def raft_address(self) -> str:
        return f"{self.host.ip}:{RAFT_PORT}"

    @property
    def pid(self) -> int:
        if not self.process:
            raise Failure(f"{self.name} has not started")
        return self.process.pid

    def start(self, wrapper: Sequence[str] = ()) -> None:
        """Issues a new certificate each time, because it must name the host's current address."""
        run(self.directory, *NEW_CERTIFICATE, "-CA", "ca.crt", "-CAkey", "ca.key", "-subj", f"/CN={self.name}",
            "-addext", "basicConstraints=CA:FALSE", "-addext", f"subjectAltName=IP:{self.host.ip}",
            "-keyout", f"{self.name}.key", "-out", f"{self.name}.crt")
        with (self.directory / f"{self.name}.log").open("a") as log:
            self.process = subprocess.Popen(
                [*self.host.wrapper, *wrapper, self.binary, "--node-id", self.name, "--dir", self.name, "--policies", "policies.yaml",
                 "--addr", f"unix:{self.socket_path}", "--admin-addr", ADMIN_ADDRESS,
                 "--raft-addr", self.raft_address, "--join", ",".join(self.join), "--bootstrap-expect", str(len(self.join)),
                 "--raft-tls-ca", "ca.crt", "--raft-tls-cert", f"{self.name}.crt", "--raft-tls-key", f"{self.name}.key", *self.options],
                cwd=self.directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def call(self, *args: str) -> list[str]:
        """Returns the lines of the reply, without those that give a length."""
        request = f"*{len(args)}\r\n" + "".join(f"${len(arg)}\r\n{arg}\r\n" for arg in args)
        try:
            with socket.socket(socket.AF_UNIX) as connection:
                connection.settimeout(REPLY_TIMEOUT)
                connection.connect(str(self.socket_path))
                connection.sendall(f"{request}QUIT\r\n".encode())
                with connection.makefile() as replies:
                    first = replies.readline()
                    if not first or first.startswith("-"):
                        raise Failure(f"{self.name} replies to {args[0]} with {first.strip() or 'nothing'}")
                    lines = [first, *replies][:-1]
        except OSError as error:
            raise Failure(f"{self.name} does not reply to {args[0]}: {error}") from None
        return [line.strip("+:\n") for line in lines if line[0] not in "*$"]

    def read_log(self) -> str:
        return (self.directory / f"{self.name}.log").read_text()

    def expect_logged(self, text: str) -> None:
        if text not in self.read_log():
            raise Failure(f"{self.name} has not logged {text!r}")

    def read_raft_info(self, field: str) -> str:
        return next(line.partition(":")[2] for line in self.call("INFO", "cluster") if line.startswith(f"raft_{field}:"))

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
        done = subprocess.run([*self.host.wrapper, self.binary, "status", "--addr", f"unix:{self.socket_path}"], capture_output=True, text=True, check=False)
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

    def take_leadership(self) -> None:
        if self.call("RAFT", "LEADER")[:1] != [self.name]:
            self.call("RAFT", "TRANSFER", self.name)
            raise Failure(f"{self.name} does not lead")


class Cluster:
    def __init__(self, size: int, binary: Path, directory: Path, cleanup: contextlib.ExitStack) -> None:
        self.directory = directory
        self.cleanup = cleanup
        run(directory, *NEW_CERTIFICATE, "-subj", "/CN=stint nodes", "-addext", "keyUsage=critical,keyCertSign", "-keyout", "ca.key", "-out", "ca.crt")
        (directory / "policies.yaml").write_text(POLICIES)
        self.bridge = Bridge(cleanup)
        self.nodes = [Node(f"n{i}", Host(f"n{i}", f"10.0.0.{i}", self.bridge, cleanup), binary, directory) for i in range(1, size + 1)]
        for node in self.nodes:
            node.join = [peer.raft_address for peer in self.nodes]
            cleanup.callback(node.kill)
            node.start()
        self.elect_first_node()

    def restart_all(self, *options: str) -> None:
        for node in self.nodes:
            node.kill()
            node.options += options
            node.start()
        self.elect_first_node()

    def spawn(self, *command: str) -> subprocess.Popen[bytes]:
        """Starts a process that runs until the end of the case."""
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL)
        self.cleanup.callback(process.wait)
        self.cleanup.callback(process.kill)
        return process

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
        wait_for(self.nodes[0].take_leadership)
        for node in self.nodes:
            wait_for(node.expect_decision)
            wait_for(node.expect_ready)
