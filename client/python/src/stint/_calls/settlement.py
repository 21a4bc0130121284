"""The commands that give one counter the final cost of one request, as a state machine without I/O.

Its rules are those of client/testdata/settlement.json, which the Go and Node clients run too.
"""

import enum
import math
import time
from dataclasses import dataclass
from typing import Any, Literal

from .._connection.call import RESENT_TTL, Call
from .._connection.endpoint import Command
from .._connection.replies import error_kind
from .._errors import InternalError, StintError, Unavailable
from .._names import counter_name
from .._result import ALLOWED, FAILURE_MODES, LEASE, REASON
from .._unsettled import Reason

SETTLED_TTL = 30.0  # for how many seconds the server remembers a SETTLE at least

# What follows a reply: the next command at once, the same one after a pause, nothing, or a report.
Step = Literal["next", "retry", "done"] | Reason


class State(enum.Enum):
    """What the server has of a request under one limit."""

    CHARGED = enum.auto()  # a receipt or a lease, unless that has expired
    UNCERTAIN = enum.auto()  # an attempt may have been applied, or may still arrive
    MAYBE_CHARGED = enum.auto()  # perhaps a receipt or a lease; nothing is lost if it has none
    MAYBE_LEASED = enum.auto()  # perhaps a lease, which is to end; any other charge stays
    UNKNOWN_ALGORITHM = enum.auto()  # the same, if the policy limits concurrency
    ABSENT = enum.auto()  # nothing, and it needs nothing
    FINAL = enum.auto()  # its final cost


@dataclass(frozen=True)
class ReceiptLifetime:
    """The life of a request's receipts, by the clock."""

    resend_until: float  # a request with the same ID that is sent until then finds a receipt, if there ever was one
    earliest_end: float
    latest_end: float
    reserved_at: float  # by the wall clock, in Unix seconds

    @classmethod
    def from_call(cls, call: Call, now: float, uncertain: bool) -> "ReceiptLifetime":
        """A repeat does not renew a receipt, so the first attempt that may have been applied counts as well."""
        last = now if call.sent_at is None else call.sent_at
        first = call.resend_until - call.window if call.uncertain else last
        # A resend has a longer TTL, and a frozen node applies an attempt whenever it wakes.
        longest = max(call.ttl, RESENT_TTL) if uncertain else call.ttl
        return cls(first + call.window, first + call.ttl, last + longest, time.time() - (now - first))


@dataclass(eq=False)
class Settlement:
    state: State
    policy: bytes  # with its tier; empty for a throttle
    key: bytes
    id: bytes
    lifetime: ReceiptLifetime
    cost: int = 0
    estimate: int = 0
    charged: int | None = None  # what the bill has without this settlement, if that is known
    lease: bool = False  # it is known to be a lease or a place in a leaky bucket, which are not billed

    error: StintError | None = None  # the last
    id_unknown: bool = False  # the server has replied that it does not know the ID

    # These belong to Backlog.
    outcome: Step | None = None  # set once, when it ends
    rank: tuple[int, int] | None = None  # while it is queued

    _lost_reply: bool = False  # of a SETTLE, which may have been applied
    _lost_reply_before: bool = False  # the same without the attempt that is under way
    _claim_error: StintError | None = None  # such as a deleted policy, which matters only if there is no receipt

    @property
    def name(self) -> bytes:
        return counter_name(self.policy, self.key) if self.policy else self.key

    @property
    def stake(self) -> int:
        """By how many units the bill may be wrong without this settlement."""
        if self.lease:
            return 0
        return (self.cost or self.estimate) if self.charged is None else abs(self.cost - self.charged)

    @property
    def changes_bill(self) -> bool:
        return not self.lease and self.charged != self.cost

    @property
    def maybe_applied(self) -> bool:
        """Whether the bill may be right already. A request that is cancelled may never have been charged."""
        return self._lost_reply or (self.cost == 0 and self.charged is None)

    def next_command(self, now: float) -> Command:
        # Under another algorithm, RELEASE would drop the receipt, and a delayed attempt would be charged again.
        if self.state is State.UNKNOWN_ALGORITHM:
            return b"LIMIT", self.policy, self.key, 0, b"PEEK"
        if self.state is State.MAYBE_LEASED:
            return b"RELEASE", self.name, self.id
        # A claim is a request of cost 0 that makes sure of a receipt. SETTLE can then charge the whole cost, and an
        # attempt that arrives late conflicts with it. Once a receipt may have come and gone, that could charge twice.
        if self.state is State.UNCERTAIN and (self.cost == 0 or now < self.lifetime.resend_until):
            ttl = b"%ds" % math.ceil(max(self.lifetime.latest_end - now, SETTLED_TTL))
            return b"LIMIT", self.policy, self.key, 0, b"FORCE", b"ID", self.id, b"TTL", ttl
        self._lost_reply_before = self._lost_reply
        self._lost_reply = True
        return b"SETTLE", self.name, self.id, self.cost

    def apply_reply(self, command: Command, reply: Any, uncertain: bool, now: float) -> Step:
        """Takes a reply or a StintError. `uncertain` says that an attempt may have been applied without a reply."""
        is_settle = command[0] == b"SETTLE"
        if is_settle and not uncertain:
            self._lost_reply = self._lost_reply_before
        if isinstance(reply, list) and reply[REASON - 1] in FAILURE_MODES:
            reply = Unavailable("a failure mode of the server has answered")
        if isinstance(reply, Unavailable | InternalError):
            self.error = reply
            return "retry"
        if command[0] == b"RELEASE":  # after an error too: the key is of another algorithm, or the user takes no leases
            return self._move_to(State.ABSENT)
        if command[-1] == b"PEEK":
            has_no_leases = isinstance(reply, list) and len(reply) < LEASE
            return self._move_to(State.ABSENT if has_no_leases else State.MAYBE_LEASED)
        may_have_expired = now >= self.lifetime.earliest_end
        if is_settle:
            return self._apply_settle_reply(reply, may_have_expired)
        if isinstance(reply, list) and reply[ALLOWED - 1]:
            return self._apply_allowed_claim(may_have_expired)
        return self._apply_failed_claim(reply)

    def _apply_allowed_claim(self, may_have_expired: bool) -> Step:
        if self.charged is None and may_have_expired:  # SETTLE could charge the request a second time
            return "expired"
        self.charged = 0
        # A cancellation leaves the receipt open, to stop a delayed attempt for the whole TTL. A settled one lasts 30 s.
        return self._move_to(State.CHARGED if self.cost > 0 else State.ABSENT)

    def _apply_failed_claim(self, reply: Any) -> Step:
        kind = error_kind(reply)
        if kind in ("id_used", "id_settled"):
            self.charged = self.estimate if kind == "id_used" else None
            return self._move_to(State.CHARGED)
        if kind == "cannot_force":  # a lease or a place in a queue is of no use afterwards
            self.lease = True
        if self.lease or self.cost == 0:
            return self._move_to(State.MAYBE_CHARGED)
        if isinstance(reply, StintError):
            self._claim_error = reply
        return self._move_to(State.CHARGED)

    def _apply_settle_reply(self, reply: Any, may_have_expired: bool) -> Step:
        if reply == 1:
            return self._move_to(State.FINAL)
        if self.state is State.MAYBE_CHARGED and error_kind(reply) == "invalid":  # such a key cannot have been charged
            return self._move_to(State.ABSENT)
        if error_kind(reply) == "cost_final":
            self.charged = None
        error = reply if isinstance(reply, StintError) else self._claim_error
        if error is not None:
            self.error = error
            return "rejected"
        self.id_unknown = True
        if may_have_expired:
            return "expired"
        return self._move_to(State.ABSENT) if self.state is State.MAYBE_CHARGED else "unknown"

    def _move_to(self, state: State) -> Step:
        self.state = state
        return "done" if state in (State.ABSENT, State.FINAL) else "next"
