"""Probes: checks of cost 0, which charge nothing and so never need cancelling."""

from .._connection.call import Call
from .._connection.endpoint import Command
from .arguments import Entry
from .checks import make_check_call
from .driver import Driver

PROBE_KEY = b"stint-require"  # the key with which a policy is probed


def make_probe(entries: list[Entry], id: bytes, receipt_ttl: bytes, window: float) -> Call:
    """The probe has an ID because concurrency policies require one."""
    options: Command = b"ID", id, b"TTL", receipt_ttl
    call = make_check_call(entries, options, window, ttl=0.0, id=None)
    call.options = b"WITH", b"MODES"
    call.uncertain_hint = "nothing was charged"
    return call


def send_probe(driver: Driver, entries: list[Entry], has_timeout: bool) -> Call:
    call = make_probe(entries, driver.new_id(), driver.settings.receipt_ttl, driver.settings.timeout)
    call.has_timeout = has_timeout
    driver.send(call)
    return call
