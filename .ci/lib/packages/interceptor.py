"""Runs the gRPC interceptor of docs/reference/go.md in a real gRPC server."""

from lib.script import ROOT, run
from lib.servers import Stint
from lib.sources import documented

from .install import Workspace
from .pages import read_blocks
from .scene import PROGRAMS, Scene, expect


def check(workspace: Workspace, scene: Scene) -> None:
    (code,) = (block.code for block in read_blocks("docs/reference/go.md") if "grpc.NewServer" in block.code)
    source = scene.directory / "main.go"
    source.write_text(documented(PROGRAMS / "grpc/main.go", code))
    run(ROOT, "go", "build", "-ldflags=-s -w", "-o", scene.directory / "main", source)

    stint = Stint(scene, scene.directory, "--log-level", "warn").start()
    stint.call("POLICY", "SET", "api", "sliding-log", "2", "1d", "FAIL", "closed")
    program = scene.converse(["./main", stint.addr])
    codes = [program.ask(user).strip() for user in ("alice", "alice", "alice", "bob")]
    expect("the codes", codes, ["OK", "OK", "ResourceExhausted", "OK"])
    stint.kill()
    expect("the code in an outage", program.ask("bob").strip(), "Unavailable")
