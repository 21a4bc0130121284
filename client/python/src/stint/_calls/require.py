"""Verifies an application's policies at startup."""

from collections.abc import Sequence

from .._errors import InvalidRequest, StintError, Unavailable
from .._result import FAILURE_MODES, REASON, Result
from .arguments import Entry, encode_text
from .driver import Driver
from .learner import ModeLearner
from .modes import FailureModeCache
from .probes import PROBE_KEY, send_probe


async def require_policies(driver: Driver, learner: ModeLearner, policies: Sequence[str]) -> None:
    """Checks each policy separately, so that an error for one policy does not hide another's failure mode."""
    if not policies:
        raise InvalidRequest('require needs at least one policy, as in require("api")')
    entries = [(encode_text("policy", policy), PROBE_KEY, 0) for policy in policies]
    for name, _, _ in entries:
        learner.watched.pin(name)
    calls = [send_probe(driver, [entry], has_timeout=False) for entry in entries]
    errors: list[StintError] = []
    for policy, entry, call in zip(policies, entries, calls, strict=True):
        try:
            _learn_mode(learner.modes, entry, Result(await driver.await_reply(call)))
        except StintError as error:
            errors.append(type(error)(f"policy {policy!r} is required: {error}"))
    # Raise configuration errors first, because an application may catch Unavailable and start anyway.
    mistakes = [error for error in errors if not isinstance(error, Unavailable)]
    if errors:
        raise (mistakes or errors)[0]


def _learn_mode(modes: FailureModeCache, entry: Entry, result: Result) -> None:
    modes.learn_modes([entry], result)
    if result._rows[0][REASON] in FAILURE_MODES:
        raise Unavailable("stint is unavailable: the server could not check the policy and applied its failure mode")
