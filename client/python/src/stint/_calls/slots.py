"""The queue for callers of `lease` with a timeout."""

import math

from .._result import Result
from .waiters import WaitQueue

# The reasons of a denial that any release can end. Its retry_after is only the time until a lease expires.
NO_SLOT_REASONS = ("quota", "reduced", "local")


class SlotQueue(WaitQueue):
    """While the queue has a denial or an outage, the head polls for a free slot. Otherwise the head sends a check."""

    def __init__(self) -> None:
        super().__init__()
        # Set once a slot that a peek showed was gone at the check. A distant process would lose that race every time.
        self.polls_with_check = False

    @property
    def needs_peek(self) -> bool:
        return self.outage is not None or (self.denial is not None and not self.polls_with_check)

    def record_denied_check(self, denial: Result, now: float) -> None:
        if denial.retry_after is None:
            self.record_denial(denial, math.inf)
        elif denial.reason in NO_SLOT_REASONS:
            self.record_denial(denial, now)
        else:
            self.record_denial(denial, now + denial.retry_after)

    def record_allowed_check(self, took_last_slot: bool) -> None:
        self.polls_with_check = False
        still_denied = took_last_slot and self.denial is not None and self.denial.reason in NO_SLOT_REASONS
        if not still_denied:
            self.forget_denial()

    def confirm_denial(self, peek: Result, now: float) -> bool:
        """Returns whether a check would only repeat the queue's denial, and follows an edit of a block's length."""
        if peek.allowed or peek.retry_after is None or self.denial is None or self.denial.reason != peek.reason:
            return False
        self.outage = None
        if peek.reason == "blocked":
            self.record_denial(self.denial, now + peek.retry_after)
        return True
