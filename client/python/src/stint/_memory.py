"""What all layers of middleware with one limiter know, in all threads and event loops."""

import os
from weakref import WeakKeyDictionary

from ._calls import Entry
from ._names import strip_tier
from ._result import FAILURE_MODES, REASON, Result
from ._turns import Turns
from ._warnings import Warnings

# A node that cannot decide may give a mode to a name that is no policy. One that it has decided exists, so the server
# bounds those.
MAX_UNDECIDED = 4096

INLINE = b":"  # stands for all inline limits, which have the server's default mode


class Memory:
    def __init__(self) -> None:
        self.warnings = Warnings()
        self._closed: set[bytes] = set()  # the policies, without tiers, that were last seen as closed or local
        self._turns: dict[int, Turns] = {}  # by process ID, because a child does not end its parent's preflights

    def learn_modes(self, entries: list[Entry], result: Result) -> None:
        for i, mode in enumerate(result._modes or ()):
            if mode == b"closed" or mode == b"local":
                if len(self._closed) < MAX_UNDECIDED or result._rows[i][REASON] not in FAILURE_MODES:
                    self._closed.add(_name_policy(entries[i]))
            elif mode is not None and self._closed:
                self._closed.discard(_name_policy(entries[i]))

    def fails_closed(self, entries: list[Entry]) -> bool:
        return any(_name_policy(entry) in self._closed for entry in entries)

    def find_turns(self) -> Turns:
        pid = os.getpid()
        return self._turns.get(pid) or self._turns.setdefault(pid, Turns())


def _name_policy(entry: Entry) -> bytes:
    name = strip_tier(entry[0])
    return INLINE if INLINE in name else name


_memories: "WeakKeyDictionary[object, Memory]" = WeakKeyDictionary()


def find_memory(limiter: object) -> Memory:
    return _memories.setdefault(limiter, Memory())
