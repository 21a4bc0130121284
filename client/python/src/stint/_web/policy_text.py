"""Rejects text that cannot be a policy. The server would reply that it is unknown, and requests would pass."""

import re

ALGORITHMS = (
    "token-bucket",
    "leaky-bucket",
    "fixed-window",
    "sliding-window",
    "sliding-log",
    "concurrency",
    "calendar-window",
)
MAX_EXACT_LIMIT = 1000  # a higher rate is offered as a sliding window, because a sliding log stores each request

_NAME = re.compile(r"[A-Za-z0-9_.-]{1,64}")  # as in policy.CheckName
_RATE = re.compile(r"([0-9]+) *(?:/|per) *([0-9]*) *([smhd]|(?:sec|second|min|minute|hour|day)s?)")


def validate_policy(text: str) -> None:
    """Accepts a name with an optional @tier, or an inline limit. The server validates the limit's numbers."""
    algorithm, colon, _ = text.partition(":")
    name = text.partition("@")[0]
    is_inline = bool(colon) and algorithm.lower() in ALGORITHMS
    is_name = bool(_NAME.fullmatch(name)) and name.lower() not in ("id", *ALGORITHMS)
    if not is_inline and not is_name:
        limit = _convert_rate(text) or "token-bucket:20:100/m"
        raise ValueError(f'policy is {text!r}: want the name of a policy, or an inline limit such as "{limit}"')


def _convert_rate(text: str) -> str | None:
    """Returns the inline limit for a rate as other libraries write it, such as 3/minute."""
    rate = _RATE.fullmatch(text.strip().lower())
    if rate is None:
        return None
    limit, count, unit = rate.groups()
    algorithm = "sliding-log" if int(limit) <= MAX_EXACT_LIMIT else "sliding-window"
    return f"{algorithm}:{limit}:{count or 1}{unit[0]}"
