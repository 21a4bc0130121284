"""Verifies an application's policies at startup."""

import logging
from collections.abc import Sequence

from .._errors import InvalidRequest, StintError, Unavailable
from .._log import log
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
    for name, _, _ in entries:  # so that the middleware learns their modes after an outage too
        learner.watched.pin(name)
    calls = [send_probe(driver, [entry], has_timeout=False) for entry in entries]
    mistakes: list[StintError] = []
    outages: dict[str, Unavailable] = {}  # by policy
    for policy, entry, call in zip(policies, entries, calls, strict=True):
        try:
            _learn_mode(learner.modes, entry, Result(await driver.await_reply(call)))
        except Unavailable as error:
            outages[policy] = error
        except StintError as error:
            mistakes.append(type(error)(f"policy {policy!r} is required: {error}"))
    if mistakes:
        raise mistakes[0]
    if outages:  # raising would stop gunicorn or uvicorn when they replace a worker during an outage
        names = ", ".join(outages)
        cause = next(iter(outages.values()))
        log(f"starting without stint, so these policies are not verified ({names}): {cause}", logging.WARNING)


def _learn_mode(modes: FailureModeCache, entry: Entry, result: Result) -> None:
    modes.learn_modes([entry], result)
    if result._rows[0][REASON] in FAILURE_MODES:
        raise Unavailable("stint is unavailable: the server could not check the policy and applied its failure mode")
