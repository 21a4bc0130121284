"""Reads the versions of Python, hiredis and ioredis that the packages declare, and checks that the tests get those."""

import json
import os
import platform
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

from lib.script import Failure, run

from . import skips
from .install import Workspace


class Bounds(NamedTuple):
    oldest: str  # a release, such as 5.8.0
    newest: str  # a minor version, such as 5.11, which stands for its latest patch


def parse_bounds(library: str, text: str) -> Bounds:
    found = re.fullmatch(r">=(\d+\.\d+\.\d+) <(\d+)\.([1-9]\d*)", text)
    if not found:
        raise Failure(f"{library} is declared as {text!r}: want an oldest release and the first untested minor version, like >=5.8.0 <5.12")
    return Bounds(found[1], f"{found[2]}.{int(found[3]) - 1}")


def read_pyproject(workspace: Workspace, pattern: str) -> list[str]:
    found = re.findall(pattern, (workspace.python_sources / "pyproject.toml").read_text())
    if not found:
        raise Failure(f"pyproject.toml has nothing like {pattern}")
    return found


def read_pythons(workspace: Workspace) -> list[str]:
    """Returns the minor versions of the classifiers, oldest first."""
    pythons = read_pyproject(workspace, r'Python :: (3\.\d+)"')
    (required,) = read_pyproject(workspace, r'requires-python = ">=(.*)"')
    if pythons[0] != required:
        raise Failure(f"pyproject.toml requires Python {required}, but its classifiers begin with {pythons[0]}")
    return pythons


def read_oldest_hiredis(workspace: Workspace) -> str:
    """The package uses only the public API of hiredis, so a cap would block installs for no reason."""
    (oldest,) = read_pyproject(workspace, r'(?m)^dependencies = \["hiredis>=([\d.]+)"\]$')
    return oldest


def read_ioredis(workspace: Workspace) -> list[Bounds]:
    declared = json.loads((workspace.node_sources / "package.json").read_text())["dependencies"]["ioredis"]
    return [parse_bounds("ioredis", text) for text in declared.split(" || ")]


def check_version(library: str, installed: str, declared: str) -> str:
    if not f"{installed}.".startswith(f"{declared}."):
        raise Failure(f"the tests get {library} {installed}, but the package's bound is at {declared}: change one of them")
    return installed


def read_installed_hiredis(venv: Path) -> str:
    (metadata,) = venv.glob("lib/*/site-packages/hiredis-*.dist-info")
    return metadata.stem.removeprefix("hiredis-")


def check_ioredis(project: Path, declared: str) -> str:
    """Checks the copy that the package imports: npm gives it one of its own if the project's is out of bounds."""
    manifests = (project / parent / "node_modules/ioredis/package.json" for parent in ("node_modules/stint", "."))
    manifest = next(path for path in manifests if path.exists())
    return check_version("ioredis", json.loads(manifest.read_text())["version"], declared)


def find_python(version: str, directory: Path) -> tuple[str | Path, str]:
    """Returns an interpreter and its description: one on PATH, else conda-forge's in the directory, else this one."""
    for folder in os.get_exec_path():
        python = shutil.which(f"python{version}", path=folder)
        # pyenv has a shim for each version, which fails unless that version is selected.
        if python and subprocess.run([python, "-V"], capture_output=True, check=False).returncode == 0:
            return python, f"Python {version}"
    if not shutil.which("micromamba"):
        skips.report_skip(f"pytest/python{version}", f"needs python{version} or micromamba on PATH")
        return sys.executable, f"Python {platform.python_version()}"
    run(directory, "micromamba", "create", "-y", "-q", "-p", directory / "python", "-c", "conda-forge", f"python={version}")
    return directory / "python/bin/python", f"Python {version}"
