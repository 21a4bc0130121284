"""Keeps a busy process from starving the other processes that wait for a key's slots.

A process retakes a slot that it has released sooner than another process can poll. So after a streak of keeping a key
full, the process pauses for longer than a poll interval. The server has no queue that could tell who else is waiting.
"""

import math
from collections import OrderedDict

from .waiters import QueueName

# In seconds:
MAX_STREAK = 1.0
PAUSE = 0.15


class Streaks:
    def __init__(self) -> None:
        # When each recent streak began, oldest first. During a pause, the time is in the future.
        self._starts: OrderedDict[QueueName, float] = OrderedDict()

    def paused_until(self, name: QueueName) -> float:
        return self._starts.get(name, -math.inf)

    def record_last_slot_taken(self, name: QueueName, now: float) -> None:
        while self._starts and next(iter(self._starts.values())) + MAX_STREAK + PAUSE < now:
            self._starts.popitem(last=False)
        self._starts.setdefault(name, now)

    def record_last_slot_released(self, name: QueueName, now: float) -> None:
        if now >= self._starts.get(name, -math.inf) + MAX_STREAK:
            self._starts[name] = now + PAUSE
            self._starts.move_to_end(name)
