"""The denial for a known block or ban while no node decides.

It is worded like the server's, but has no RateLimit fields, because the client does not know a policy's window.
"""

import json
import math
from collections.abc import Sequence
from typing import Any

from .._result import ALLOWED, REASON, Result
from .arguments import Entry

# The title and the detail, by reason.
WORDING = {
    "blocked": ("Blocked", "You are blocked."),
    "banned": ("Blocked for a while", "You were refused too often and are blocked for a while."),
}
LARGER_UNITS = (("day", 86_400), ("hour", 3600), ("minute", 60))


class KnownDenial(Result):
    """A denial that the client has made itself, and that therefore says nothing new about a block."""

    __slots__ = ()


def make_blocked_result(entries: Sequence[Entry], blocked: dict[int, list[Any]], replaced: Result | None) -> Result:
    """`blocked` has the rows of the blocked limits, by position. `replaced` is the reply of a failure mode, if any."""
    rows = [blocked.get(i) or _make_other_row(entry, i, replaced) for i, entry in enumerate(entries)]
    blocks = Result([429, [], b"", 0, list(blocked.values())])
    longest = blocks._tightest_limit()
    seconds = None if longest.retry_after is None else math.ceil(longest.retry_after)
    title, detail = WORDING[longest.reason]
    problem = {
        "type": "https://iana.org/assignments/http-problem-types#abnormal-usage-detected",
        "title": title,
        "status": 429,
        "detail": f"{detail} {_advise_retry(seconds)}",
        "violated-policies": [limit.policy for limit in blocks.limits],
    }
    body = json.dumps(problem, separators=(",", ":")).encode() + b"\n"
    fields = [b"Cache-Control", b"no-store", b"Content-Type", b"application/problem+json"]
    if seconds is not None:
        fields += [b"Retry-After", b"%d" % seconds]
    wait_ms = -1 if longest.retry_after is None else round(longest.retry_after * 1000)
    return KnownDenial([429, fields, body, wait_ms, rows])


def _make_other_row(entry: Entry, position: int, replaced: Result | None) -> list[Any]:
    if replaced is None or not replaced._rows[position][ALLOWED]:
        # The server gives this row to a limit that it cannot decide, when another limit denies.
        return [entry[0], 1, 0, 0, 0, 0, b"error"]
    row = list(replaced._rows[position])
    if replaced.allowed and row[REASON] == b"ok":
        row[REASON] = b"repeat"  # in a denial, this marks a limit that is charged, and so must be cancelled
    return row


def _advise_retry(seconds: int | None) -> str:
    if seconds is None:
        return "Waiting does not help."
    unit, length = next((each for each in LARGER_UNITS if seconds > 2 * each[1]), ("second", 1))
    count = math.ceil(seconds / length)
    return f"Try again in {count} {unit}{'' if count == 1 else 's'}."
