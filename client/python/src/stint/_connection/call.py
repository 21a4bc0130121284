"""One command, and what is known of its attempts."""

import math
from typing import Any, Protocol

from .._result import FAILURE_MODES, REASON
from .endpoint import Command

RESENT_TTL = 600  # seconds, of the receipt of a check that is sent again


class Waiter(Protocol):
    """The part of a future that the session needs. One that is done early was cancelled."""

    def done(self) -> bool: ...
    def set_result(self, result: Any, /) -> None: ...


class Call:
    """A command on its way. Its waiter gets the reply or a StintError."""

    waiter: Waiter
    start_tick = 0  # the tick at which it was submitted
    has_timeout = False  # its time counts from `began`; otherwise it waits for as long as the server is deciding
    urgent = False  # it settles, renews or changes a limit, so it goes ahead of the queue and is never shed
    id: bytes | None = None  # of a check that has one
    ttl = 0.0  # of its receipts, in seconds
    sent_at: float | None = None  # the last attempt, by the clock
    uncertain = False  # an attempt without a reply may have been applied
    resend_until = math.inf  # by the clock
    failed_at: int | None = None  # the tick of the first failure
    undecided = False  # a node has replied that it cannot decide this call
    missed_shard = False
    failure_reason = "no node has replied"
    uncertain_hint = "the request may have been charged"  # what its error says if it is unknown
    deadline = math.inf  # by the clock; it counts only while the call is stalled
    fallback: Any = None  # the answer of a server's failure mode
    options: Command = ()  # they end a check, and are left out for a node of 0.4
    options_left_out = False  # in the last attempt

    def __init__(self, command: Command, size: int, window: float) -> None:
        self.command = command
        self.size = size  # of its arguments that have no fixed length, in bytes
        self.window = window  # seconds after an attempt in which a second has no further effect


def may_shed(call: Call) -> bool:
    return call.has_timeout and call.sent_at is None and not call.urgent


def is_failure_mode_reply(call: Call, reply: Any) -> bool:
    if type(reply) is not list:
        return False
    if call.command[-1] == b"PEEK" and call.command[0] == b"LIMIT":
        return reply[REASON - 1] in FAILURE_MODES
    return call.command[0] == b"CHECK" and any(row[REASON] in FAILURE_MODES for row in reply[4])


def mark_uncertain(call: Call) -> None:
    if not call.uncertain and call.sent_at is not None:
        call.uncertain, call.resend_until = True, call.sent_at + call.window
        # The attempt may still arrive, from a network that heals. The receipt of the next one must be there by then.
        if call.command[-4:-1:2] == (b"ID", b"TTL") and 0 < call.window < RESENT_TTL / 2:
            call.command = (*call.command[:-1], b"%ds" % RESENT_TTL)
