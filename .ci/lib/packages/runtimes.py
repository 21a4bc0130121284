"""Bundles the Node.js package with esbuild, and runs it in Node.js and in Cloudflare's workerd. Runs its test server in Bun."""

import urllib.request
from pathlib import Path

from lib.ports import free_port
from lib.script import DEADLINE, STINT, Failure, attempts, run

from . import readme
from .install import NPM_FLAGS, Workspace
from .pages import read_blocks
from .scene import PROGRAMS, Scene

ESBUILD = "esbuild@0.28.2"
BUN = "bun@1.5.0"
WORKERD = "workerd@1.20270101.1"
# Stands in for Wrangler, whose bundler lets CommonJS packages require Node's own modules.
BANNER = 'import { createRequire } from "node:module"; const require = createRequire("/");'


def bundle_program(scene: Scene, program: str, *flags: str) -> None:
    """Writes bundle.mjs, which needs no other file."""
    (scene.directory / "source.mjs").write_text(program)
    run(scene.directory, "node_modules/.bin/esbuild", "source.mjs", "--bundle", "--platform=node", "--format=esm", "--outfile=bundle.mjs", *flags)


def check_esbuild(workspace: Workspace, scene: Scene) -> None:
    program, rest = readme.code(workspace.node_sources, readme.JAVASCRIPT)
    run(scene.directory, "npm", "install", "--prefix", ".", *NPM_FLAGS, workspace.archive, ESBUILD)
    bundle_program(scene, program)
    readme.compare(scene, "node", "main.mjs", (scene.directory / "bundle.mjs").read_text(), rest)


def install_bun(scene: Scene) -> Path:
    run(scene.directory, "npm", "install", "--prefix", "bun", *NPM_FLAGS, BUN)
    return scene.directory / "bun/node_modules/.bin/bun"


def check_bun(workspace: Workspace, scene: Scene) -> None:
    run(scene.directory, "env", f"PATH={STINT.parent}", install_bun(scene), "test", scene.copy(PROGRAMS / "bun.test.mjs"))


def check_workerd(workspace: Workspace, scene: Scene) -> None:
    run(scene.directory, "npm", "install", "--prefix", ".", *NPM_FLAGS, workspace.archive, ESBUILD, WORKERD)
    recipe = next(block.code for block in read_blocks("client/node/README.md") if "waitUntil" in block.code)
    (scene.directory / "respond.mjs").write_text(f"export function respond(ctx, limiter, chunks) {{\n{recipe}}}\n")
    bundle_program(scene, readme.connect(scene, (PROGRAMS / "worker.mjs").read_text()), f"--banner:js={BANNER}")
    port = free_port()
    scene.serve(port, "node_modules/.bin/workerd", "serve", scene.copy(PROGRAMS / "workerd.capnp"), "--socket-addr", f"http=127.0.0.1:{port}")
    for path, remaining in ("complete", b"17"), ("endless", b"14"), ("complete", b"11"):
        if (text := read_start(port, path)) != b"ab":
            raise Failure(f"the worker streams {text!r}, want ab")
        for _ in attempts(f"{remaining.decode()} tokens to remain after /{path}"):
            if read_start(port, "remaining") == remaining:
                break


def read_start(port: int, path: str) -> bytes:
    """Hangs up after two bytes."""
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/{path}", timeout=DEADLINE) as response:
        return bytes(response.read(2))
