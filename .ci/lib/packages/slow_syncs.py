"""Sends concurrent requests for a spent key through each middleware, to servers whose syncs strace delays."""

import collections
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from lib.script import Failure
from lib.servers import PASSWORD, Stint, start_cluster
from lib.syncs import delay_running_syncs, delay_syncs

from .install import Workspace
from .overload import PROBE_RATE, probe_key
from .pressure_app import DEFAULT_TIMEOUTS, PACKAGES, SET_POLICY, SPEND_KEY, App
from .scene import Scene

CONNECTIONS = 256
ROUNDS = 4  # only later requests would meet a circuit breaker that the first have opened
SYNC_MS = 40
GRANT_SYNC_MS = 4000
GRANTS = 3  # one a second


def keep_syncing(node: Stint, done: threading.Event) -> float:
    """A denial needs no sync, but waits for those of other keys. Returns the seconds of the fastest commit."""
    commits = []
    while not done.is_set():
        started = time.monotonic()
        if node.try_call("LIMIT", "api", "other"):
            commits.append(time.monotonic() - started)
    return min(commits, default=0)


def send_burst(app: App, node: Stint) -> collections.Counter[str]:
    def send_requests(_: int) -> list[str]:
        together.wait()
        return [app.request_key("spent") for _ in range(ROUNDS)]

    together = threading.Barrier(CONNECTIONS)
    done = threading.Event()
    with ThreadPoolExecutor(CONNECTIONS + 1) as pool:
        fastest = pool.submit(keep_syncing, node, done)
        try:
            statuses = collections.Counter(status for some in pool.map(send_requests, range(CONNECTIONS)) for status in some)
        finally:
            done.set()
    if fastest.result() < SYNC_MS / 1000:
        raise Failure(f"a commit took {fastest.result():.3f} s, so strace does not delay the syncs")
    return statuses


def probe_during_grants(kind: str, app: App) -> float:
    """Returns the seconds of the slowest request for a spent key."""
    def send_grants() -> float:
        app.offer_calls("grant", kind, GRANTS, 1)
        return app.read_tally().longest

    app.await_listener()
    probes = []
    with ThreadPoolExecutor(1) as pool:
        longest_grant = pool.submit(send_grants)
        while not longest_grant.done():
            probes.append(probe_key(app, "spent"))
            time.sleep(1 / PROBE_RATE)
    if longest_grant.result() < GRANT_SYNC_MS / 1000:
        raise Failure(f"the grants of {kind} took at most {longest_grant.result():.3f} s, so none has waited for a sync")
    statuses = collections.Counter(probe.status for probe in probes)
    slowest = max(probe.ended - probe.started for probe in probes)
    if set(statuses) != {"429"} or slowest > GRANT_SYNC_MS / 2000:
        raise Failure(f"during the grants of {kind}, a spent key gets {dict(statuses)} in up to {slowest:.1f} s, want only 429 at once")
    return slowest


def check_grants(workspace: Workspace, scene: Scene) -> str:
    """A single server's grants wait for a sync, and are retried while it is overdue. Checks of unbilled policies must not wait with them."""
    server = Stint(scene, scene.directory, "--dir", "single", password=PASSWORD).start()
    for words in SET_POLICY, SPEND_KEY, ("POLICY", "SET", "quota", "calendar-window", "1000", "month"):
        server.call(*words)
    delay_running_syncs(server, GRANT_SYNC_MS)
    apps = [App(kind, [server.addr], workspace, scene) for kind in PACKAGES]
    with ThreadPoolExecutor(len(apps)) as pool:
        slowest = max(pool.map(probe_during_grants, PACKAGES, apps))
    return f"during grants, a denial takes up to {slowest:.2f} s"


def check(workspace: Workspace, scene: Scene) -> str:
    return f"{check_cluster(workspace, scene)}; {check_grants(workspace, scene)}"


def check_cluster(workspace: Workspace, scene: Scene) -> str:
    nodes = [Stint(scene, scene.directory, name=f"n{i}", password=PASSWORD) for i in (1, 2, 3)]
    apps = {kind: App(kind, [node.addr for node in nodes], workspace, scene) for kind in DEFAULT_TIMEOUTS}
    for node in nodes:
        node.wrapper = delay_syncs(SYNC_MS)
    start_cluster(nodes)
    for words in SET_POLICY, SPEND_KEY:
        for node in nodes:
            node.await_reply(*words)
    for app in apps.values():
        app.await_listener()

    statuses = {kind: send_burst(app, nodes[0]) for kind, app in apps.items()}
    if wrong := {kind: dict(seen) for kind, seen in statuses.items() if set(seen) != {"429"}}:
        raise Failure(f"the statuses for a spent key are {wrong}, want only 429")
    return f"each of {len(apps)} clients denies all {CONNECTIONS * ROUNDS} requests"
