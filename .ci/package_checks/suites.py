"""Runs each package's linter and type checker on its sources, and its tests on what is installed."""

import shutil
from pathlib import Path

from failover import ROOT, STINT, run

from .install import Workspace
from .scene import PROGRAMS, Scene


def ruff(workspace: Workspace, scene: Scene) -> None:
    run(workspace.python_sources, workspace.bin / "ruff", "check")


def mypy(workspace: Workspace, scene: Scene) -> None:
    run(workspace.python_sources, workspace.bin / "mypy")


def eslint(workspace: Workspace, scene: Scene) -> None:
    run(workspace.node_sources, "npm", "run", "lint")


def tsc(workspace: Workspace, scene: Scene) -> None:
    run(workspace.node_sources, "npm", "run", "typecheck")


def tests_alone(sources: Path, tests: str, scene: Scene) -> Path:
    """Copies the tests and the shared cases, but not the code, so that only the installed package can be imported."""
    directory = scene.directory / sources.name
    shutil.copytree(sources / tests, directory / tests)
    shutil.copytree(sources.parent / "testdata", scene.directory / "testdata")
    return directory


def pytest(workspace: Workspace, scene: Scene) -> None:
    directory = tests_alone(workspace.python_sources, "tests", scene)
    shutil.copy(workspace.python_sources / "pyproject.toml", directory)
    run(directory, "env", f"STINT_BIN={STINT}", workspace.bin / "pytest")


def node_test(workspace: Workspace, scene: Scene) -> None:
    directory = tests_alone(workspace.node_sources, "test", scene)
    shutil.copy(workspace.node_sources / "package.json", directory)
    run(directory, "npm", "pkg", "set", "name=tests")  # a package imports itself by its own name
    run(directory, "env", f"STINT_BIN={STINT}", "npm", "test", "--ignore-scripts")


def failure_rule(workspace: Workspace, scene: Scene) -> None:
    """The table, its model and its faults are those of the other front ends, so the test is in Go."""
    for program in "failures.py", "failures.mjs":
        scene.copy(PROGRAMS / program)
    settings = f"STINT_TEST_PROGRAM={STINT}", f"STINT_TEST_PYTHON={workspace.bin / 'python'}", f"STINT_TEST_APPS={scene.directory}"
    run(ROOT, "env", *settings, "go", "test", "-vet=off", "-count=1", "-tags=packages", "-run=OfThePackages", "./cmd/stint/e2e/conformance")
