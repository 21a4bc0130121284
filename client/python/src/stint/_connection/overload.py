"""Distinguishes overload from an outage, sizes batches and sheds load. All times are in session ticks."""

import math

from .call import Call

# A batch must fit the socket's buffers. Otherwise both sides could block in a write.
BATCH_BYTES = 48 * 1024
MIN_BATCH_BYTES = BATCH_BYTES // 16

# After a quorum loss, the server counts as making progress again once it decides a retry, or this many calls in a row.
# One decision is not enough: a node without a quorum still denies blocked keys and rejects bad arguments, and such
# replies must not keep queued calls from timing out.
RECOVERY_DECISIONS = 32


class LoadControl:
    def __init__(self, timeout: int, max_silence: int) -> None:
        self._timeout = timeout
        self._max_silence = max_silence  # ticks without a reply after which a connection is closed
        self.batch_bytes = MIN_BATCH_BYTES
        self.was_full = False  # the last batch left calls in the queue
        self.sent_at = 0  # when the last batch was sent
        self.decided_at = -math.inf  # when the last decision arrived
        self.progress_at = 0  # when a decision last proved that the server works
        self.decisions_to_recover = 0
        self._deciding_since = math.inf  # start of the current run of decisions without a failover
        self._round_trip = 0  # the last batch's round trip, or 0 if a failover may have delayed it
        self._min_round_trip = math.inf  # the shortest round trip of a full batch on this connection

    def note_new_connection(self) -> None:
        self._min_round_trip = math.inf

    def note_decision(self, now: int, call: Call) -> None:
        self.decided_at = now
        self._deciding_since = min(self._deciding_since, self.sent_at)
        self.decisions_to_recover = 0 if call.undecided else max(self.decisions_to_recover - 1, 0)
        if not self.decisions_to_recover:
            self.progress_at = now

    def note_no_quorum(self) -> None:
        self.note_outage()
        self.decisions_to_recover = RECOVERY_DECISIONS

    def timeout_start(self, call: Call) -> int:
        """Returns the tick from which a call's timeout is measured."""
        return call.start_tick if call.has_timeout else max(call.start_tick, self.progress_at)

    def note_lost_connection(self) -> None:
        """Records a lost connection. `decided_at` is kept, because an overloaded node can also stop replying."""
        self._deciding_since = math.inf

    def note_outage(self) -> None:
        self._deciding_since = math.inf
        self.decided_at = -math.inf

    def resize_batch(self, now: int) -> None:
        """Adjusts the batch size to the round trip of the batch that just ended.

        A batch that is too large for a slow node would time out and be resent forever, which would look like an outage.
        """
        round_trip = now - self.sent_at
        self._round_trip = round_trip if self._deciding_since < self.sent_at else 0
        if round_trip > self._max_silence:
            self.batch_bytes = max(self.batch_bytes // 4, MIN_BATCH_BYTES)
        elif self.was_full:
            self._grow_batch(round_trip)

    def _grow_batch(self, round_trip: int) -> None:
        """Grows the batch if the round trip is short, or near the minimum, which suggests latency rather than load.

        In case the node is slow after all, growth is capped so that the next round trip stays below `_max_silence`.
        """
        self._min_round_trip = min(self._min_round_trip, round_trip)
        if round_trip < self._max_silence / 3 or round_trip <= self._min_round_trip * 1.25:
            factor = 0.9 * self._max_silence / round_trip if round_trip else 2
            factor = min(max(factor, 1), 2)
            self.batch_bytes = min(int(self.batch_bytes * factor), BATCH_BYTES)

    def is_deciding(self) -> bool:
        """Whether the last batch had a decision, and nothing has failed since."""
        return self._deciding_since <= self.sent_at <= self.decided_at

    def should_shed(self, began: int, now: int) -> bool:
        """Whether to drop a queued call because the server is overloaded.

        Without load shedding, a long queue would send each call just before its timeout, only to have it charged and
        then cancelled.
        """
        waited = now - max(began, self._deciding_since)
        # Also shed a call with too little of its timeout left for a reply, as after a failover. Four round trips allow
        # for a larger batch, and for cancellations.
        too_late = began + self._timeout - now < min(4 * self._round_trip, self._timeout / 2)
        return self.is_deciding() and (waited >= self._timeout / 2 or too_late)

    def is_overloaded(self, now: int) -> bool:
        """Whether a timeout now is due to overload: another call was decided within the last half of the timeout."""
        return now - self.decided_at <= self._timeout / 2
