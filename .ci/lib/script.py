"""What every script needs: the checkout, a way to fail, to run a program and to wait for a condition."""

import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
STINT = ROOT / "bin/stint"
DEADLINE = 60  # seconds for any one wait; only a failure takes it

Command = list[str | Path]


class Failure(Exception):
    """A sentence that says what is wrong."""


def run(directory: Path, *command: str | Path) -> str:
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Failure(f"{' '.join(map(str, command))} fails:\n{done.stdout}{done.stderr}")
    return done.stdout


def attempts(goal: str, seconds: float = 0) -> Iterator[None]:
    """Yields until the caller leaves the loop, or fails after so many seconds, by default DEADLINE."""
    seconds = seconds or DEADLINE
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        yield
        time.sleep(0.02)
    raise Failure(f"waited {seconds} s for {goal}")


def wait_until[T](goal: str, probe: Callable[[], T | None], seconds: float = 0) -> T:
    """Returns the first result of probe that is true."""
    return next(result for _ in attempts(goal, seconds) if (result := probe()))
