"""Builds the packages from a copy of their sources, and installs them as a user would."""

import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from lib.script import ROOT, run
from lib.venvs import create_venv

UV = "uv==0.14.1"  # pip takes half a minute for what uv installs in three seconds
NPM_FLAGS = "--no-audit", "--no-fund", "--prefer-offline"
LIMITS, FLEXIBLE = "limits==5.8.0", "rate-limiter-flexible@11.10.0"
REDIS_PY = "redis==8.2.1"  # for other libraries' Redis backends; our package does not install it


class Workspace:
    """A temporary directory with the sources in a git repository of their own, and the installs beside it."""

    def __init__(self, directory: Path) -> None:
        self.directory, self.sources = directory, directory / "sources"
        self.python_sources, self.node_sources = self.sources / "client/python", self.sources / "client/node"
        self.uv, self.bin = directory / "tools/bin/uv", directory / "venv/bin"
        # Programs in node see only the installed packages. Those in node_dev also see the devDependencies.
        self.node, self.node_dev = directory / "node", directory / "node/dev"
        listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "LICENSE", "client/python", "client/node", "client/testdata"]
        for name in subprocess.check_output(listing, cwd=ROOT, text=True).split("\0"):
            if (ROOT / name).is_file():
                (self.sources / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(ROOT / name, self.sources / name, follow_symlinks=False)
        run(self.sources, "git", "init", "-q")
        run(self.sources, "git", "add", ".")
        run(self.sources, "git", "-c", "user.name=ci", "-c", "user.email=ci@localhost", "-c", "commit.gpgsign=false", "commit", "-qm", "sources")

    def venv(self, venv: Path, *packages: str) -> None:
        run(self.directory, self.uv, "venv", "--python", sys.executable, venv)
        run(self.directory, self.uv, "pip", "install", "--python", venv, *packages)

    def install_wheel(self, extras: str, others: Sequence[str]) -> None:
        run(self.directory, *create_venv(self.directory / "tools"), "install", "-q", "--no-compile", UV)
        # The wheel is built from the source distribution, so that must be complete too.
        run(self.directory, self.uv, "build", "--python", sys.executable, "--out-dir", "dist", self.python_sources)
        (self.wheel,) = self.directory.glob("dist/*.whl")
        self.venv(self.bin.parent, f"{self.wheel}{extras}", *others)

    def install_archive(self) -> None:
        self.node_dev.mkdir(parents=True)
        run(self.node_sources, "npm", "ci", "--ignore-scripts", *NPM_FLAGS)
        run(self.node_sources, "npm", "pack", "--pack-destination", self.node)
        (self.archive,) = self.node.glob("*.tgz")
        run(self.node, "npm", "install", "--prefix", ".", *NPM_FLAGS, self.archive, FLEXIBLE)
        (self.node_dev / "node_modules").symlink_to(self.node_sources / "node_modules")
        # stint/nest imports this optional peer, which an application has beside the package.
        (self.node / "node_modules/@nestjs").symlink_to(self.node_sources / "node_modules/@nestjs")
