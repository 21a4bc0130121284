"""Request IDs chosen by the application. An ID identifies a single attempt, so reusing it is an error."""

import logging
import math
from collections.abc import Sequence

from .._calls.arguments import Entry, Key, encode_text, validate_units
from .._calls.cancel import cancel_check
from .._calls.checks import conclude_check, resend_window, send_and_wait
from .._calls.driver import Driver
from .._calls.settlement import SETTLED_TTL, ReceiptLifetime, Settlement, State
from .._connection.call import Call
from .._connection.replies import error_kind
from .._errors import InvalidRequest, Unavailable
from .._log import log
from .._names import counter_name, strip_tier
from .._result import LEASE, REASON, Result

MAX_ID = 128  # bytes


def encode_id(id: str) -> bytes:
    data = encode_text("id", id)
    if len(data) > MAX_ID:
        raise InvalidRequest(f"the id has {len(data)} bytes: want 1 to {MAX_ID}")
    return data


async def check_with_given_id(driver: Driver, call: Call, entries: list[Entry], id: bytes) -> Result:
    """Sends a CHECK with the application's ID, and raises if the ID was used before.

    Like await_decision, it cancels any charges after a denial or an error, and enforces known blocks.
    """
    try:
        return await _check_unused_id(driver, call, entries, id)
    except Unavailable:
        denial = driver.blocks.find_denial(entries)
        if denial is None:
            raise
        return denial


async def _check_unused_id(driver: Driver, call: Call, entries: list[Entry], id: bytes) -> Result:
    await _raise_if_id_used(driver, entries, id)
    driver.send(call)
    try:
        result = Result(await driver.await_reply(call))
    except BaseException as error:
        if _is_id_conflict(error):
            raise _make_reuse_error(id) from None
        cancel_check(driver, call, entries, error)
        raise
    if result.allowed and not call.uncertain and any(row[REASON] == b"repeat" for row in result._rows):
        # Another attempt used this ID between the lookup and the check.
        driver.backlog.add(_cancel_new_charges(driver, call, entries, id, result))
        raise _make_reuse_error(id)
    return conclude_check(driver, call, entries, result)


async def _raise_if_id_used(driver: Driver, entries: Sequence[Entry], id: bytes) -> None:
    """Raises if the server already has a receipt for the ID. Charges nothing.

    The check's own reply cannot always show reuse: after a resend, or a denial by another shard, the check's own
    charges also have the reason `repeat`.
    """
    calls = [
        Call((b"LIMIT", policy, key, 0, b"ID", id, b"PEEK"), len(policy + key + id), math.inf)
        for policy, key, _ in entries
    ]
    for call in calls:
        driver.send(call)
    for call in calls:
        try:
            used = (await driver.await_reply(call))[REASON - 1] == b"repeat"
        except InvalidRequest as error:  # ignore errors other than an ID conflict, because the check reports them again
            used = _is_id_conflict(error)
        if used:
            raise _make_reuse_error(id)


def _cancel_new_charges(
    driver: Driver, call: Call, entries: Sequence[Entry], id: bytes, result: Result
) -> list[Settlement]:
    """Returns the cancellations for the charges that this check made under a reused ID.

    Leases are not released, because the other attempt may hold the same leases. Any others are left to expire.
    """
    lifetime = ReceiptLifetime.from_call(call, driver.clock(), uncertain=False)
    by_counter: dict[bytes, Settlement] = {}
    for (policy, key, cost), row in zip(entries, result._rows, strict=True):
        if row[REASON] != b"repeat" and len(row) <= LEASE:
            first = Settlement(State.CHARGED, policy, key, id, lifetime)
            settlement = by_counter.setdefault(first.name, first)
            settlement.estimate += cost
            settlement.charged = settlement.estimate
    return list(by_counter.values())


def _is_id_conflict(error: BaseException) -> bool:
    """Whether the error says that the ID is already settled, or has a receipt with a different cost."""
    return error_kind(error) in ("id_used", "id_settled")


def _make_reuse_error(id: bytes) -> InvalidRequest:
    return InvalidRequest(f"the id {id.decode(errors='replace')!r} was used before: give each attempt a new one")


async def settle(driver: Driver, policy: str, key: Key, id: str, cost: int) -> bool:
    named = encode_text("policy", policy)
    name, request = counter_name(named, encode_text("key", key)), encode_id(id)
    call = Call(
        (b"SETTLE", name, request, validate_units("cost", cost)), len(name + request), resend_window(SETTLED_TTL)
    )
    call.uncertain_hint = "the cost may have been settled: repeat the call"
    call.urgent = True
    under = strip_tier(named).decode(errors="replace")
    try:
        if await send_and_wait(driver, call):
            return True
    except InvalidRequest as error:
        if error_kind(error) != "cost_final":
            raise
        what = f"the ID {id!r} under {under!r} is already settled at another cost"
        raise InvalidRequest(f"{what}, which cannot be changed to {cost}: correct the invoice if it is wrong") from None
    causes = "its ttl has expired, it was settled over 30 s ago, or the policy, key or id is wrong"
    log(f"the cost {cost} is not settled, because the ID {id!r} is unknown under {under!r}: {causes}", logging.WARNING)
    return False
