"""Keeps this process's limiters in step with a test server.

These functions block, and may be called on a limiter's event loop. So they never wait for work on that loop.
"""

import asyncio
import contextlib
import os
import time
from collections.abc import Callable

from .._calls.backlog import POLL_INTERVAL, Backlog
from .._calls.blocks import BlockCache
from .._calls.driver import Driver, LoopDriver
from .._calls.fixtures import Fixture
from .._calls.learner import ModeLearner
from .._clock import clock
from .._errors import Unavailable
from .._reservations.account import running_loop


def await_backlogs(fixture: Fixture) -> None:
    """Waits for the queued refunds and settlements, as `flush` does."""
    stalled = [driver for driver in fixture.list_parts(LoopDriver) if not _runs_in_other_thread(driver._loop)]
    for backlog in _list_backlogs(fixture):
        for _ in backlog.await_pending(skip_drivers=stalled):
            time.sleep(POLL_INTERVAL)


def send_reports(fixture: Fixture) -> None:
    """Reports the counts of open streams now. A step of the clock may expire their receipts, which bills the counts."""
    for backlog in _list_backlogs(fixture):
        backlog.scheduler.flush_reports()
        while backlog.scheduler.is_flushing_reports():
            time.sleep(POLL_INTERVAL)


def empty_backlogs(fixture: Fixture) -> None:
    """Also settles the open streams and gives up what cannot be sent, as `close` does."""
    began = clock()
    with contextlib.suppress(Unavailable):
        await_backlogs(fixture)
    for backlog in _list_backlogs(fixture):
        for _ in backlog.flush(began):
            time.sleep(POLL_INTERVAL)


def forget_replies(fixture: Fixture) -> None:
    """Forgets the blocks, bans and failure modes that the limiters have seen."""
    for blocks in fixture.list_parts(BlockCache):
        blocks.clear()
    for learner in fixture.list_parts(ModeLearner):
        learner.modes.clear()
        learner.watched.forget_requests()


def set_failure_modes(fixture: Fixture, modes: dict[bytes, bytes]) -> None:
    """Teaches the limiters the modes that they would soon learn in the background, and no others."""
    for learner in fixture.list_parts(ModeLearner):
        for policy in modes.keys() & learner.watched.snapshot():
            learner.modes.set_mode(policy, modes[policy])


def stop_probes(fixture: Fixture) -> None:
    for learner in fixture.list_parts(ModeLearner):
        learner.stop()


def reconnect(fixture: Fixture) -> None:
    """Makes each limiter's next call dial the server at once."""
    _run_on_drivers(fixture, Driver.reconnect)


def wake_waiters(fixture: Fixture) -> None:
    """Makes the callers of `wait` and `lease` check again, because they sleep in real time."""
    _run_on_drivers(fixture, Driver.recheck_waits)


def _list_backlogs(fixture: Fixture) -> list[Backlog]:
    return [backlog for backlog in fixture.list_parts(Backlog) if backlog.pid == os.getpid()]


def _runs_in_other_thread(loop: asyncio.AbstractEventLoop) -> bool:
    return loop.is_running() and loop is not running_loop()


def _run_on_drivers(fixture: Fixture, action: Callable[[Driver], None]) -> None:
    """Runs `action` ahead of each driver's next request. Another event loop runs its callbacks in order."""
    for driver in fixture.list_parts(Driver):  # type: ignore[type-abstract]  # it is only used with isinstance
        if driver.is_forked_copy():
            continue
        if isinstance(driver, LoopDriver) and driver._loop is not running_loop():
            with contextlib.suppress(RuntimeError):  # the loop is closed
                driver._loop.call_soon_threadsafe(action, driver)
        else:
            action(driver)
