"""The cells and the line of versions that both tables have."""

import re
import statistics
import subprocess
import sys
from collections.abc import Iterable

VERSION_COMMANDS = {"Python": [sys.executable, "--version"], "Node.js": ["node", "--version"]}


def format_cell(series: list[float], unit: float, form: str) -> str:
    """The median, and the quartiles rounded outwards to measured values."""
    ordered = sorted(value / unit for value in series)
    i = (len(series) - 1) // 4
    return f"{form} ({form}–{form})".format(statistics.median(ordered), ordered[i], ordered[-1 - i])


def format_ratio(ours: list[float], theirs: list[float]) -> str:
    """Divides round by round."""
    return format_cell([a / b for a, b in zip(ours, theirs, strict=True)], 1, "{:.2f}")


def format_versions(names: Iterable[str]) -> str:
    """A name is that of an interpreter, or a pinned package."""
    def format_version(name: str) -> str:
        if name not in VERSION_COMMANDS:
            return re.sub(r"==|\b@", " ", name)
        version = re.findall(r"\d+\.\d+\.\d+", subprocess.check_output(VERSION_COMMANDS[name], text=True))[0]
        return f"{name} {version}"

    return f"Versions: {', '.join(map(format_version, dict.fromkeys(names)))}."
