"""The rules for retries, failovers and outages, as a state machine without I/O, threads or timers.

A session has one active connection, with one batch in flight. Calls that arrive meanwhile form the next batch. The
server batches its reads from a connection in the same way.

Timeouts are counted in ticks of the driver's timer. A paused process does not tick, so a blocked event loop is not
mistaken for an outage. Receipt lifetimes are measured by the clock, because receipts expire on the server regardless.
"""

import math
from collections import deque
from collections.abc import Callable
from typing import Any

from hiredis import ReplyError

from .._errors import InternalError, Overloaded, StintError, Unavailable
from .._log import ErrorLog
from .._nodes import Refused
from .call import Call, is_failure_mode_reply, mark_uncertain, may_shed, needs_no_quorum
from .endpoint import Command, Node
from .link import Link, Transport
from .local_releases import LocalRelease, LocalReleases
from .overload import LoadControl
from .queue import CallQueue
from .replies import affects_some_keys, decode_error, decode_fallback, error_kind, identify_shard
from .shards import ShardOutages

FRAMING_BYTES = 128  # allowance for a command's bytes beyond Call.size

# In seconds:
BACKOFF = 0.1  # delay before retrying a node or a lost shard
OUTAGE_BACKOFF = 0.25
DIAL_TIMEOUT = 2.0  # includes the handshake
REFUSED_TIMEOUT = 1.0  # the timeout if nothing listens at any address
STALL_TIMEOUT = 0.3  # time without a decision after which a call is stalled, and its caller's deadline is enforced
IDLE_TIMEOUT = 60.0  # time without calls after which the session closes its connection and stops its timer


class Session:
    def __init__(
        self, nodes: list[Node], timeout: float, transport: Transport, clock: Callable[[], float], has_timeout: bool
    ) -> None:
        self._has_timeout = has_timeout  # the application set the timeout, so it applies to every call
        self._nodes, self._timeout, self._transport, self._clock = nodes, timeout, transport, clock
        silence = min(1.0, timeout / 2)
        # The interval is short because a dial takes several event loop iterations, each of which can cost a tick if the
        # loop is busy.
        self.interval = max(silence / 20, 0.005)
        self._max_silence, self._timeout_ticks = self._to_ticks(silence), self._to_ticks(timeout)
        self.linger = True
        self._log = ErrorLog(clock)

        self._load = LoadControl(self._timeout_ticks, self._max_silence)
        self._queue = CallQueue()
        self.local_releases = LocalReleases(len(nodes))
        self._parked: list[Call] = []  # calls to retry after a backoff
        self._with_deadline: deque[Call] = deque()  # calls with a deadline, whether queued, parked or in flight
        self._links: list[Link] = []
        self._active: Link | None = None
        self._errors: dict[int, StintError] = {}  # by node index, the error since the last decision
        self._tried = [0] * len(nodes)  # when each node was last dialled or failed, as a sequence number
        self._backoff_until = [0] * len(nodes)  # for each node, the first tick at which it may be dialled

        self._ticking = False
        self._ticked = 0.0  # clock time of the last tick
        self._now = 0
        self._oldest = 0  # lower bound on the timeout_start of all outstanding calls
        self._failed_at = -math.inf  # the tick at which an attempt last failed
        self._used = 0  # the tick of the last call
        self._stalled_ticks = 0  # ticks for which calls have waited since the last decision
        self._down = False  # the outage has outlasted the timeout
        self._lacks_quorum = False  # a node has said that it cannot decide, and no connection has broken since
        self._shard_outages = ShardOutages(self._timeout_ticks)

    def submit(self, call: Call) -> None:
        self._used = self._now
        if not self._ticking:
            self._transport.start_ticks()
            self._ticking, self._ticked = True, self._clock()
        if self._down and self._clock() - self._ticked > max(self._timeout, REFUSED_TIMEOUT):
            self._end_outage()  # the process was suspended, so the outage state is stale
        if self._down and self._active is None:
            self._fail_or_fall_back(call)
            return
        if call.deadline < math.inf:
            self._with_deadline.append(call)
        call.start_tick = self._now
        if self._has_timeout:
            call.has_timeout = True
        was_empty = self._queue.add_call(call)
        if was_empty:
            self._send_or_dial()

    def send_local_releases(self) -> None:
        """Sends `local_releases` to the active node now, instead of at the next tick."""
        self._send_or_dial()

    def on_connected(self, link: Link) -> None:
        """Handles a completed handshake. The first link to connect becomes the active link."""
        if link.closed:
            return
        link.connected, self._active = True, link
        self._load.note_new_connection()
        if isinstance(self._errors.get(link.index), Refused) or _is_fatal(self._errors.get(link.index)):
            del self._errors[link.index]
        for other in self._links[:]:
            if other is not link and not other.batch:
                self._close_link(other)

    def take_batch(self, link: Link) -> list[Command]:
        """Returns the next batch to write, which may be empty. All replies to the previous batch must have arrived."""
        if link is not self._active:
            self._close_link(link)
            return []
        if link.failing and not self._down:
            return []
        commands = self._fill_batch(link) if self._has_commands_for(link) else []
        if not commands and not self.linger:
            self._close_link(link)
        return commands

    def _has_commands_for(self, link: Link) -> bool:
        return bool(self._queue) or self.local_releases.has_pending(link.index)

    def _fill_batch(self, link: Link) -> list[Command]:
        now = self._clock()
        queue = self._queue
        load = self._load
        bytes_left = load.batch_bytes
        commands: list[Command] = []
        while bytes_left > 0 and self.local_releases.has_pending(link.index):
            release = self.local_releases.take_next(link.index)
            release.start_tick = self._now
            bytes_left -= release.size + FRAMING_BYTES
            link.batch.append(release)
            commands.append(release.command)
        while call := queue.take_next(bytes_left - FRAMING_BYTES if commands else math.inf):
            if now >= call.resend_until:
                self._time_out_call(call, overloaded=load.is_deciding())
            elif call.start_tick < self._now and may_shed(call) and load.should_shed(call.start_tick, self._now):
                self._time_out_call(call, overloaded=True)
            elif not call.waiter.done():
                bytes_left -= call.size + FRAMING_BYTES
                call.sent_at = now
                link.batch.append(call)
                commands.append(call.command + call.options)
        link.silent_ticks = 0
        load.sent_at = self._now
        load.was_full = bool(queue)
        return commands

    def on_reply(self, link: Link, reply: Any) -> None:
        if link.closed:
            return
        link.silent_ticks = 0
        call = link.batch.popleft()
        undecided = None
        # A failure mode's reply, marked as requested by HELLO FALLBACK.
        if type(reply) is list and len(reply) == 2 and type(reply[0]) is bytes:
            reason, reply = reply
            if not isinstance(reply, ReplyError):
                undecided = decode_fallback(reason)
                call.fallback = reply
        if isinstance(reply, ReplyError):
            reply = decode_error(str(reply))
            if type(reply) is Unavailable:
                undecided = reply

        if type(call) is LocalRelease:
            pass
        elif undecided is not None:
            self._handle_undecided(link, call, undecided)
        else:
            link.has_decided, link.failing = True, False
            # A reply that needs no quorum does not end an outage. Otherwise one blocked caller would make the next
            # undecided calls wait for a full timeout again.
            if (self._stalled_ticks or self._errors) and not (self._lacks_quorum and needs_no_quorum(call, reply)):
                self._end_outage()
            needs_recording = self._load.decided_at < self._now or self._load.decisions_to_recover
            if needs_recording and not is_failure_mode_reply(call, reply):
                self._load.note_decision(self._now, call)
            if call.missed_shard is not None:
                self._shard_outages.record_decision(call.missed_shard)
            if not call.waiter.done():
                call.waiter.set_result(reply)
        if link.batch:
            return
        self._load.resize_batch(self._now)
        if link.to_retry or link.failing:
            self._queue.timed.extendleft(reversed(link.to_retry))
            link.to_retry.clear()
            self._send_or_dial()

    def on_link_failed(self, link: Link, error: StintError) -> None:
        """Handles a broken link or a failed handshake."""
        if link.closed:
            return
        self._record_node_failure(link, error)
        if link.connected:
            self._lacks_quorum = False
            self._load.note_lost_connection()
        if link.batch and link.silent_ticks > self._max_silence:
            self._load.resize_batch(self._now)
        # Log the error, because no call reports it while another node works.
        if _is_fatal(error) and len(self._nodes) > 1:
            self._log.write(error, "a node cannot be used")
        if link.has_decided and not link.failing:  # no backoff: the connection may only have been closed for being idle
            self._backoff_until[link.index] = 0
        self._queue.timed.extendleft(reversed(self._keep_retryable(self._close_link(link))))
        fatal = sum(map(_is_fatal, self._errors.values()))
        if fatal and fatal + self._count_refused_nodes() == len(self._nodes):
            self._fail_waiting()
        if self._down and self._active is None:
            self._fail_queue()
        self._send_or_dial()

    def tick(self) -> bool:
        """Advances the time by one interval, and returns whether to go on ticking."""
        self._now += 1
        self._ticked = self._clock()
        self._enforce_deadlines()
        for link in self._links[:]:
            if link.error is not None:
                self.on_link_failed(link, link.error)
            elif link.batch or not link.connected:
                link.silent_ticks += 1
                if link.silent_ticks > (self._max_silence if link.connected else self._to_ticks(DIAL_TIMEOUT)):
                    self.on_link_failed(link, Unavailable(f"{link.node.name}: no reply"))
        if self._parked and self._now % self._to_ticks(BACKOFF) == 0:
            self._queue.timed.extend(self._keep_retryable(self._parked))
            self._parked = []

        if self._queue or any(link.batch for link in self._links):
            self._used = self._now
            self._stalled_ticks += 1
            refused = self._count_refused_nodes() == len(self._nodes)
            if not self._down and self._stalled_ticks > min(
                self._timeout_ticks, self._to_ticks(REFUSED_TIMEOUT) if refused else math.inf
            ):
                self._begin_outage()
            elif self._down and self._active is None:
                self._fail_queue()
        elif not self._parked and self._now - self._used > (self._to_ticks(IDLE_TIMEOUT) if self.linger else 0):
            self.close()
            self._ticking = False
            return False
        self._expire_calls()
        self._send_or_dial(stagger=True)
        return True

    def is_stalled(self, call: Call) -> bool:
        """Whether an outstanding call is held up by an outage, as opposed to a burst or a busy process."""
        failing = 0 if call.failed_at is None else self._now - call.failed_at
        return max(self._stalled_ticks, failing) >= self._to_ticks(STALL_TIMEOUT)

    def is_past_timeout(self, call: Call) -> bool:
        """Whether an outstanding call would have ended by now if it had a timeout."""
        return not call.has_timeout and self._now - call.start_tick > self._timeout_ticks

    def reconnect(self) -> None:
        """Forgets any outage and backoff, and closes all links, so that the next call dials at once."""
        self._end_outage()
        self._backoff_until = [0] * len(self._nodes)
        for link in self._links[:]:
            self._queue.timed.extendleft(reversed(self._keep_retryable(self._close_link(link))))
        self._send_or_dial()

    def close(self) -> None:
        """Fails all calls and closes all links."""
        self._end_outage()
        self._shard_outages.clear()
        for link in self._links[:]:
            self._queue.timed.extend(self._close_link(link))
        self._fail_waiting(Unavailable("the limiter was closed"))

    def _send_or_dial(self, stagger: bool = False) -> None:
        """Wakes the active link to send the queue, and dials a node if that link is missing or failing."""
        active = self._active
        if active is not None:
            if not active.batch and self._has_commands_for(active):
                self._transport.wake_link(active)
            if not active.failing:
                return
        if not self._queue and not (self._down and self.linger):
            return
        # Each tick starts one more concurrent dial, so that a hanging node does not keep the others from being tried.
        dialling = {link.index for link in self._links if not link.connected}
        if dialling and not stagger:
            return
        dialable = [i for i, until in enumerate(self._backoff_until) if until <= self._now and i not in dialling]
        if dialable:
            index = min(dialable, key=self._tried.__getitem__)
            self._tried[index] = max(self._tried) + 1
            self._links.append(Link(index, self._nodes[index]))
            self._transport.dial(self._links[-1])

    def _enforce_deadlines(self) -> None:
        """Ends stalled calls whose deadlines have passed. The scan is skipped if no call can be stalled."""
        calls = self._with_deadline
        while calls and calls[0].waiter.done():
            calls.popleft()
        if self._stalled_ticks < self._to_ticks(STALL_TIMEOUT) and self._now - self._failed_at > self._timeout_ticks:
            return
        in_flight = {call for link in self._links for call in link.batch}
        self._with_deadline = deque(call for call in calls if not call.waiter.done())
        for call in self._with_deadline:
            if self._ticked >= call.deadline and self.is_stalled(call):
                if call in in_flight:
                    mark_uncertain(call)
                self._fail_or_fall_back(call)

    def _expire_calls(self) -> None:
        """Ends the calls that have timed out. A call in flight stays in its batch, because a reply is still due."""
        cutoff = self._now - self._timeout_ticks
        if self._down and self._lacks_quorum:  # allow time for the final attempts; see _begin_outage
            cutoff -= min(self._to_ticks(STALL_TIMEOUT), self._max_silence)
        if self._oldest >= cutoff:
            return
        in_flight = [call for link in self._links for call in link.batch]
        returned = [call for link in self._links for call in link.to_retry]
        load = self._load
        for call in in_flight:
            if load.timeout_start(call) < cutoff:
                mark_uncertain(call)
        overloaded = load.is_overloaded(self._now)
        progressing = load.progress_at >= cutoff  # if so, no call without a timeout can have expired
        queued = self._queue.timed if progressing else self._queue
        self._oldest = load.progress_at if progressing else self._now
        for call in (*in_flight, *returned, *queued, *self._parked):
            start = load.timeout_start(call)
            if start < cutoff:
                self._time_out_call(call, overloaded)
            elif start < self._oldest:
                self._oldest = start
        # Unless the server is overloaded, expired calls stay queued so that `_stalled_ticks` keeps growing. The
        # resulting outage removes them.
        if overloaded:
            self._queue.timed = deque(call for call in self._queue.timed if not call.waiter.done())

    def _time_out_call(self, call: Call, overloaded: bool) -> None:
        if not overloaded or call.undecided or not call.has_timeout:
            self._fail_or_fall_back(call)
        elif not call.waiter.done():
            hint = f" ({call.uncertain_hint})" if call.uncertain else ""
            call.waiter.set_result(Overloaded(f"stint is overloaded: calls arrive faster than they are decided{hint}"))

    def _handle_undecided(self, link: Link, call: Call, error: Unavailable) -> None:
        call.undecided = True
        if error_kind(error) == "indeterminate":
            mark_uncertain(call)
        call.failure_reason = f"{link.node.name}: {error}"
        if affects_some_keys(error):  # the node is fine, and so are the other shards
            link.has_decided, link.failing = True, False
            self._end_outage()
            self._load.note_decision(self._now, call)
            self._note_lost_shard(call, identify_shard(error))
            self._parked += self._keep_retryable([call])
            return
        # Keep this link until another connects. During a long outage it delivers the failure modes' replies.
        link.failing = self._lacks_quorum = True
        self._load.note_no_quorum()
        self._record_node_failure(link, Unavailable(call.failure_reason))
        if self._down:
            self._parked += self._keep_retryable([call])
        else:
            link.to_retry += self._keep_retryable([call])

    def _note_lost_shard(self, call: Call, shard: str) -> None:
        """Backdates the call's first failure to when the shard was lost.

        Otherwise each call to that shard would wait for a full timeout, tying up all of the application's workers.
        """
        call.missed_shard = shard
        first = self._shard_outages.record_failure(shard, self._now)
        call.failed_at = first if call.failed_at is None else min(call.failed_at, first)

    def _record_node_failure(self, link: Link, error: StintError) -> None:
        # Keep a handshake rejection until a handshake succeeds, because the next rejection may show up only as a TCP
        # reset. Do not keep an InternalError, or calls would report it throughout the outage that follows.
        last = self._errors.get(link.index)
        if _is_fatal(error) or not _is_fatal(last) or isinstance(last, InternalError):
            self._errors[link.index] = error
        self._tried[link.index] = max(self._tried) + 1
        self._backoff_until[link.index] = self._now + self._to_ticks(OUTAGE_BACKOFF if self._down else BACKOFF)

    def _count_refused_nodes(self) -> int:
        return sum(isinstance(error, Refused) for error in self._errors.values())

    def _begin_outage(self) -> None:
        self._down = True
        self._load.note_outage()
        if self._lacks_quorum and self._active is not None:
            return  # a failure mode may deny any call, so each call is still sent once
        for link in self._links:
            for call in link.batch:
                mark_uncertain(call)
                self._fail_or_fall_back(call)
        self._fail_queue()

    def _end_outage(self) -> None:
        self._stalled_ticks, self._down, self._lacks_quorum = 0, False, False
        self._errors.clear()

    def _keep_retryable(self, calls: list[Call]) -> list[Call]:
        """Returns the calls that can be retried, and ends the others with an error or their fallback reply."""
        again = []
        for call in calls:
            if self._may_retry(call):
                again.append(call)
            else:
                self._fail_or_fall_back(call)
        return again

    def _may_retry(self, call: Call) -> bool:
        self._failed_at = self._now
        if call.failed_at is None:
            call.failed_at = self._now
        in_time = self._now - call.failed_at <= self._timeout_ticks and self._clock() < call.resend_until
        return call.may_resend and in_time and not self._down

    def _fail_queue(self) -> None:
        for call in self._queue.take_all():
            self._fail_or_fall_back(call)

    def _fail_waiting(self, error: StintError | None = None) -> None:
        for call in (*self._queue.take_all(), *self._parked):
            self._fail_or_fall_back(call, error)
        self._parked.clear()

    def _fail_or_fall_back(self, call: Call, error: StintError | None = None) -> None:
        if call.waiter.done():
            return
        errors = list(self._errors.values())
        error = error or next(filter(_is_fatal, errors), None)
        # Each call gets its own copy of the exception, because raising an exception mutates it.
        if error is not None:
            call.waiter.set_result(type(error)(*error.args))
        elif call.fallback is not None:
            call.waiter.set_result(call.fallback)
        else:
            reason = "; ".join(map(str, errors)) or call.failure_reason
            hint = f" ({call.uncertain_hint})" if call.uncertain else ""
            call.waiter.set_result(Unavailable(f"stint is unavailable: {reason}{hint}"))

    def _close_link(self, link: Link) -> list[Call]:
        """Closes a link and returns its undecided calls in order."""
        if link.closed:
            return []
        link.closed = True
        self._links.remove(link)
        if link is self._active:
            self._active = None
        self._transport.close_link(link)
        for call in link.batch:
            mark_uncertain(call)
        return [*link.to_retry, *link.batch]

    def _to_ticks(self, seconds: float) -> int:
        return max(1, round(seconds / self.interval))


def _is_fatal(error: StintError | None) -> bool:
    """Whether the error is a rejected handshake or an internal error. These must not count as an outage."""
    return error is not None and not isinstance(error, Unavailable)
