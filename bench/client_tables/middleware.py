"""What a web application pays for its limiter: each one of bench/apps, with our middleware and with a peer's."""

import math
import statistics
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from lib.packages.scene import Scene
from lib.ports import free_port
from lib.script import Command, Failure

from .installs import (
    APPS,
    EXPRESS,
    FASTAPI,
    FASTIFY,
    FLASK,
    REDIS_RATE,
    Installs,
)
from .load import Application, Sample, measure_load
from .markdown import format_ratio, format_versions

# Two processes of one program can differ more than two limiters, so the rounds are spread over several.
ROUNDS_PER_PROCESS = 5
# The peers have the same limits in bench/apps.
FIXED_WINDOW = "fixed-window 10000 1h"
TOKEN_BUCKET = "10000 10000/h"
STANDARD_HEADERS = "ratelimit", "ratelimit-policy"
LEGACY_HEADERS = "x-ratelimit-limit", "x-ratelimit-remaining", "x-ratelimit-reset"

# Gives our command and the peer's. Each then takes its own port, and its server's address.
Builder = Callable[[Installs, Scene], tuple[Command, Command]]


class Row(NamedTuple):
    framework: str
    peer: str
    build_commands: Builder
    versions: list[str]
    peer_headers: tuple[str, ...] = STANDARD_HEADERS
    policy: str = FIXED_WINDOW
    warm_up: int = 1  # seconds; a JIT compiler needs more


def use_script(name: str) -> Builder:
    def build_commands(installs: Installs, scene: Scene) -> tuple[Command, Command]:
        interpreter = installs.python if name.endswith(".py") else installs.node
        script = scene.copy(APPS / name)
        return [interpreter, script, "stint"], [interpreter, script, "peer"]

    return build_commands


def use_nethttp(retry: str) -> Builder:
    return lambda installs, _: (["env", f"RETRY={retry}", installs.nethttp], [installs.nethttp_redis_rate])


ROWS = {
    "fastify": Row("Fastify", "@fastify/rate-limit", use_script("fastify.mjs"), ["Node.js", *FASTIFY], LEGACY_HEADERS, warm_up=3),
    "express": Row("Express", "express-rate-limit", use_script("express.mjs"), ["Node.js", *EXPRESS], warm_up=4),
    "nethttp": Row("net/http", "redis_rate", use_nethttp("0s"), [REDIS_RATE], policy=TOKEN_BUCKET),
    "nethttp-once": Row("net/http, with a negative `Retry`", "redis_rate", use_nethttp("-1s"), [REDIS_RATE], policy=TOKEN_BUCKET),
    "fastapi": Row("FastAPI", "slowapi", use_script("fastapi_app.py"), ["Python", *FASTAPI], LEGACY_HEADERS),
    "flask": Row("Flask", "Flask-Limiter", use_script("flask_app.py"), ["Python", *FLASK], LEGACY_HEADERS),
}


def start_applications(installs: Installs, scene: Scene, row: Row, redis: str) -> list[Application]:
    """Returns ours and then the peer's, on new servers and warmed up."""
    commands = row.build_commands(installs, scene)
    stint = scene.stint()
    scene.call(stint, "POLICY", "SET", "api", *row.policy.split())
    peer_store = scene.redis(redis)
    apps = [Application("stint", free_port(), stint, STANDARD_HEADERS), Application(row.peer, free_port(), peer_store, row.peer_headers)]
    for app, command in zip(apps, commands, strict=True):
        scene.serve(app.port, "env", "NODE_ENV=production", *command, str(app.port), f"127.0.0.1:{app.store_port}")
        measure_load(app, row.warm_up)
    return apps


def measure_row(installs: Installs, parent: Path, row: Row, redis: str, rounds: int, seconds: int) -> str:
    samples: dict[str, list[Sample]] = {"stint": [], row.peer: []}
    for first in range(0, rounds, ROUNDS_PER_PROCESS):
        with Scene(parent) as scene:
            try:
                apps = start_applications(installs, scene, row, redis)
                for turn in range(first, min(first + ROUNDS_PER_PROCESS, rounds)):
                    for app in apps[::-1] if turn % 2 else apps:
                        samples[app.name].append(measure_load(app, seconds))
            except (Failure, OSError) as error:
                raise Failure(f"{row.framework}: {error}\n{(scene.directory / 'log').read_text()[-3000:]}") from None
    return format_row(row, samples["stint"], samples[row.peer])


def format_row(row: Row, our_samples: list[Sample], peer_samples: list[Sample]) -> str:
    cells = [row.framework, row.peer]
    for field, form in ("rate", ",.0f"), ("p99", ".1f"), ("cpu", ",.0f"):
        ours = [getattr(sample, field) for sample in our_samples]
        theirs = [getattr(sample, field) for sample in peer_samples]
        cells += [f"{statistics.median(ours):{form}} / {statistics.median(theirs):{form}}", format_ratio(ours, theirs)]
    return f"| {' | '.join(cells)} |"


def measure_table(installs: Installs, parent: Path, names: list[str], peer: str, rounds: int, seconds: float) -> Iterator[str]:
    yield f"| rounds: {rounds} | peer | requests/s | ÷ the peer | p99, ms | ÷ the peer | application CPU, µs | ÷ the peer |"
    yield "| --- " * 8 + "|"
    for name in names:
        yield measure_row(installs, parent, ROWS[name], peer, rounds, math.ceil(seconds))  # wrk takes whole seconds
    yield ""
    yield format_versions(item for name in names for item in ROWS[name].versions)
