"""Prints the result of a case as go test -v does, for .ci/count."""

import subprocess
import time
from collections.abc import Callable
from http.client import HTTPException
from pathlib import Path

from lib.script import Failure

ERRORS = Failure, OSError, ValueError, HTTPException, subprocess.SubprocessError  # these fail a case, and any other ends the script
LOG_TAIL = 3000  # characters


def report(name: str, work: Callable[[], object], log: Path | None = None) -> bool:
    """Runs a case, and returns whether it has passed. If work returns a string, that has figures to print."""
    started = time.monotonic()
    try:
        figures = work()
    except ERRORS as error:
        report_failure(name, error, log)
        return False
    suffix = f" {figures}" if figures and isinstance(figures, str) else ""
    print(f"--- PASS: {name} ({time.monotonic() - started:.2f}s){suffix}\n", end="", flush=True)  # one write, because cases run side by side
    return True


def report_failure(name: str, error: Exception, log: Path | None = None) -> None:
    tail = log.read_text(errors="replace")[-LOG_TAIL:] if log and log.exists() else ""
    print(f"{tail}\n--- FAIL: {name}: {error}\n".lstrip(), end="", flush=True)
