"""The queue for callers of `lease` with a timeout."""

import math
import random

from .._connection.runtime import Event
from .._result import Result
from .waiters import WaitQueue

# Seconds between two polls. The minimum keeps a queue below 20 commands a second. The maximum plus the pause after a
# streak keeps the time to take a freed slot below 300 ms.
MIN_POLL_INTERVAL, MAX_POLL_INTERVAL = 0.06, 0.1

# The reasons of a denial that any release can end. Its retry_after is only the time until a lease expires.
NO_SLOT_REASONS = ("quota", "reduced", "local")


class SlotQueue(WaitQueue):
    """While the queue has a denial, the head polls for a free slot. Otherwise the head sends a check.

    The denial and the time of the next poll pass from head to head, so that arrivals and timeouts cause no commands.
    """

    def __init__(self) -> None:
        super().__init__()
        self.poll_at = -math.inf
        self.wakeup: Event | None = None  # ends the head's sleep

    def denial_at_timeout(self) -> Result | None:
        return self.denial

    def schedule_poll(self, now: float) -> None:
        self.poll_at = now + random.uniform(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)

    def poll_now(self) -> None:
        self.poll_at = -math.inf
        if self.wakeup is not None:
            self.wakeup.set()

    def record_denied_check(self, denial: Result, now: float) -> None:
        if denial.retry_after is None:
            self.record_denial(denial, math.inf)
        elif denial.reason in NO_SLOT_REASONS:
            self.record_denial(denial, now)
        else:
            self.record_denial(denial, now + denial.retry_after)

    def record_allowed_check(self, took_last_slot: bool) -> None:
        still_denied = took_last_slot and self.denial is not None and self.denial.reason in NO_SLOT_REASONS
        if not still_denied:
            self.forget_denial()

    def confirm_denial(self, peek: Result, now: float) -> bool:
        """Returns whether a check would only repeat the queue's denial, and follows an edit of a block's length."""
        if peek.allowed or peek.retry_after is None or self.denial is None or self.denial.reason != peek.reason:
            return False
        if peek.reason == "blocked":
            self.record_denial(self.denial, now + peek.retry_after)
        return True
