"""Runs the recipes of docs/reference/frameworks.md in Echo, Gin, Connect and chi.

Each program is built in a module of its own, so that go.mod needs no framework. The build tag recipe hides its source
from the main module.
"""

import shutil
from pathlib import Path

from lib.script import ROOT, run
from lib.servers import Stint
from lib.sources import documented

from .install import Workspace
from .pages import read_blocks
from .scene import PROGRAMS, Scene, expect

APPS = ROOT / ".ci/clients/web"
MODULES = {
    "echo": "github.com/labstack/echo/v5@v5.5.0",
    "gin": "github.com/gin-gonic/gin@v1.13.0",
    "connect": "connectrpc.com/connect/v2@v2.2.0",
    "chi": "github.com/go-chi/chi/v5@v5.5.0",
}


def insert_recipe(program: Path, mark: str) -> str:
    """The text of a program, with the page's one block that contains mark."""
    (code,) = (block.code for block in read_blocks("docs/reference/frameworks.md") if mark in block.code)
    return documented(program, code)


def build(framework: str, scene: Scene, sources: dict[str, str]) -> Path:
    """Vets and builds the files, which are given by name, and returns the program."""
    module = scene.directory / framework
    module.mkdir()
    for name, text in sources.items():
        (module / name).write_text(text)
    shutil.copy(ROOT / "go.sum", module)
    stint = "github.com/stint-dev/stint"
    run(module, "go", "mod", "init", "app")
    run(module, "go", "mod", "edit", f"-require={MODULES[framework]}", f"-require={stint}@v0.0.0", f"-replace={stint}={ROOT}")
    flags = "-mod=mod", "-tags=recipe", "-buildvcs=false"  # unlike go mod tidy, -mod=mod fetches nothing for the tests of dependencies
    run(module, "go", "build", *flags, "-ldflags=-s -w", "-o", "app")
    run(module, "go", "vet", *flags)
    expect("what gofmt would change", run(module, "gofmt", "-l", "."), "")
    return module / "app"


def build_app(program: str, scene: Scene) -> Path:
    """Builds the middleware table's app for "echo" or "gin"."""
    router = insert_recipe(APPS / program / "router.go", f"{program}.Context")
    return build(program, scene, {"main.go": (APPS / "nethttp/main.go").read_text(), "router.go": router})


def check_connect(workspace: Workspace, scene: Scene) -> None:
    app = build("connect", scene, {"main.go": insert_recipe(PROGRAMS / "connect/main.go", "NewErrorWriter")})
    stint = Stint(scene, scene.directory, "--log-level", "warn").start()
    stint.call("POLICY", "SET", "api", "sliding-log", "3", "1d", "FAIL", "closed")
    program = scene.converse([app, stint.addr])

    def call_in_each_protocol() -> list[str]:
        return [program.ask(protocol).strip() for protocol in ("Connect", "gRPC", "gRPC-Web")]

    expect("the codes within the limit", call_in_each_protocol(), ["ok"] * 3)
    expect("the codes over the limit", call_in_each_protocol(), ["resource_exhausted"] * 3)
    stint.kill()
    expect("the codes in an outage", call_in_each_protocol(), ["unavailable"] * 3)


def check_chi(workspace: Workspace, scene: Scene) -> None:
    app = build("chi", scene, {"main.go": (PROGRAMS / "chi/main.go").read_text()})
    stint = Stint(scene, scene.directory, "--log-level", "warn").start()
    stint.call("POLICY", "SET", "api", "sliding-log", "7", "1d")
    stint.call("POLICY", "SET", "login", "sliding-log", "2", "1d")
    program = scene.converse([app, stint.addr])

    def log_in(user: str, password: str, times: int) -> list[int]:
        return [int(program.ask(f"/login/{user}?password={password}")) for _ in range(times)]

    expect("the statuses of refunded logins", log_in("alice", "alice", 3), [200, 200, 200])
    expect("the statuses of wrong passwords", log_in("alice", "guess", 3), [401, 401, 429])
    expect("the statuses of another user, up to the router's limit", log_in("bob", "bob", 2), [200, 429])
