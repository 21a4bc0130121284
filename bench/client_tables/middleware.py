"""What a web application pays for its limiter: each one of bench/apps without a limiter, with our middleware and with a peer's."""

import contextlib
import os
import shutil
import statistics
from collections import defaultdict
from collections.abc import Iterator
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
    HONO,
    REDIS_RATE,
    Installs,
)
from .load import Application, Load, Sample, exhaust_keys, measure_load
from .markdown import format_ratio, format_versions

# Two processes of one program can differ more than two limiters, so the rounds are spread over several.
ROUNDS_PER_PROCESS = 5
WARM_UP_SECONDS = 0.6
# V8 compiles much of an application again once it has seen connections close, so it needs several loads and not one long one.
JIT_WARM_UPS = 8
# Requests for each key. No load reaches the first limit, and one request uses up the second.
LIMIT, FLOOD_LIMIT = 10_000, 1
# Our windows follow the clock, so one of an hour, as the peers have, would too often end within a flood.
FIXED_WINDOW = "fixed-window {limit} 1000h"
TOKEN_BUCKET = "{limit} {limit}/h"
STANDARD_HEADERS = "ratelimit", "ratelimit-policy"
LEGACY_HEADERS = "x-ratelimit-limit", "x-ratelimit-remaining", "x-ratelimit-reset"
LOADS = {"1": Load("1", 1), "32": Load("32", 32), "256": Load("256", 256), "flood": Load("32, denied", 32, is_flood=True)}

# The samples of each round, by load and variant. A variant is "none", "stint", or a key of Row.peers.
Samples = dict[tuple[Load, str], list[Sample]]


class Row(NamedTuple):
    framework: str
    program: str  # in bench/apps; its arguments are a variant, its port, its store's address, and the peers' limit
    peers: dict[str, str]  # names, by variant
    versions: list[str]
    peer_headers: tuple[str, ...] = STANDARD_HEADERS
    policy: str = FIXED_WINDOW
    loads: tuple[str, ...] = ("1", "32", "256")  # unless --loads chooses others
    warm_ups: int = 1


ROWS = {
    "fastify": Row("Fastify", "fastify.mjs", {"peer": "@fastify/rate-limit"}, ["Node.js", *FASTIFY], LEGACY_HEADERS, warm_ups=JIT_WARM_UPS),
    "express": Row("Express", "express.mjs", {"peer": "express-rate-limit"}, ["Node.js", *EXPRESS], warm_ups=JIT_WARM_UPS),
    "hono": Row("Hono", "hono.mjs", {"peer": "hono-rate-limiter"}, ["Node.js", *HONO], warm_ups=JIT_WARM_UPS),
    "nethttp": Row("net/http", "nethttp", {"peer": "redis_rate", "pipelined": "redis_rate, `AutoPipeline`"}, [REDIS_RATE], policy=TOKEN_BUCKET),
    "fastapi": Row("FastAPI", "fastapi_app.py", {"peer": "slowapi"}, ["Python", *FASTAPI], LEGACY_HEADERS, loads=("32",)),
    "flask": Row("Flask", "flask_app.py", {"peer": "Flask-Limiter"}, ["Python", *FLASK], LEGACY_HEADERS, loads=("32",)),
}


def install_variants(installs: Installs, parent: Path, row: Row) -> dict[str, Command]:
    """Returns the command of each variant."""
    if row.program == "nethttp":
        ours: Command = [installs.nethttp]
        theirs: Command = [installs.nethttp_redis_rate]
    else:
        interpreter = installs.python if row.program.endswith(".py") else installs.node
        ours = theirs = [interpreter, shutil.copy(APPS / row.program, parent)]
    return {variant: [*(theirs if variant in row.peers else ours), variant] for variant in ("none", "stint", *row.peers)}


@contextlib.contextmanager
def reserve_core() -> Iterator[int]:
    """Yields a core for the application. Meanwhile this process, and so wrk and the stores, run on another one."""
    cores = sorted(os.sched_getaffinity(0))
    os.sched_setaffinity(0, cores[:1])
    try:
        yield cores[-1]
    finally:
        os.sched_setaffinity(0, cores)


def start_applications(scene: Scene, row: Row, commands: dict[str, Command], redis: str, is_flood: bool) -> dict[str, Application]:
    """Returns the variants, pinned, on new stores and warmed up."""
    core = scene.enter_context(reserve_core())
    limit = FLOOD_LIMIT if is_flood else LIMIT
    stint, peer_store = scene.stint("--event-loops", "1"), scene.redis(redis)
    scene.call(stint, "POLICY", "SET", "api", *row.policy.format(limit=limit).split())
    # A denial skips the handler, so the application without a limiter is no baseline for a flood.
    apps = {} if is_flood else {"none": Application("no limiter", free_port(), None, ())}
    apps["stint"] = Application("stint", free_port(), stint, STANDARD_HEADERS)
    apps |= {variant: Application(name, free_port(), peer_store, row.peer_headers) for variant, name in row.peers.items()}
    for variant, app in apps.items():
        scene.serve(app.port, "taskset", "--cpu-list", str(core), "env", "NODE_ENV=production", *commands[variant],
                    str(app.port), f"127.0.0.1:{app.store_port}", str(limit))
        if is_flood:
            exhaust_keys(app)
        for _ in range(row.warm_ups):
            measure_load(app, LOADS["flood" if is_flood else "32"], WARM_UP_SECONDS)
    return apps


def measure_loads(parent: Path, row: Row, commands: dict[str, Command], loads: list[Load], redis: str, rounds: int, seconds: float) -> Samples:
    """The loads share processes, so they must be all floods or none."""
    samples: Samples = defaultdict(list)
    for first in range(0, rounds, ROUNDS_PER_PROCESS):
        with Scene(parent) as scene:
            try:
                apps = start_applications(scene, row, commands, redis, loads[0].is_flood)
                for turn in range(first, min(first + ROUNDS_PER_PROCESS, rounds)):
                    for load in loads:
                        for variant in reversed(apps) if turn % 2 else apps:
                            samples[load, variant].append(measure_load(apps[variant], load, seconds))
            except (Failure, OSError) as error:
                raise Failure(f"{row.framework}: {error}\n{(scene.directory / 'log').read_text()[-3000:]}") from None
    return samples


def format_medians(ours: list[float], theirs: list[float], form: str) -> str:
    return f"{statistics.median(ours):{form}} / {statistics.median(theirs):{form}}"


def format_overhead(ours: list[Sample], theirs: list[Sample], baseline: list[Sample]) -> list[str]:
    """Divides the medians, since noise can bring the overhead of a single round to zero."""
    our_overhead, their_overhead = (statistics.median(a.cpu - b.cpu for a, b in zip(samples, baseline, strict=True)) for samples in (ours, theirs))
    return [f"{our_overhead:.1f} / {their_overhead:.1f}", f"{our_overhead / their_overhead:.2f}" if their_overhead > 0 else "–"]


def format_line(row: Row, peer: str, load: Load, samples: Samples) -> str:
    ours, theirs = samples[load, "stint"], samples[load, peer]
    rates = [sample.rate for sample in ours], [sample.rate for sample in theirs]
    overhead = ["–", "–"] if load.is_flood else format_overhead(ours, theirs, samples[load, "none"])
    p99 = format_medians([sample.p99 for sample in ours], [sample.p99 for sample in theirs], ".1f")
    cells = [row.framework, row.peers[peer], load.name, format_ratio(*rates), *overhead, p99]
    return f"| {' | '.join(cells)} |"


def measure_table(installs: Installs, parent: Path, names: list[str], peer: str, rounds: int, seconds: float, load_names: list[str]) -> Iterator[str]:
    if len(os.sched_getaffinity(0)) < 2:
        raise Failure("the middleware table needs two cores, one for the application and one for wrk and the store, but this process may use only one")
    yield f"| rounds: {rounds} | peer | connections | requests/s ÷ peer | overhead, µs | ratio | p99, ms |"
    yield "| --- " * 7 + "|"
    for name in names:
        row = ROWS[name]
        commands = install_variants(installs, parent, row)
        loads = [load for key, load in LOADS.items() if key in (load_names or row.loads)]
        samples: Samples = {}
        for is_flood in False, True:
            if group := [load for load in loads if load.is_flood == is_flood]:
                samples |= measure_loads(parent, row, commands, group, peer, rounds, seconds)
        yield from (format_line(row, variant, load, samples) for variant in row.peers for load in loads)
    yield ""
    yield format_versions(item for name in names for item in ROWS[name].versions)
