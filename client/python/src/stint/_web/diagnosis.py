"""The probes that find out what the reply to a middleware's check leaves open."""

from .._calls.arguments import Entry
from .._calls.blocked import KnownDenial
from .._calls.blocks import Addresses
from .._calls.driver import Driver
from .._calls.probes import PROBE_KEY, send_probe
from .._errors import StintError, UnknownPolicy
from .._result import FAILURE_MODES, REASON, Result


async def find_unknown_policies(driver: Driver, entries: list[Entry]) -> set[bytes]:
    """Returns the policies that the server does not know. A policy whose probe fails otherwise is not among them."""
    policies = dict.fromkeys(policy for policy, _, _ in entries)
    calls = [send_probe(driver, [(policy, PROBE_KEY, 0)], has_timeout=True) for policy in policies]
    unknown = set()
    for policy, call in zip(policies, calls, strict=True):
        try:
            await driver.await_reply(call)
        except UnknownPolicy:
            unknown.add(policy)
        except StintError:  # the next check reports it
            pass
    return unknown


async def attribute_blocks(driver: Driver, entries: list[Entry], denial: Result, addresses: Addresses) -> None:
    """Records each new block for the key or for the address, because CHECK gives both the same reason.

    In an outage, the caller could otherwise escape by changing the other, or lock out any key from a blocked address.
    """
    if isinstance(denial, KnownDenial):
        return
    blocks = driver.blocks
    positions = blocks.find_unexplained(entries, denial, addresses)
    if not positions:
        return
    keys_alone = [(entries[i][0], entries[i][1], 0) for i in positions]
    try:
        probe = Result(await driver.await_reply(send_probe(driver, keys_alone, has_timeout=True)))
        reasons = [row[REASON] for row in probe._rows]
    except StintError:
        reasons = [b"error"] * len(positions)
    for i, (policy, key, _), reason in zip(positions, keys_alone, reasons, strict=True):
        row = denial._rows[i]
        if reason in FAILURE_MODES:
            blocks.record_pair(policy, key, addresses[0], row)
        elif reason == b"blocked":
            blocks.record_block(policy, key, row)
        else:
            blocks.forget_block(policy, key)
            blocks.record_block(policy, addresses[0], row)
