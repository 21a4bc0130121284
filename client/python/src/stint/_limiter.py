"""Limiter and AsyncLimiter. They only choose a driver for the calls, which are the same for both."""

import copy
import os
import time
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Self
lazy import asyncio  # only used under a running event loop, so resolving the name never loads a file

from ._calls import checks, plans
from ._calls.arguments import DEFAULT_COST, Key, Limits, costs_on_failure, metered_limits, parse_limits
from ._calls.backlog import POLL_INTERVAL, Backlog
from ._calls.blocks import BlockCache
from ._calls.driver import LoopDriver, ThreadDriver
from ._calls.exit import register_backlog
from ._calls.fixtures import find_fixture
from ._calls.key_forms import KeyForms
from ._calls.learner import ModeLearner
from ._calls.require import require_policies
from ._calls.wait import wait_for_turn
from ._clock import clock
from ._connection.runtime import run_sync
from ._connection.settings import DEFAULT_TIMEOUT, Settings
from ._reservations import reuse
from ._reservations.account import CostRules
from ._reservations.open import OpenReservation, open_reservation
from ._reservations.reservation import Lease, Reservation, reserve, take_lease
from ._reservations.scheduler import AccountScheduler
from ._reservations.waiting import wait_for_lease
from ._result import Override, Period, Result
from ._unsettled import Unsettled


class _LimiterBase:
    """Holds a backlog and a scheduler per process, so that a forked child leaves its parent's settlements alone."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._backlogs: dict[int, Backlog] = {}
        self._keepers: dict[int, AccountScheduler] = {}
        self._make_caches()

    def __getstate__(self) -> dict[str, object]:
        # A copy creates its own drivers, backlogs, schedulers and caches. The attribute names are part of existing
        # pickles.
        state = {**vars(self), "_drivers": {}, "_backlogs": {}, "_keepers": {}}
        del state["_learner"], state["_blocks"], state["_key_forms"]
        return state

    def __setstate__(self, state: dict[str, object]) -> None:
        vars(self).update(state)
        self._make_caches()

    def _make_caches(self) -> None:
        """Makes the learned state, which all threads and event loops share, and which a forked child inherits."""
        fixture = find_fixture(self._settings.nodes)
        self._learner = ModeLearner(self._settings.nodes)
        self._blocks = BlockCache(fixture.clock.read if fixture else clock)
        self._key_forms = KeyForms()
        if fixture:
            fixture.parts.update((self._learner, self._blocks))

    def _get_scheduler(self) -> AccountScheduler:
        pid = os.getpid()
        return self._keepers.get(pid) or self._keepers.setdefault(pid, AccountScheduler(self._settings.nodes, clock))

    def _get_backlog(self) -> Backlog:
        pid = os.getpid()
        if pid not in self._backlogs:
            backlog = Backlog(self._settings, self._get_scheduler())
            register_backlog(backlog)
            self._backlogs.setdefault(pid, backlog)
        return self._backlogs[pid]


class Limiter(_LimiterBase):
    """A client for threads and greenlets, which share one pipelined connection in each process, plus one for grants.

    `urls` names one node or several. A call that is not decided within `timeout` seconds, in an outage or an overload,
    raises Unavailable. If no `timeout` is given, a direct call stays queued for as long as the server makes progress,
    so set a timeout if request handlers call the limiter. Without `request_ids`, a call that may have been applied is
    not sent again.

    Up to `max_unsettled` settlements, cancellations and refunds wait in the background for the end of an outage.
    `flush`, closing and exiting wait `flush_timeout` seconds for them. `on_unsettled` runs in a background thread, and
    gets each settlement that is given up, but no refund.
    """

    def __init__(
        self,
        urls: str | Iterable[str],
        timeout: float = DEFAULT_TIMEOUT,
        request_ids: bool = True,
        *,
        on_unsettled: Callable[[Unsettled], object] | None = None,
        max_unsettled: int = 10_000,
        flush_timeout: float = 10.0,
    ) -> None:
        super().__init__(Settings(urls, timeout, request_ids, on_unsettled, max_unsettled, flush_timeout))
        # Keyed by process ID, because not every application server runs Python's fork hooks.
        self._drivers: dict[int, ThreadDriver] = {}

    def __repr__(self) -> str:
        return f"Limiter({[node.name for node in self._settings.nodes]})"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _driver(self) -> ThreadDriver:
        pid = os.getpid()
        if driver := self._drivers.get(pid):
            return driver
        driver = ThreadDriver(self._settings, self._get_backlog(), self._blocks, self._key_forms)
        return self._drivers.setdefault(pid, driver)

    def require(self, *policies: str) -> None:
        """Verifies policies at the application's start. The middleware then keeps their failure modes up to date.

        It charges nothing. It raises for a configuration error, such as UnknownPolicy or AuthError. In an outage, in an
        overload or with full memory, it logs a warning and returns, so that the application can start.
        """
        # Use a copy, to leave no thread or connection in a process that is about to fork.
        with copy.copy(self) as temporary:
            run_sync(require_policies(temporary._driver(), self._learner, policies))

    def limit(self, policy: str | Limits, key: Key | None = None, cost: int = 1) -> Result:
        """Checks and charges one limit, or a list of (policy, key[, cost]) of which all or none are charged."""
        return run_sync(checks.limit(self._driver(), parse_limits(policy, key, cost)))

    def peek(self, policy: str, key: Key, cost: int = 1) -> Result:
        """Returns what `limit` would decide now, and charges nothing. The result has no headers."""
        return run_sync(checks.peek(self._driver(), policy, key, cost))

    def throttle(self, key: Key, capacity: int, rate: str | float, cost: int = 1) -> Result:
        """Checks a token bucket without a policy, at a rate like "100/m" or 100 / 60. The result has no headers."""
        return run_sync(checks.throttle(self._driver(), key, capacity, rate, cost))

    def usage(self, policy: str, key: Key) -> list[Period]:
        """Returns what a key has used of a calendar quota: the current period, and then past ones, newest first."""
        return run_sync(checks.usage(self._driver(), policy, key))

    def wait(self, policy: str, key: Key, cost: int = 1, timeout: float | None = None) -> Result:
        """Waits until the request is allowed, in order of arrival. Raises Denied if that would exceed `timeout`.

        It waits through an outage, whatever the failure modes `open` and `closed` reply, and raises Unavailable if the
        outage outlasts `timeout`. A timeout of 0 checks once, and follows the failure mode.
        """
        return run_sync(wait_for_turn(self._driver(), parse_limits(policy, key, cost)[0], timeout))

    @contextmanager
    def reserve(
        self,
        policy: str | Limits,
        key: Key | None = None,
        cost: int = DEFAULT_COST,
        ttl: float = 600.0,
        *,
        id: str | None = None,
    ) -> Iterator[Reservation]:
        """Charges an estimate or raises Denied.

        Settles when the `with` block ends, which must be within `ttl` seconds. If the block raises, a limit with a cost
        is refunded, and a limit without a cost stays charged at 1, so that failed attempts are limited too.
        """
        entries = parse_limits(policy, key, cost)
        reservation = run_sync(reserve(self._driver(), entries, costs_on_failure(policy, cost), ttl, id))
        try:
            yield reservation
        except BaseException as error:
            run_sync(reservation._end(error))
            raise
        run_sync(reservation._end(None))

    def open(
        self,
        policy: str | Limits,
        key: Key | None = None,
        cost: int = DEFAULT_COST,
        ttl: float = 600.0,
        *,
        id: str | None = None,
    ) -> OpenReservation:
        """Charges an estimate or raises Denied. The reservation ends with its `meter`, `settle` or `cancel`.

        If it does not end, it costs what its meter has counted, or nothing without a meter. With an `id`, it keeps its
        estimate until it has a meter. `id` must be unique for each attempt: if the server has seen the ID, this
        raises InvalidRequest.
        """
        entries = parse_limits(policy, key, cost)
        rules = CostRules(costs_on_failure(policy, cost), metered_limits(policy, entries))
        return run_sync(open_reservation(self._driver(), self._get_scheduler(), entries, rules, ttl, id))

    def settle(self, policy: str, key: Key, id: str, cost: int) -> bool:
        """Sets the final cost of any process's reservation. Returns False if the server does not know the ID."""
        return run_sync(reuse.settle(self._driver(), policy, key, id, cost))

    @contextmanager
    def lease(self, policy: str, key: Key, timeout: float | None = None) -> Iterator[Lease]:
        """Holds a slot of a concurrency policy during the `with` block, or raises Denied.

        With a `timeout`, waits up to that many seconds for a slot, in order of arrival. math.inf waits without a limit.
        An outage is waited through as in `wait`.
        """
        driver, entries = self._driver(), parse_limits(policy, key, 1)
        lease = run_sync(take_lease(driver, entries) if timeout is None else wait_for_lease(driver, entries, timeout))
        try:
            yield lease
        except BaseException as error:
            run_sync(lease._end(error))
            raise
        run_sync(lease._end(None))

    def grant(self, policy: str, key: Key, units: int, *, id: str | bytes, keep: bool = False) -> bool:
        """Adds units to a calendar quota for the current period, or with `keep` until they are spent.

        Negative units take grants back. Grants are deduplicated by `id` for 32 days. Returns False if the ID was
        already applied, possibly by an attempt whose reply was lost.
        """
        return run_sync(plans.grant(self._driver(), policy, key, units, id, keep))

    def override(
        self, policy: str, key: Key, limit: str, duration: float | None = None, note: str | None = None
    ) -> None:
        """Gives a key a limit like "100000 month", a raise like "x10" or "+500", or "open". Blocks are kept.

        A raise keeps a soft tier soft, whereas a limit denies at its number.

        "day 15" or "day 15 tz Europe/Berlin", alone or after a monthly limit, sets the key's billing day.
        """
        run_sync(plans.override(self._driver(), policy, key, limit, duration, note))

    def end_override(self, policy: str, key: Key) -> None:
        """Ends all limits, raises and exemptions of a key, also standing ones.

        Its blocks, grants and billing day stay.
        """
        run_sync(plans.end_override(self._driver(), policy, key))

    def block(self, policy: str, key: Key, duration: float | None = None, note: str | None = None) -> None:
        """Denies all requests of a key, for `duration` seconds or until `unblock`. An existing longer block is kept.

        An IPv6 address is blocked with the /64 that the middleware counts. Add /128 to block one host. For a
        credential that the middleware hashes, pass the result of `secret_key`.
        """
        run_sync(plans.block(self._driver(), policy, key, duration, note))

    def unblock(self, policy: str, key: Key) -> None:
        """Ends the blocks of a key, and of an IPv6 address's /64. Its usage, its ban and its other overrides stay."""
        run_sync(plans.unblock(self._driver(), policy, key))

    def reset(self, policy: str, key: Key) -> None:
        """Forgets a key's usage and ban under all tiers. Its blocks, overrides and leases stay.

        It raises InvalidRequest for a billed quota.
        """
        run_sync(plans.reset(self._driver(), policy, key))

    def overrides(self, policy: str, key: Key) -> list[Override]:
        """Returns the overrides and blocks of a key, beginning with the one that applies."""
        return run_sync(plans.overrides(self._driver(), policy, key))

    def flush(self) -> None:
        """Waits until the refunds, cancellations and settlements that are queued now have been applied.

        After `flush_timeout` it raises Unavailable, and they stay queued. Open streams stay open.
        """
        if backlog := self._backlogs.get(os.getpid()):
            for _ in backlog.await_pending():
                time.sleep(POLL_INTERVAL)

    def close(self) -> None:
        """Settles open streams, flushes queued settlements, and closes the connections. A later call reconnects."""
        began = clock()
        self._learner.stop()
        if driver := self._drivers.pop(os.getpid(), None):
            driver.close()
        if backlog := self._backlogs.get(os.getpid()):
            for _ in backlog.flush(began):
                time.sleep(POLL_INTERVAL)


class AsyncLimiter(_LimiterBase):
    """Limiter for asyncio. It can be made outside an event loop, and has connections in each loop that uses it."""

    def __init__(
        self,
        urls: str | Iterable[str],
        timeout: float = DEFAULT_TIMEOUT,
        request_ids: bool = True,
        *,
        on_unsettled: Callable[[Unsettled], object] | None = None,
        max_unsettled: int = 10_000,
        flush_timeout: float = 10.0,
    ) -> None:
        super().__init__(Settings(urls, timeout, request_ids, on_unsettled, max_unsettled, flush_timeout))
        # A forked child keeps references to its parent's drivers. Garbage-collecting such a driver would remove its
        # socket from the selector that both processes share.
        self._drivers: dict[tuple[int, asyncio.AbstractEventLoop], LoopDriver] = {}

    def __repr__(self) -> str:
        return f"AsyncLimiter({[node.name for node in self._settings.nodes]})"

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.aclose()

    def _driver(self) -> LoopDriver:
        here = os.getpid(), asyncio.get_running_loop()
        driver = self._drivers.get(here)
        if driver is None:
            for pid, loop in list(self._drivers):
                if loop.is_closed():
                    self._drivers.pop((pid, loop), None)
            driver = LoopDriver(self._settings, self._get_backlog(), self._blocks, self._key_forms)
            self._drivers[here] = driver
        return driver

    async def require(self, *policies: str) -> None:
        """Verifies policies at the application's start. The middleware then keeps their failure modes up to date.

        It charges nothing. It raises for a configuration error, such as UnknownPolicy or AuthError. In an outage, in an
        overload or with full memory, it logs a warning and returns, so that the application can start.
        """
        # Use a copy, to leave no task or connection on this event loop, which may never run again.
        async with copy.copy(self) as temporary:
            await require_policies(temporary._driver(), self._learner, policies)

    async def limit(self, policy: str | Limits, key: Key | None = None, cost: int = 1) -> Result:
        """Checks and charges one limit, or a list of (policy, key[, cost]) of which all or none are charged."""
        return await checks.limit(self._driver(), parse_limits(policy, key, cost))

    async def peek(self, policy: str, key: Key, cost: int = 1) -> Result:
        """Returns what `limit` would decide now, and charges nothing. The result has no headers."""
        return await checks.peek(self._driver(), policy, key, cost)

    async def throttle(self, key: Key, capacity: int, rate: str | float, cost: int = 1) -> Result:
        """Checks a token bucket without a policy, at a rate like "100/m" or 100 / 60. The result has no headers."""
        return await checks.throttle(self._driver(), key, capacity, rate, cost)

    async def usage(self, policy: str, key: Key) -> list[Period]:
        """Returns what a key has used of a calendar quota: the current period, and then past ones, newest first."""
        return await checks.usage(self._driver(), policy, key)

    async def wait(self, policy: str, key: Key, cost: int = 1, timeout: float | None = None) -> Result:
        """Waits until the request is allowed, in order of arrival. Raises Denied if that would exceed `timeout`.

        It waits through an outage, whatever the failure modes `open` and `closed` reply, and raises Unavailable if the
        outage outlasts `timeout`. A timeout of 0 checks once, and follows the failure mode.
        """
        return await wait_for_turn(self._driver(), parse_limits(policy, key, cost)[0], timeout)

    @asynccontextmanager
    async def reserve(
        self,
        policy: str | Limits,
        key: Key | None = None,
        cost: int = DEFAULT_COST,
        ttl: float = 600.0,
        *,
        id: str | None = None,
    ) -> AsyncIterator[Reservation]:
        """Charges an estimate or raises Denied.

        Settles when the `with` block ends, which must be within `ttl` seconds. If the block raises, a limit with a cost
        is refunded, and a limit without a cost stays charged at 1, so that failed attempts are limited too.
        """
        entries = parse_limits(policy, key, cost)
        reservation = await reserve(self._driver(), entries, costs_on_failure(policy, cost), ttl, id)
        try:
            yield reservation
        except BaseException as error:
            await reservation._end(error)
            raise
        await reservation._end(None)

    async def open(
        self,
        policy: str | Limits,
        key: Key | None = None,
        cost: int = DEFAULT_COST,
        ttl: float = 600.0,
        *,
        id: str | None = None,
    ) -> OpenReservation:
        """Charges an estimate or raises Denied. The reservation ends with its `meter`, `settle` or `cancel`.

        If it does not end, it costs what its meter has counted, or nothing without a meter. With an `id`, it keeps its
        estimate until it has a meter. `id` must be unique for each attempt: if the server has seen the ID, this
        raises InvalidRequest.
        """
        entries = parse_limits(policy, key, cost)
        rules = CostRules(costs_on_failure(policy, cost), metered_limits(policy, entries))
        return await open_reservation(self._driver(), self._get_scheduler(), entries, rules, ttl, id)

    async def settle(self, policy: str, key: Key, id: str, cost: int) -> bool:
        """Sets the final cost of any process's reservation. Returns False if the server does not know the ID."""
        return await reuse.settle(self._driver(), policy, key, id, cost)

    @asynccontextmanager
    async def lease(self, policy: str, key: Key, timeout: float | None = None) -> AsyncIterator[Lease]:
        """Holds a slot of a concurrency policy during the `with` block, or raises Denied.

        With a `timeout`, waits up to that many seconds for a slot, in order of arrival. math.inf waits without a limit.
        An outage is waited through as in `wait`.
        """
        driver, entries = self._driver(), parse_limits(policy, key, 1)
        lease = await (take_lease(driver, entries) if timeout is None else wait_for_lease(driver, entries, timeout))
        try:
            yield lease
        except BaseException as error:
            await lease._end(error)
            raise
        await lease._end(None)

    async def grant(self, policy: str, key: Key, units: int, *, id: str | bytes, keep: bool = False) -> bool:
        """Adds units to a calendar quota for the current period, or with `keep` until they are spent.

        Negative units take grants back. Grants are deduplicated by `id` for 32 days. Returns False if the ID was
        already applied, possibly by an attempt whose reply was lost.
        """
        return await plans.grant(self._driver(), policy, key, units, id, keep)

    async def override(
        self, policy: str, key: Key, limit: str, duration: float | None = None, note: str | None = None
    ) -> None:
        """Gives a key a limit like "100000 month", a raise like "x10" or "+500", or "open". Blocks are kept.

        A raise keeps a soft tier soft, whereas a limit denies at its number.

        "day 15" or "day 15 tz Europe/Berlin", alone or after a monthly limit, sets the key's billing day.
        """
        await plans.override(self._driver(), policy, key, limit, duration, note)

    async def end_override(self, policy: str, key: Key) -> None:
        """Ends all limits, raises and exemptions of a key, also standing ones.

        Its blocks, grants and billing day stay.
        """
        await plans.end_override(self._driver(), policy, key)

    async def block(self, policy: str, key: Key, duration: float | None = None, note: str | None = None) -> None:
        """Denies all requests of a key, for `duration` seconds or until `unblock`. An existing longer block is kept.

        An IPv6 address is blocked with the /64 that the middleware counts. Add /128 to block one host. For a
        credential that the middleware hashes, pass the result of `secret_key`.
        """
        await plans.block(self._driver(), policy, key, duration, note)

    async def unblock(self, policy: str, key: Key) -> None:
        """Ends the blocks of a key, and of an IPv6 address's /64. Its usage, its ban and its other overrides stay."""
        await plans.unblock(self._driver(), policy, key)

    async def reset(self, policy: str, key: Key) -> None:
        """Forgets a key's usage and ban under all tiers. Its blocks, overrides and leases stay.

        It raises InvalidRequest for a billed quota.
        """
        await plans.reset(self._driver(), policy, key)

    async def overrides(self, policy: str, key: Key) -> list[Override]:
        """Returns the overrides and blocks of a key, beginning with the one that applies."""
        return await plans.overrides(self._driver(), policy, key)

    async def flush(self) -> None:
        """Waits until the refunds, cancellations and settlements that are queued now have been applied.

        After `flush_timeout` it raises Unavailable, and they stay queued. Open streams stay open.
        """
        if backlog := self._backlogs.get(os.getpid()):
            for _ in backlog.await_pending():
                await asyncio.sleep(POLL_INTERVAL)

    async def aclose(self) -> None:
        """Settles this loop's open streams, flushes queued settlements, and disconnects. A later call reconnects."""
        began = clock()
        self._learner.stop()
        if driver := self._drivers.pop((os.getpid(), asyncio.get_running_loop()), None):
            await driver.close()
        await self._close_backlog(began)

    async def _close_backlog(self, began: float) -> None:
        if backlog := self._backlogs.get(os.getpid()):
            here, drivers = asyncio.get_running_loop(), self._drivers.copy()
            others = [driver for (_, loop), driver in drivers.items() if loop is not here and loop.is_running()]
            for _ in backlog.flush(began, skip_drivers=others):
                await asyncio.sleep(POLL_INTERVAL)
