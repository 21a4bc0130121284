"""Keeps the failure modes of the middleware's policies up to date, also while there are no requests.

A thread probes the policies over a connection of its own, so that a failed probe starts no outage for real calls. It
starts with the first middleware, because nothing tells whether a process will serve requests or fork its workers. So it
is stopped for each fork, which could otherwise copy a lock of the resolver or of OpenSSL while the thread holds it, and
then starts again in both processes.

The thread comes from _thread. gunicorn's gevent worker patches `threading` after the fork, which breaks the bookkeeping
of a running Thread, and Thread.start would switch greenlets in the middle of a fork.
"""

import _thread
import contextlib
import math
import os
import secrets
import weakref
from collections.abc import Callable
from typing import Any

from .._clock import clock
from .._connection.endpoint import Node
from .._connection.pipeline import Pipeline
from .._errors import InternalError, StintError, Unavailable, UnknownPolicy
from .._result import FAILURE_MODES, REASON, Result
from .modes import CLOSED_MODES, FailureModeCache, WatchedPolicies
from .probes import PROBE_KEY, make_probe

BATCH = 128  # max probes per write
PROBE_TTL = b"1s"  # of a probe's receipt, which nothing needs

# In seconds:
REFRESH_INTERVAL = 10.0
RETRY_INTERVAL = 1.0  # after a failed probe. Also how soon a new policy or a closed connection is noticed
MAX_FORK_DELAY = 1.0  # how long a fork waits for a probe in flight


class ModeLearner:
    """Owns the thread in each process. The thread does not refer to the learner, and stops when that is collected."""

    def __init__(self, nodes: list[Node]) -> None:
        self.modes = FailureModeCache()
        self.watched = WatchedPolicies()
        self._nodes = nodes
        self._threads: dict[int, _ProbeThread] = {}  # by process ID
        self._stopped_for_fork = False
        self._paused_until = -math.inf  # after a fork, the parent sends no probe before this time

    def __del__(self) -> None:
        for thread in self._threads.values():
            thread.stop()

    def start(self, delay: float = 0.0) -> None:
        """Starts the thread, which first sleeps for `delay` seconds, or has it probe the new policies at once."""
        thread = self._threads.get(os.getpid())
        if thread is not None:
            thread.wake()
            return
        thread = _ProbeThread(Prober(self._nodes, self.modes, self.watched, clock))
        if self._threads.setdefault(os.getpid(), thread) is thread:
            _learners.add(self)
            if not thread.start(delay):
                self.stop()

    def resume(self, pid: int) -> None:
        """Starts the thread again after `close`, or after a fork by a server that does not run Python's fork hooks."""
        if pid not in self._threads:
            self.start()

    def stop(self) -> _ProbeThread | None:
        thread = self._threads.pop(os.getpid(), None)
        if thread is not None:
            thread.stop()
        return thread

    def stop_for_fork(self, deadline: float) -> None:
        thread = self.stop()
        if thread is not None:
            self._stopped_for_fork = True
            thread.join(max(deadline - clock(), 0.0))

    def restart_after_fork(self, in_parent: bool) -> None:
        """The parent pauses, or each fork of a pool would wait for another dial of a server that hangs.

        Further forks do not extend the pause, so that a process that forks all the time still probes.
        """
        if not self._stopped_for_fork:
            return
        self._stopped_for_fork = False
        now = clock()
        if now >= self._paused_until:
            self._paused_until = now + RETRY_INTERVAL
        self.start(self._paused_until - now if in_parent else 0.0)


class Prober:
    """Decides which policies are due, and probes them."""

    def __init__(
        self, nodes: list[Node], modes: FailureModeCache, watched: WatchedPolicies, clock: Callable[[], float]
    ) -> None:
        self.pipeline = Pipeline(nodes, clock)
        self._modes, self._watched, self._clock = modes, watched, clock
        self._due_at: dict[bytes, float] = {}  # by policy, in clock time

    def run_step(self) -> float:
        """Sends one batch of the probes that are due. Returns the seconds until the next step."""
        now = self._clock()
        self.pipeline.discard_if_closed()
        if self.pipeline._connection is None:  # the server may have restarted with other policies
            self._due_at = {policy: min(at, now) for policy, at in self._due_at.items()}
        due_at = self._due_at = {policy: self._due_at.get(policy, -math.inf) for policy in self._watched.snapshot()}
        due = sorted((policy for policy, at in due_at.items() if at <= now), key=due_at.__getitem__)[:BATCH]
        if due:
            try:
                self.pipeline.connect()
            except StintError as error:
                return RETRY_INTERVAL if _is_transient(error) else REFRESH_INTERVAL
            if not self._probe_policies(due, now):
                return RETRY_INTERVAL
        return min(max(min(due_at.values(), default=math.inf) - self._clock(), 0.0), RETRY_INTERVAL)

    def _probe_policies(self, policies: list[bytes], now: float) -> bool:
        """Returns whether the server has decided all probes."""
        calls = [make_probe([(policy, PROBE_KEY, 0)], _new_id(), PROBE_TTL, window=0.0) for policy in policies]
        were_closed = {policy for policy in policies if self._modes.fails_closed([(policy, PROBE_KEY, 0)])}
        replies = self.pipeline.round_trip([call.command + call.options for call in calls])
        all_decided = True
        for policy, (reply, _) in zip(policies, replies, strict=True):
            is_decided = self._apply_reply(policy, reply, was_closed=policy in were_closed)
            self._due_at[policy] = now + (REFRESH_INTERVAL if is_decided else 0.0)
            all_decided &= is_decided
        return all_decided

    def _apply_reply(self, policy: bytes, reply: Any, was_closed: bool) -> bool:
        """Returns whether the server has decided the probe. Any error keeps the mode that is known."""
        if isinstance(reply, UnknownPolicy):
            self._watched.discard(policy)
        if isinstance(reply, StintError):
            return not _is_transient(reply)
        result = Result(reply)
        is_closed = any(mode in CLOSED_MODES for mode in result._modes or ())
        if is_closed != was_closed:  # otherwise it could only undo what a newer reply has shown meanwhile
            self._modes.learn_modes([(policy, PROBE_KEY, 0)], result)
        return result._rows[0][REASON] not in FAILURE_MODES


def _is_transient(error: StintError) -> bool:
    return isinstance(error, Unavailable | InternalError)


def _new_id() -> bytes:
    return secrets.token_urlsafe(12).encode()


class _ProbeThread:
    def __init__(self, prober: Prober) -> None:
        self._prober = prober
        self._pid = os.getpid()
        self._stopped = False
        self._asleep = _thread.allocate_lock()  # released by wake
        self._asleep.acquire()
        self._running = _thread.allocate_lock()  # released when the thread ends
        self._running.acquire()

    def start(self, delay: float) -> bool:
        """Returns False if no thread can be started, as during the interpreter's exit."""
        try:
            _thread.start_new_thread(self._run, (delay,))
        except RuntimeError:
            return False
        return True

    def wake(self) -> None:
        with contextlib.suppress(RuntimeError):  # it is awake already
            self._asleep.release()

    def stop(self) -> None:
        """Does not wait, so it is safe in a finalizer."""
        self._stopped = True
        self.wake()

    def join(self, timeout: float) -> None:
        self._running.acquire(timeout=timeout)

    def _run(self, delay: float) -> None:
        try:
            self._asleep.acquire(timeout=delay)
            while not self._stopped and os.getpid() == self._pid:  # greenlets survive a fork
                try:
                    pause = self._prober.run_step()
                except Exception:  # such as a reply that is not stint's, which the real calls report
                    self._prober.pipeline.close()
                    pause = RETRY_INTERVAL
                self._asleep.acquire(timeout=pause)
            self._prober.pipeline.close()
        finally:
            self._running.release()


_learners: weakref.WeakSet[ModeLearner] = weakref.WeakSet()


def _stop_for_fork() -> None:
    deadline = clock() + MAX_FORK_DELAY
    for learner in list(_learners):
        learner.stop_for_fork(deadline)


def _restart_after_fork(in_parent: bool) -> None:
    for learner in list(_learners):
        learner.restart_after_fork(in_parent)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_stop_for_fork,
        after_in_parent=lambda: _restart_after_fork(in_parent=True),
        after_in_child=lambda: _restart_after_fork(in_parent=False),
    )
