"""Processes that wait for slots run all jobs within a concurrency limit, although some are killed while they hold a slot.

A worker takes the server's address. For each job it reads a line, waits for a slot, and prints "holding". After the next line
it releases the slot, and prints "released". The jobs are counted here, between those two lines, and not by stint.
"""

import contextlib
import threading
import time
from collections import deque
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from lib.dialog import Dialog
from lib.script import ROOT, Command, run, wait_until

from .install import Workspace
from .scene import PROGRAMS, Scene, expect

WORKERS, JOBS, LIMIT = 8, 200, 3
JOB_SECONDS = 0.015
FATAL_JOBS = 20, 40  # the first worker to hold a slot for such a job is killed
# A single denial that counts towards the ban would end every worker, because the ban outlasts their timeouts.
POLICY = "concurrency", str(LIMIT), "2s", "BAN", "1", "1h", "1h"


class Jobs:
    def __init__(self) -> None:
        self.finished: list[int] = []
        self.killed = 0
        self.peak = 0  # the most jobs that have run at once
        self._running = 0
        self._pending = deque(range(JOBS))
        self._fatal = set(FATAL_JOBS)
        self._lock = threading.Lock()

    def feed_worker(self, worker: Dialog) -> bool:
        """Returns whether the worker has survived."""
        while (job := self._take_job()) is not None:
            expect("a worker's reply", worker.ask("take").strip(), "holding")
            with self._count_running():
                time.sleep(JOB_SECONDS)
                if job in self._fatal:
                    self._kill_worker(worker, job)
                    return False
            expect("a worker's reply", worker.ask("release").strip(), "released")
            self.finished.append(job)
        return True

    def _take_job(self) -> int | None:
        with self._lock:
            return self._pending.popleft() if self._pending else None

    def _kill_worker(self, worker: Dialog, job: int) -> None:
        worker.kill()
        with self._lock:
            self.killed += 1
            self._fatal.remove(job)
            self._pending.appendleft(job)

    @contextlib.contextmanager
    def _count_running(self) -> Iterator[None]:
        with self._lock:
            self._running += 1
            self.peak = max(self.peak, self._running)
        yield
        with self._lock:
            self._running -= 1


def build_worker(language: str, workspace: Workspace, scene: Scene) -> Command:
    if language == "Python":
        return [workspace.bin / "python", PROGRAMS / "slots.py"]
    if language == "Node":
        return ["node", scene.copy(PROGRAMS / "slots.mjs")]
    run(ROOT, "go", "build", "-ldflags=-s -w", "-o", scene.directory / "slots", PROGRAMS / "slots")
    return [scene.directory / "slots"]


def check(language: str, workspace: Workspace, scene: Scene) -> str:
    command = build_worker(language, workspace, scene)
    port = scene.stint()
    scene.call(port, "POLICY", "SET", "exports", *POLICY)
    workers = [scene.converse([*command, f"127.0.0.1:{port}"]) for _ in range(WORKERS)]
    jobs = Jobs()
    with ThreadPoolExecutor(WORKERS) as pool:
        survived = list(pool.map(jobs.feed_worker, workers))
    jobs.feed_worker(workers[survived.index(True)])  # a worker may have been killed after the others had run out of jobs
    expect("the workers killed", jobs.killed, len(FATAL_JOBS))
    expect("the jobs finished", sorted(jobs.finished), list(range(JOBS)))
    expect("the most jobs at once", jobs.peak, LIMIT)
    wait_until("all slots to be free", lambda: scene.read_remaining(port, "exports", "acme") == LIMIT)
    return f"{JOBS} jobs, at most {jobs.peak} at once"
