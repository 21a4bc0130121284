"""Verifies an application's policies at startup."""

from collections.abc import Sequence

from .._connection.call import Call
from .._errors import InvalidRequest, StintError, Unavailable
from .._result import FAILURE_MODES, REASON, Result
from .arguments import Entry, encode_text
from .checks import make_check_call
from .driver import Driver
from .modes import FailureModeCache

KEY = b"stint-require"


async def require_policies(driver: Driver, modes: FailureModeCache, policies: Sequence[str]) -> None:
    """Checks each policy separately, so that an error for one policy does not hide another's failure mode."""
    if not policies:
        raise InvalidRequest('require needs at least one policy, as in require("api")')
    entries = [(encode_text("policy", policy), KEY, 0) for policy in policies]
    calls = [_send_check(driver, entry) for entry in entries]
    errors: list[StintError] = []
    for policy, entry, call in zip(policies, entries, calls, strict=True):
        try:
            _learn_mode(modes, entry, Result(await driver.await_reply(call)))
        except StintError as error:
            errors.append(type(error)(f"policy {policy!r} is required: {error}"))
    # Raise configuration errors first, because an application may catch Unavailable and start anyway.
    mistakes = [error for error in errors if not isinstance(error, Unavailable)]
    if errors:
        raise (mistakes or errors)[0]


def _send_check(driver: Driver, entry: Entry) -> Call:
    """Sends a check of cost 0, which never needs cancelling. It has an ID because concurrency policies require one."""
    options = b"ID", driver.new_id(), b"TTL", driver.settings.receipt_ttl
    call = make_check_call([entry], options, window=driver.settings.timeout, ttl=0.0, id=None)
    call.options = b"WITH", b"MODES"
    call.uncertain_hint = "nothing was charged"
    driver.send(call)
    return call


def _learn_mode(modes: FailureModeCache, entry: Entry, result: Result) -> None:
    modes.learn_modes([entry], result)
    if result._rows[0][REASON] in FAILURE_MODES:
        raise Unavailable("stint is unavailable: the server could not check the policy and applied its failure mode")
