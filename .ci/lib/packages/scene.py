"""The directory, the log and the processes of one check."""

import contextlib
import tempfile
from pathlib import Path

from lib.dialog import Dialog
from lib.ports import free_port
from lib.script import ROOT, STINT, Command, Failure, run
from lib.servers import Server, Stint, start_redis

PROGRAMS = ROOT / ".ci/clients/packages"


class Scene(contextlib.ExitStack):
    """Ends its processes on exit. Its directory lies within parent, from where Node.js finds the packages."""

    def __init__(self, parent: Path) -> None:
        super().__init__()
        self.directory = Path(tempfile.mkdtemp(dir=parent))
        self.log = self.enter_context((self.directory / "log").open("a"))

    def serve(self, port: int, *command: str | Path) -> Server:
        """Starts a server and waits until it listens. On exit it may end its workers first."""
        server = Server(self, self.directory, command, port)
        self.callback(server.stop)
        return server.start()

    def stint(self, *options: str) -> int:
        port = free_port()
        Stint(self, self.directory, "--dir", f"stint-{port}", "--event-loops", "2", "--log-level", "warn", *options, address=port).start()
        return port

    def redis(self, program: str = "redis-server") -> int:
        port = free_port()
        start_redis(self, self.directory, port, program)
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

    def converse(self, command: Command) -> Dialog:
        return Dialog(self, self.directory, command).spawn()


def expect(what: str, got: object, want: object) -> None:
    if got != want:
        raise Failure(f"{what}: got {got!r}, want {want!r}")
