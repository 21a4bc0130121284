"""Builds client programs. Each build_ function installs a package, lints the source, and returns the command that runs it."""

import threading
from collections.abc import Iterable
from pathlib import Path

from lib.script import ROOT, Command, run
from lib.venvs import create_venv

SLF4J = "org.slf4j:slf4j-api:2.0.20"
MAVEN = threading.Lock()  # its local repository is not safe for concurrent downloads


def build_python(directory: Path, package: str, source: str) -> Command:
    (directory / "main.py").write_text(source)
    run(directory, *create_venv(directory / "venv"), "install", "-q", "--no-compile", *package.split())
    return ["venv/bin/python", "main.py"]


def build_node(directory: Path, package: str, source: str) -> Command:
    (directory / "main.js").write_text(source)
    run(directory, "npm", "install", "--prefix", ".", "--no-audit", "--no-fund", *package.split(), "typescript@7.1.2", "@types/node@26.6.13")
    run(directory, "node_modules/.bin/tsc", "--noEmit", "--allowJs", "--checkJs", "--strict", "--skipLibCheck", "--module", "nodenext", "--types", "node", "main.js")
    return ["node", "main.js"]


def build_go(directory: Path, package: str, source: str) -> Command:
    """go.mod pins the version."""
    (directory / "main.go").write_text(source)
    run(ROOT, "go", "mod", "download", package)
    run(ROOT, "go", "vet", *directory.glob("*.go"))
    run(ROOT, "go", "build", "-o", directory / "main", *directory.glob("*.go"))
    return ["./main"]


def build_java(directory: Path, package: str, source: str) -> Command:
    (directory / "Main.java").write_text(source)
    install_jars([package, SLF4J], directory)
    run(directory, "javac", "-Xlint:all,-classfile,-path", "-Werror", "-cp", "jars/*", *directory.glob("*.java"))
    return ["java", "-XX:TieredStopAtLevel=1", "-cp", ".:jars/*", "Main"]


def format_artifact(element: str, coordinates: str) -> str:
    fields = zip(("groupId", "artifactId", "version"), coordinates.split(":"), strict=False)  # a parent may supply the version
    return f"<{element}>" + "".join(f"<{tag}>{value}</{tag}>" for tag, value in fields) + f"</{element}>"


def install_jars(packages: Iterable[str], directory: Path, parent: str = "") -> None:
    """Puts the packages and their dependencies into the subdirectory jars."""
    (directory / "pom.xml").write_text(
        '<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>'
        + (format_artifact("parent", parent) if parent else "")
        + "<groupId>stint</groupId><artifactId>client</artifactId><version>1</version><dependencies>"
        + "".join(format_artifact("dependency", package) for package in packages) + "</dependencies></project>")
    with MAVEN:
        run(directory, "mvn", "-q", "-B", "-Dstyle.color=never", "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies",
            "-DoutputDirectory=jars")
