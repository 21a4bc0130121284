"""Tracks the outage of each shard by itself. All times are in session ticks.

A shard that is lost for good must not end the retries during another shard's failover. A client cannot tell which shard
has a key, so a call's replies say which outage it has met.
"""

from typing import NamedTuple


class _Outage(NamedTuple):
    first: int  # when a call first found the shard down
    last: int


class ShardOutages:
    def __init__(self, memory: int) -> None:
        self._memory = memory  # an outage counts as over if no call has met it for this long
        self._outages: dict[str, _Outage] = {}

    def record_failure(self, shard: str, now: int) -> int:
        """Returns when the shard's outage began."""
        self._outages = {name: outage for name, outage in self._outages.items() if now - outage.last <= self._memory}
        first = self._outages[shard].first if shard in self._outages else now
        self._outages[shard] = _Outage(first, now)
        return first

    def record_decision(self, shard: str) -> None:
        self._outages.pop(shard, None)

    def clear(self) -> None:
        self._outages.clear()
