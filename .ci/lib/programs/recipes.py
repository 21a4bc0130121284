"""Makes applications of the recipes in docs/recipes, as docs/reference/frameworks.md says. Their files have the manual's ports."""

import re
import shlex
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from lib.script import ROOT, Command, Failure
from lib.sources import documented

FRAMEWORKS = "docs/reference/frameworks.md"
RECIPES = ROOT / "docs/recipes"
SOURCES = ROOT / ".ci/clients/programs"
THREADS = 32  # of puma; Tomcat has more


class Recipe(NamedTuple):
    files: dict[str, str]  # their text, by name
    command: Callable[[int], Command]  # serves on that port, in one process
    threads: int = THREADS  # how many requests it can check at once
    build: Command | None = None
    sidecar: list[str] | None = None  # the arguments of a stint that the application connects to


def program(name: str, nth: int = 1) -> str:
    """The nth program after the first heading with that name."""
    found = re.search(rf"^###? {name}\b(?:.*?^```\w+\n(.*?)^```$){{{nth}}}", (ROOT / FRAMEWORKS).read_text(), re.MULTILINE | re.DOTALL)
    if not found:
        raise Failure(f"{FRAMEWORKS} has no program for {name}")
    return found[1]


def replace_method(source: str, method: str) -> str:
    """Replaces the method that has the same first line, up to its last line."""
    first, *_, last = method.splitlines(keepends=True)
    text, count = re.subn(f"^{re.escape(first)}.*?^{re.escape(last)}", lambda _: method, source, flags=re.MULTILINE | re.DOTALL)
    if count != 1:
        raise Failure(f"the recipe has {count} methods that start with {first.strip()!r}, want one")
    return text


def read_class(file: str, section: str, cluster: bool) -> str:
    """A recipe's class. For a cluster, the section's program replaces one of its methods."""
    source = (RECIPES / file).read_text()
    return replace_method(source, program(section)) if cluster else source


def spring(jars: Path, cluster: bool = False) -> Recipe:
    files = {"Limited.java": read_class("Limited.java", "Spring", cluster), "App.java": (SOURCES / "App.java").read_text()}
    command: Command = ["java", "-XX:TieredStopAtLevel=1", "-cp", f"classes:{jars}/*", "App", "--server.address=127.0.0.1"]
    return Recipe(files, lambda port: [*command, f"--server.port={port}"], build=["javac", "-cp", f"{jars}/*", "-d", "classes", *files])


def rails(cluster: bool = False) -> Recipe:
    files = {"limited.rb": read_class("limited.rb", "Rails", cluster), "config.ru": (SOURCES / "config.ru").read_text()}
    return Recipe(files, lambda port: ["puma", "--quiet", "--threads", str(THREADS), "--bind", f"tcp://127.0.0.1:{port}"])


def laravel(cluster: bool = False) -> Recipe:
    files = {"Limited.php": (RECIPES / "Limited.php").read_text(), "app.php": documented(SOURCES / "app.php", program("Laravel"))}
    files |= {name: (SOURCES / name).read_text() for name in ("index.php", "worker.php")}
    sidecar = shlex.split(program("Laravel", nth=2).replace("\\\n", ""))[1:] if cluster else None
    return Recipe(files, lambda port: ["php", "worker.php", str(port)], threads=1, sidecar=sidecar)


def laravel_without_purge() -> Recipe:
    """The middleware as release 0.7 printed it, which keeps its connection after an error."""
    recipe = laravel()
    middleware, count = re.subn(r".*Redis::purge.*\n", "", recipe.files["Limited.php"])
    if count != 1:
        raise Failure(f"the Laravel recipe calls Redis::purge {count} times, want once")
    return recipe._replace(files=recipe.files | {"Limited.php": middleware})
