"""Offers a server ten times its capacity through one limiter, and watches that limiter's middleware."""

import collections
import math
import time
from concurrent.futures import Future, ThreadPoolExecutor
from typing import NamedTuple

from lib.script import Failure
from lib.servers import PASSWORD

from .bottleneck import Bottleneck
from .install import Workspace
from .pressure_app import (
    DEFAULT_TIMEOUTS,
    LONGEST_REQUEST,
    PACKAGES,
    SET_POLICY,
    SPEND_KEY,
    App,
)
from .scene import Scene

CAPACITY = 300  # commands a second
RATE = 10 * CAPACITY
JOB = 2000  # calls, which take longer than the default timeout
PROBE_RATE = 10  # requests a second, for each of two keys

# In seconds.
FLOOD = 10
RECOVERY = 5
WATCH = 3  # after the recovery, for a relapse
TIMEOUT_SLACK = 1  # a timeout leaves out the process's own stalls


class Probe(NamedTuple):
    key: str
    status: str
    started: float
    ended: float


def probe_key(app: App, key: str) -> Probe:
    started = time.monotonic()
    return Probe(key, app.request_key(key), started, time.monotonic())


def probe_through_flood(app: App) -> tuple[list[Probe], float]:
    """Returns the requests that were made during and after a flood, and when that has ended."""
    def offer_flood() -> float:
        app.offer_calls("limit", "flood", RATE * FLOOD, RATE)
        return time.monotonic()

    probes: list[Future[Probe]] = []
    with ThreadPoolExecutor(2 * PROBE_RATE * LONGEST_REQUEST) as pool:
        flood = pool.submit(offer_flood)
        while not flood.done() or time.monotonic() < flood.result() + RECOVERY + WATCH:
            probes += [pool.submit(probe_key, app, key) for key in ("spent", "free")]
            time.sleep(1 / PROBE_RATE)
    return [probe.result() for probe in probes], flood.result()


def find_recovery(probes: list[Probe]) -> float:
    """Returns when the first response arrived after which no new request has failed."""
    decided = {"spent": "429", "free": "200"}
    last_failed = max((probe.started for probe in probes if probe.status != decided[probe.key]), default=0)
    return min((probe.ended for probe in probes if probe.started > last_failed), default=math.inf)


def check_job(app: App) -> str:
    """Without a timeout, all calls of a batch job are decided, and so are the middleware's requests meanwhile."""
    app.await_listener()
    app.offer_calls("limit", "job", JOB, 100 * RATE)
    probes = []
    with ThreadPoolExecutor(1) as pool:
        job = pool.submit(app.read_tally)
        while not job.done():
            probes.append(probe_key(app, "spent"))
    statuses = {probe.status for probe in probes}
    if job.result().allowed != JOB or statuses != {"429"}:
        raise Failure(f"a job without a timeout has {job.result()} and a spent key {statuses}, want all calls allowed and only 429")
    return f"a job of {job.result().longest:.1f} s delays a request by up to {max(probe.ended - probe.started for probe in probes):.1f} s"


def check(kind: str, workspace: Workspace, scene: Scene) -> str:
    password = scene.directory / "password"
    password.write_text(PASSWORD)
    server = scene.stint("--requirepass-file", str(password))
    for words in SET_POLICY, SPEND_KEY:
        scene.call(server, "--password-file", str(password), *words)
    addresses = [f"127.0.0.1:{Bottleneck(server, CAPACITY, scene).port}"]
    app = App(kind, addresses, workspace, scene, ("env", f"LIMITER_TIMEOUT={DEFAULT_TIMEOUTS[kind]}"))
    app.await_listener()

    probes, flood_ended = probe_through_flood(app)
    tally = app.read_tally()
    recovery = max(find_recovery(probes) - flood_ended, 0)
    spent = collections.Counter(probe.status for probe in probes if probe.key == "spent")
    figures = (f"{tally.allowed} of {tally.calls} calls allowed, the longest took {tally.longest:.1f} s, "
               f"recovery after {recovery:.1f} s, spent key: {dict(spent)}")
    faults = {
        "a call outlasts its timeout": tally.longest > DEFAULT_TIMEOUTS[kind] + TIMEOUT_SLACK,
        f"calls still fail {RECOVERY} s after the flood": recovery > RECOVERY,
        "a spent key passes": kind != "Go-Open" and not set(spent) <= {"429", "503"},  # Open passes in an overload by design
        "no call has failed": tally.allowed == tally.calls,
    }
    if found := [fault for fault, present in faults.items() if present]:
        raise Failure(f"{'; '.join(found)} ({figures})")
    if kind in PACKAGES:
        figures += f"; {check_job(App(kind, addresses, workspace, scene))}"
    return figures
