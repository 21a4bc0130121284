"""Reservations and leases: checks that are settled when their work ends."""

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any, TypeVar

from .._calls.arguments import Entry, validate_units
from .._calls.checks import await_decision, make_check_call, resend_window
from .._calls.driver import Driver
from .._calls.settlement import SETTLED_TTL, ReceiptLifetime, Settlement, State
from .._clock import format_duration
from .._connection.call import Call
from .._connection.endpoint import Command
from .._connection.runtime import Event
from .._errors import Denied, InternalError, InvalidRequest, LeaseLost, StintError, Unavailable
from .._log import log
from .._names import counter_name, strip_tier
from .._result import FAILURE_MODES, LEASE, REASON, RESET_MS, Result
from .reuse import check_with_given_id, encode_id

C = TypeVar("C", bound=int | None)

FIRST_ATTEMPT_TIMEOUT = 1.0  # seconds for which a caller waits for a settlement that an outage holds up

ADVICE = {"expired": "raise the ttl", "unknown": "it was evicted or lost, so check the server's memory"}


@dataclass
class CounterState:
    """The limits of a check that share a counter. The server sums their costs, and uses the tier of the first."""

    policy: bytes  # with its tier
    key: bytes
    state: State
    concurrency: bool
    ttl: float = 0.0  # of a lease
    expires: float = math.inf  # of a lease, at the earliest

    @property
    def name(self) -> bytes:
        return counter_name(self.policy, self.key)

    @property
    def holds_lease(self) -> bool:
        return self.concurrency and self.state is State.CHARGED


class TrackedCheck:
    """One check with an ID, and what it has left on the server."""

    def __init__(self, driver: Driver, entries: list[Entry], ttl: float, id: bytes | None = None) -> None:
        self.driver, self.entries, self.id = driver, entries, id or driver.new_id()
        self._id_given = id is not None
        self.call = make_check_call(
            entries, (b"ID", self.id, b"TTL", format_duration(ttl)), resend_window(ttl), ttl, self.id
        )
        self.items: dict[bytes, CounterState] = {}  # by the name of their counter
        self.renews = True  # its leases, on the driver
        self._lost = False
        self._stop: Event | None = None  # of the renewals
        self._ended = False

    @classmethod
    def for_reservation(cls, driver: Driver, entries: list[Entry], ttl: float, id: str | None) -> "TrackedCheck":
        if not 0 < ttl <= 86400:
            raise InvalidRequest(f"the ttl is {ttl!r}: want seconds, above 0 and up to a day")
        return cls(driver, entries, ttl, None if id is None else encode_id(id))

    async def send(self) -> Result:
        """Sends the check. If it is not allowed, what it may have been charged is cancelled in the background."""
        if self._id_given:
            result = await check_with_given_id(self.driver, self.call, self.entries, self.id)
        else:
            self.driver.send(self.call)
            result = await await_decision(self.driver, self.call, self.entries)
        if result.allowed:
            self.record_result(result)
        return result

    def record_result(self, result: Result) -> None:
        """Notes what an allowed check has left of each limit, and starts to renew its leases."""
        for (policy, key, _), row in zip(self.entries, result._rows, strict=True):
            first = CounterState(policy, key, self._state_from_row(row), len(row) > LEASE)
            item = self.items.setdefault(first.name, first)
            if item.holds_lease and self.call.sent_at is not None:
                item.ttl = row[RESET_MS] / 1000
                item.expires = self.call.sent_at + item.ttl
        leases = self.leases
        if leases and self.renews:
            self._stop = self.driver.new_event()
            self.driver.renewals.add(self._stop)
            self.driver.spawn(self._renew_leases(leases, self._stop))

    def _state_from_row(self, row: list[Any]) -> State:
        by_failure_mode = row[REASON] in FAILURE_MODES
        if len(row) <= LEASE:
            # The server may have lost an attempt of its own.
            return State.UNCERTAIN if by_failure_mode else State.CHARGED
        if by_failure_mode:  # without a lost attempt of ours, there is no lease to end
            return State.MAYBE_CHARGED if self.call.uncertain else State.ABSENT
        return State.CHARGED if row[LEASE] else State.ABSENT  # without a lease it is exempt, in shadow, or of cost 0

    @property
    def leases(self) -> list[CounterState]:
        return [item for item in self.items.values() if item.holds_lease]

    def lifetime(self) -> ReceiptLifetime:
        return ReceiptLifetime.from_call(self.call, self.driver.clock(), self.call.uncertain)

    def mark_leases_lost(self) -> None:
        self._lost = bool(self.leases)

    @property
    def lost(self) -> bool:
        if not self._lost and not self._ended:
            now = self.driver.clock()
            self._lost = any(now >= item.expires for item in self.items.values())
        return self._lost

    async def _renew_leases(self, leases: list[CounterState], stop: Event) -> None:
        driver, every = self.driver, min(item.ttl for item in leases) / 3
        due = min(item.expires - item.ttl for item in leases) + every
        try:
            while not await stop.wait(max(due - driver.clock(), 0.0)) and not self.lost and not driver.is_forked_copy():
                due = driver.clock() + every
                calls = [self._send_renewal(item) for item in leases]
                for item, call in zip(leases, calls, strict=True):
                    reply = await self._await_reply_or_error(call)
                    if self.apply_renewal(item, reply, call.sent_at):
                        due = min(due, driver.clock() + every / 4)
        finally:
            driver.renewals.discard(stop)

    def renew_command(self, item: CounterState) -> Command:
        return b"RENEW", item.name, self.id, format_duration(item.ttl)

    def apply_renewal(self, item: CounterState, reply: Any, sent: float | None) -> bool:
        """Takes a reply or a StintError, and returns whether to try again soon."""
        if reply == 1 and sent is not None:
            item.expires = sent + item.ttl
        elif isinstance(reply, Unavailable | InternalError):
            return True
        elif not self._ended:
            self._lost = True
            if isinstance(reply, StintError):
                self.driver.log.write(reply, "a lease cannot be renewed")
        return False

    def _send_renewal(self, item: CounterState) -> Call:
        call = Call(self.renew_command(item), len(item.name), resend_window(SETTLED_TTL))
        call.urgent = True
        call.has_timeout = True
        self.driver.send(call)
        return call

    def cancel_in_background(self) -> None:
        """Cancels an allowed request in the background, because the caller's time may be used up."""
        self.driver.backlog.add(self.end([0] * len(self.entries)))

    async def settle(self, costs: list[int]) -> list[StintError]:
        """Sets the final costs and ends the leases. What an outage holds up is left to the backlog.

        Returns the errors that no retry cures. The backlog has reported those that leave a bill wrong.
        """
        lost, backlog = self.lost, self.driver.backlog
        settlements = self.end(costs)
        backlog.track_in_flight(settlements)
        try:
            if self.driver.may_wait():
                await self._send_settlements(settlements)
        finally:  # also if the caller is cancelled
            backlog.add(settlements)
        errors: list[StintError] = []
        for settlement in settlements:
            under, error = settlement.policy.decode(), settlement.error
            if settlement.outcome == "rejected" and error is not None:
                errors.append(type(error)(f"the cost under {under!r} is not settled: {error}"))
            elif settlement.id_unknown and settlement.outcome in ADVICE and settlement.changes_bill:
                advice = ADVICE[settlement.outcome]
                errors.append(StintError(f"the receipt under {under!r} is gone, so the estimate stays: {advice}"))
            elif settlement.id_unknown and self.items[settlement.name].holds_lease:
                lost = self._lost = True
        if lost:
            errors.append(LeaseLost("the lease ended before its work did"))
        return errors

    def end(self, costs: list[int]) -> list[Settlement]:
        """Stops the renewals. Each key gets its own settlement, so a lost shard stops no other."""
        self._ended = True
        if self._stop is not None:
            self._stop.set()
        estimates, finals = dict.fromkeys(self.items, 0), dict.fromkeys(self.items, 0)
        for (policy, key, estimate), cost in zip(self.entries, costs, strict=True):
            name = counter_name(policy, key)
            estimates[name] += estimate
            finals[name] += cost
        lifetime = self.lifetime()
        return [
            self._make_settlement(item, lifetime, estimates[name], finals[name])
            for name, item in self.items.items()
            if item.state is not State.ABSENT
        ]

    def _make_settlement(self, item: CounterState, lifetime: ReceiptLifetime, estimate: int, cost: int) -> Settlement:
        settlement = Settlement(item.state, item.policy, item.key, self.id, lifetime, cost, estimate)
        settlement.lease = item.concurrency
        if item.holds_lease:
            # If the policy has got another algorithm meanwhile, a lease is a receipt, which 0 would cancel.
            settlement.cost = estimate
            settlement.lifetime = replace(lifetime, latest_end=item.expires)
        if item.state is State.CHARGED:
            settlement.charged = estimate
        elif not self.call.uncertain:
            settlement.charged = 0
        return settlement

    async def _send_settlements(self, settlements: list[Settlement]) -> None:
        driver = self.driver
        deadline = driver.clock() + FIRST_ATTEMPT_TIMEOUT
        while settlements:
            now, calls = driver.clock(), []
            for settlement in settlements:
                call = Call(settlement.next_command(now), len(settlement.name), resend_window(SETTLED_TTL))
                call.deadline = deadline
                call.urgent = True
                call.has_timeout = self.call.has_timeout
                driver.send(call)
                calls.append(call)
            settlements = [
                settlement
                for settlement, call in zip(settlements, calls, strict=True)
                if driver.backlog.apply_reply(
                    settlement, call.command, await self._await_reply_or_error(call), call.uncertain
                )
            ]

    async def _await_reply_or_error(self, call: Call) -> Any:
        try:
            return await self.driver.await_reply(call)
        except StintError as error:
            return error


class Lease:
    """A place under a concurrency policy, which is renewed until its block ends."""

    def __init__(self, tracked: TrackedCheck, result: Result, on_failure: list[int] | None = None) -> None:
        self.result = result
        self._tracked = tracked
        self._on_failure = on_failure or [0] * len(tracked.entries)
        self._costs: list[int] | None = None
        self._ended = False

    @property
    def lost(self) -> bool:
        """Whether a lease has ended early. Others may then take its place, so the work should stop."""
        return self._tracked.lost

    async def _end(self, error: BaseException | None) -> None:
        """Settles after the block, which has raised `error`."""
        tracked = self._tracked
        if self._ended or tracked.driver.is_forked_copy():
            return
        self._ended = True
        # Work that fails gets its estimates back, but work that is cancelled or interrupted keeps them.
        estimates = [cost for _, _, cost in tracked.entries]
        costs = self._costs or (self._on_failure if isinstance(error, Exception) else estimates)
        failures = await tracked.settle(costs)
        if failures and error is None:
            raise failures[0]
        if failures and isinstance(failures[-1], LeaseLost):
            log(failures[-1])


class Reservation(Lease):
    """An allowed request whose final cost is not known yet."""

    @property
    def id(self) -> str:
        """The request ID. Store it with the job, and limiter.settle can set the cost after this process was killed."""
        return self._tracked.id.decode()

    def settle(self, /, *costs: int, **by_policy: int) -> None:
        """Records the final costs: one for each limit, or some by the name of their policy, which needs no tier.

        They are sent when the block ends, so a later call replaces an earlier one.
        """
        entries = self._tracked.entries
        if self._ended:
            raise InvalidRequest("the reservation has ended: call settle inside its block, or use limiter.open")
        # The work is done, so the exception for an invalid cost must not cancel the reservation.
        self._costs = self._costs or [cost for _, _, cost in entries]
        self._costs = replace_costs(entries, self._costs, costs, by_policy)


def replace_costs(
    entries: list[Entry], before: Sequence[C], costs: tuple[int, ...], by_policy: dict[str, int]
) -> list[C | int]:
    """Applies the arguments of a reservation's settle. A limit that they leave out keeps its value of `before`."""
    if len(costs) != (0 if by_policy else len(entries)):
        raise InvalidRequest(f"settle needs a cost for each of the {len(entries)} limits, or costs by policy")
    if costs:
        return [validate_units("cost", cost) for cost in costs]
    names = [(policy.decode(), strip_tier(policy).decode()) for policy, _, _ in entries]
    if unknown := set(by_policy).difference(*names):
        raise InvalidRequest(f"the reservation has no policy {min(unknown)!r}")
    given = {name: validate_units("cost", cost) for name, cost in by_policy.items()}
    return [given.get(with_tier, given.get(name, cost)) for (with_tier, name), cost in zip(names, before, strict=True)]


async def check_or_raise(tracked: TrackedCheck) -> Result:
    result = await tracked.send()
    if not result.allowed:
        raise Denied(result)
    return result


async def reserve(
    driver: Driver, entries: list[Entry], on_failure: list[int], ttl: float, id: str | None
) -> Reservation:
    tracked = TrackedCheck.for_reservation(driver, entries, ttl, id)
    result = await check_or_raise(tracked)
    if result.delay:
        try:
            await driver.sleep(result.delay)
        except BaseException:
            tracked.cancel_in_background()
            raise
    return Reservation(tracked, result, on_failure)


async def take_lease(driver: Driver, entries: list[Entry]) -> Lease:
    tracked = TrackedCheck(driver, entries, max(driver.settings.timeout * 2, SETTLED_TTL))
    result = await tracked.send()
    row = result._rows[0]
    if len(row) <= LEASE and row[REASON] not in FAILURE_MODES:
        if result.allowed:
            await tracked.settle([0])
        raise InvalidRequest(f"policy {entries[0][0].decode()!r} is no concurrency policy: use limit or reserve")
    if not result.allowed:
        raise Denied(result)
    return Lease(tracked, result)
