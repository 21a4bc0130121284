"""State shared by all middleware layers that use the same limiter, across threads and event loops."""

import os
from weakref import WeakKeyDictionary

from .turns import PreflightTurns
from .warnings import Warnings


class SharedState:
    def __init__(self) -> None:
        self.warnings = Warnings()
        # Keyed by process ID, because a forked child would never finish its parent's preflights.
        self._turns: dict[int, PreflightTurns] = {}

    def preflight_turns(self) -> PreflightTurns:
        pid = os.getpid()
        return self._turns.get(pid) or self._turns.setdefault(pid, PreflightTurns())


_states: "WeakKeyDictionary[object, SharedState]" = WeakKeyDictionary()


def shared_state_for(limiter: object) -> SharedState:
    return _states.setdefault(limiter, SharedState())
