"""The directory, the log and the processes of one check."""

import contextlib
import socket
import subprocess
import tempfile
from pathlib import Path

from lib.failover import Trial
from lib.ports import free_port
from lib.script import DEADLINE, ROOT, STINT, Command, Failure, attempts, run

PROGRAMS = ROOT / ".ci/clients/packages"


class Scene(contextlib.ExitStack):
    """Ends its processes on exit. Its directory lies within parent, from where Node.js finds the packages."""

    def __init__(self, parent: Path) -> None:
        super().__init__()
        self.directory = Path(tempfile.mkdtemp(dir=parent))
        self.log = self.enter_context((self.directory / "log").open("a"))

    def spawn(self, *command: str | Path) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(command, cwd=self.directory, stdin=subprocess.DEVNULL, stdout=self.log, stderr=self.log)
        self.callback(stop, process)
        return process

    def serve(self, port: int, *command: str | Path) -> subprocess.Popen[bytes]:
        """Starts a server and waits until it listens. It has had no request by then."""
        process = self.spawn(*command)
        for _ in attempts(f"{command[0]} to listen"):
            if is_listening(port):
                break
            if process.poll() is not None:
                raise Failure(f"{command[0]} ends with exit code {process.returncode}")
        return process

    def stint(self, *options: str) -> int:
        port = free_port()
        self.serve(port, STINT, "--addr", f"127.0.0.1:{port}", "--dir", f"stint-{port}", "--event-loops", "2", "--log-level", "warn", *options)
        return port

    def redis(self, program: str = "redis-server") -> int:
        port = free_port()
        self.serve(port, program, "--bind", "127.0.0.1", "--port", str(port), "--save", "", "--loglevel", "warning")
        return port

    def call(self, port: int, *words: str) -> None:
        run(self.directory, STINT, "call", "--addr", f"127.0.0.1:{port}", *words)

    def read_remaining(self, port: int, policy: str, key: str) -> int:
        reply = run(self.directory, STINT, "call", "--addr", f"127.0.0.1:{port}", "LIMIT", policy, key, "0", "PEEK")
        return int(reply.split("remaining")[1].split()[0])

    def copy(self, program: Path) -> Path:
        copy = self.directory / program.name
        copy.write_text(program.read_text())
        return copy

    def converse(self, command: Command) -> Trial:
        """Starts a program that prints a line for each one that it reads."""
        trial = Trial(command, [], self.directory, self.log)
        self.callback(trial.stop)
        trial.spawn()
        return trial


def is_listening(port: int) -> bool:
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 1):
        return True
    return False


def stop(process: subprocess.Popen[bytes]) -> None:
    """Lets a server end its workers first."""
    process.terminate()
    try:
        process.wait(DEADLINE)
    finally:
        process.kill()


def expect(what: str, got: object, want: object) -> None:
    if got != want:
        raise Failure(f"{what}: got {got!r}, want {want!r}")
