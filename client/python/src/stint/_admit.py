"""The check of the middleware, and the leases that it takes."""

import contextlib
from collections.abc import Callable

from ._calls import Entry, ask, limit
from ._cancel import cancel_check, may_be_charged
from ._driver import RECEIPT_MARGIN, Driver
from ._errors import InvalidRequest, StintError
from ._names import strip_tier
from ._reserve import Bill, Lease, State
from ._result import LEASE, Result
from ._session import Call
from ._settlement import SETTLED_TTL, Kind, Life, Settlement

MAX_SEEN = 4096  # bounds Driver.seen, because a function of the request can write out any number of policies


class UnknownLeases:
    """The leases that a check may have taken although it ended in an error. They are not renewed."""

    def __init__(self, bill: Bill) -> None:
        self._driver = driver = bill.driver
        life = Life.of(bill.call, driver.clock(), uncertain=True)
        self.releases = [
            Settlement(Kind.RELEASE, policy, key, bill.id, life)
            for policy, key, _ in bill.entries
            if strip_tier(policy) in driver.leasing or strip_tier(policy) not in driver.seen
        ]

    async def _end(self, error: BaseException | None) -> None:
        releases, self.releases = self.releases, []
        driver = self._driver
        if driver.forked():
            return
        driver.backlog.add(releases)
        if error is not None:  # the check is still on its way, and the backlog's connection could overtake it
            for release in releases:
                driver.send(Call(release.next_command(driver.clock()), len(release.name), SETTLED_TTL))


async def admit(
    driver: Driver, entries: list[Entry], passes: Callable[[StintError], bool]
) -> tuple[Result | StintError, Lease | UnknownLeases | None]:
    """The check of the middleware, which cannot know beforehand whether a policy takes a lease.

    A request that `passes` after an error keeps its charges, or the limits that can be decided would stop counting.
    """
    policies = [strip_tier(entry[0]) for entry in entries]
    if not driver.settings.request_ids and driver.leasing.isdisjoint(policies):
        with contextlib.suppress(InvalidRequest):  # a concurrency policy needs an ID; any other error comes again
            return await limit(driver, entries), None
    bill = Bill(driver, entries, driver.settings.timeout + RECEIPT_MARGIN)
    try:
        result = Result(await ask(driver, bill.call))
    except StintError as error:
        if not passes(error):
            cancel_check(driver, bill.call, entries, error)
        elif may_be_charged(bill.call, entries, error):
            leases = UnknownLeases(bill)
            return error, leases if leases.releases else None
        return error, None
    except BaseException as error:  # a caller who hangs up still pays
        await UnknownLeases(bill)._end(error)
        raise
    if len(driver.seen) < MAX_SEEN:
        driver.seen.update(policies)
    leasing = {policy for policy, row in zip(policies, result._rows, strict=True) if len(row) > LEASE}
    driver.leasing |= leasing
    if not result.allowed:
        cancel_check(driver, bill.call, entries, result)
    if not result.allowed or not leasing:
        return result, None
    bill.record(result)
    for item in bill.items.values():
        if strip_tier(item.policy) not in leasing:  # its cost is final
            item.state = State.ABSENT
    return result, Lease(bill, result)
