"""`wait` and `lease` end with a real turn or at their timeout, and poll at a bounded rate."""

import asyncio
import bisect
import math
import random
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from harness import Proxy, Server
from test_session import SOME_KEYS
from test_slots import TTL_MS, Key, finish, job
from test_timing import Scripted, decision, now, row

import stint
from stint._calls.driver import LoopDriver
from stint._connection.call import Call, mark_uncertain
from stint._connection.link import Link

virtual = pytest.mark.virtual

Turn = Callable[[stint.AsyncLimiter, float], Awaitable[tuple[str, float]]]


async def turn(limiter: stint.AsyncLimiter, timeout: float) -> tuple[str, float]:
    """Like `job`, for `wait`."""
    try:
        return (await limiter.wait("p", "k", timeout=timeout)).reason, now()
    except stint.Denied as denied:
        return denied.result.reason, now()
    except stint.Unavailable:
        return "unavailable", now()


both_calls = pytest.mark.parametrize("take", [turn, job], ids=["wait", "lease"])


class FailingKey(Key):
    """A key with free slots, whose checks and peeks fail until `until`."""

    def __init__(self, fault: str, until: float, limit: int = 10) -> None:
        super().__init__(limit)
        self.holders.clear()
        self.fault, self.until = fault, until

    def _check(self, call: Call) -> Any:
        return self._fail(call) or super()._check(call)

    def _limit(self, call: Call) -> object:
        return self._fail(call) or super()._limit(call)

    def _release(self, call: Call) -> Any:
        return self._fail(call) or super()._release(call)

    def _fail(self, call: Call) -> stint.StintError | None:
        self.forced = None
        is_check = call.command[0] == b"CHECK"
        if now() >= self.until:
            return None
        if self.fault.startswith("lost"):
            mark_uncertain(call)
            if is_check:
                self.holders.add(call.id)
        if self.fault.endswith(("open", "closed")) and call.command[0] != b"SETTLE":
            self.forced = (1, 0, b"open") if self.fault.endswith("open") else (0, 1000, b"closed")
            return None
        if self.fault == "full":
            return stint.OutOfMemory("OOM") if is_check else None
        return stint.Unavailable("down")


faults = pytest.mark.parametrize("fault", ["down", "lost", "open", "lost, then open", "closed", "full"])


@virtual
@both_calls
@faults
async def test_an_outage_is_waited_through(take: Turn, fault: str) -> None:
    key = FailingKey(fault, until=8)
    limiter = key.connect()
    outcomes = await asyncio.gather(*(take(limiter, timeout) for timeout in (2, 60, 5, math.inf)))
    ends = [("unavailable", 2), ("ok", 8.15), ("unavailable", 5), ("ok", 8.15)]
    assert outcomes == [(reason, pytest.approx(at, abs=0.15)) for reason, at in ends]
    await finish(limiter)
    assert len(key.holders) == (2 if take is turn else 0) and not limiter.unsettled


@virtual
@both_calls
async def test_a_long_outage_leaves_one_check_to_cancel(take: Turn, caplog: pytest.LogCaptureFixture) -> None:
    limiter = FailingKey("lost", until=300).connect()
    assert (await take(limiter, 400))[0] == "ok"
    assert (await limiter.names()).count(b"CHECK") == 2
    assert len(caplog.messages) <= 1 and not limiter.unsettled


@virtual
async def test_a_handover_under_fail_open_runs_no_job_without_a_slot() -> None:
    key = FailingKey("open", until=0, limit=2)
    limiter = key.connect()
    jobs = asyncio.gather(*(job(limiter, 600, seconds=3) for _ in range(20)))
    await asyncio.sleep(1)
    key.until = 2
    reasons, starts = zip(*await jobs, strict=True)
    assert set(reasons) == {"ok"}
    assert all(later - earlier >= 3 for earlier, later in zip(starts, starts[2:], strict=False))
    await finish(limiter)


@virtual
@both_calls
async def test_a_timeout_after_an_outage_is_the_denial(take: Turn) -> None:
    key = FailingKey("down", until=2, limit=0)
    limiter = key.connect()
    assert await take(limiter, 5) == ("quota", pytest.approx(2.1 if take is turn else 5, abs=0.15))
    await finish(limiter)


@virtual
@both_calls
@pytest.mark.parametrize(("fault", "want"), [("open", "open"), ("closed", "closed"), ("down", "unavailable")])
async def test_a_timeout_of_0_follows_the_failure_mode(take: Turn, fault: str, want: str) -> None:
    limiter = FailingKey(fault, until=8).connect()
    assert await take(limiter, 0) == (want, 0.01)
    waiter = asyncio.ensure_future(take(limiter, 60))
    await asyncio.sleep(1)
    assert await take(limiter, 0) == (want, pytest.approx(1.02, abs=0.005))
    assert (await waiter)[0] == "ok"
    await finish(limiter)


@virtual
@both_calls
async def test_local_is_a_real_turn(take: Turn) -> None:
    key = Key()
    key.forced = 1, 0, b"local"
    limiter = key.connect()
    assert await take(limiter, 60) == ("local", 0.01)
    await finish(limiter)


@virtual
@both_calls
@pytest.mark.parametrize("error", [stint.AuthError, stint.UnknownPolicy, stint.InvalidRequest])
async def test_another_error_ends_every_wait_in_an_outage(take: Turn, error: type[stint.StintError]) -> None:
    def reply(call: Call) -> stint.StintError:
        return stint.Unavailable("down") if now() < 2 else error("no")

    limiter = Scripted(check=reply, limit=reply)
    errors = await asyncio.gather(*(take(limiter, 60) for _ in range(3)), return_exceptions=True)
    assert {type(each) for each in errors} == {error} and now() < 2.3
    await finish(limiter)


@virtual
async def test_wait_needs_no_permission_to_peek() -> None:
    def check(call: Call) -> object:
        return stint.Unavailable("down") if now() < 2 else decision(row())

    limiter = Scripted(check=check, limit=stint.AuthError("NOPERM"))
    assert await turn(limiter, 60) == ("ok", pytest.approx(2.1, abs=0.15))


@virtual
@both_calls
@pytest.mark.parametrize("until", [0, 60], ids=["denied", "outage"])
async def test_close_ends_every_wait_at_once(take: Turn, until: float) -> None:
    limiter = FailingKey("down", until, limit=0).connect()
    waiters = asyncio.gather(*(take(limiter, math.inf) for _ in range(3)))
    await asyncio.sleep(1)
    await limiter.driver.close()
    assert await waiters == [("unavailable", pytest.approx(1, abs=0.011))] * 3


@virtual
@pytest.mark.parametrize("seed", range(5))
async def test_a_distant_waiter_gets_a_slot_from_a_busy_process(seed: int) -> None:
    random.seed(seed)
    key = Key()
    key.holders.clear()
    busy, distant = key.connect(), key.connect()
    busy.latency, distant.latency = 0.0001, 0.17

    async def work() -> None:
        while not waiter.done():
            await job(busy, seconds=random.uniform(0.04, 0.06))

    working = asyncio.gather(*(work() for _ in range(5)))
    waiter = asyncio.create_task(job(distant, 10))
    assert (await waiter)[0] == "ok"
    assert {command[4] for command in distant.sent if command[0] == b"CHECK"} == {b"MAXWAIT"}  # so it causes no ban
    await working
    await finish(busy, distant)


class CountingDriver(LoopDriver):
    """Has a node that gives every command the same reply, through a real session."""

    row: list[Any]
    sent_at: list[float]
    undecided: bytes | None = None

    async def _serve_link(self, link: Link) -> None:
        self.session.on_connected(link)
        while not link.closed:
            commands = self.session.take_batch(link)
            self.sent_at += [now()] * len(commands)
            await asyncio.sleep(0.005)
            for command in commands:
                reply = decision(self.row) if command[0] == b"CHECK" else self.row[1:]
                self.session.on_reply(link, reply if self.undecided is None else [self.undecided, reply])


@virtual
@pytest.mark.parametrize(
    ("call", "wait_ms", "undecided"),
    [("lease", TTL_MS, None), ("wait", 10, None), ("lease", TTL_MS, SOME_KEYS), ("lease", TTL_MS, "CLUSTERDOWN")],
    ids=["full keys", "lost turns", "lost shard", "no quorum"],
)
async def test_a_thousand_keys_are_polled_under_1000_times_a_second(
    call: str, wait_ms: int, undecided: str | None
) -> None:
    random.seed(1)
    limiter = Scripted()
    driver: Any = CountingDriver(limiter._settings, limiter.driver.backlog)
    driver.clock = asyncio.get_running_loop().time
    driver.row, driver.sent_at = [*row(0, wait_ms, reason=b"quota"), None], []
    limiter.driver = driver

    async def wait(key: str) -> None:
        await (limiter.wait("p", key) if call == "wait" else limiter.lease("p", key, math.inf).__aenter__())

    waiters = asyncio.gather(*(wait(str(i)) for i in range(1000)), return_exceptions=True)
    await asyncio.sleep(0.5)
    sent_at = driver.sent_at = []  # without the first checks
    if undecided is not None:
        driver.undecided, driver.row = undecided.encode(), [*row(reason=b"open"), None]
    await asyncio.sleep(8)
    await driver.close()
    await waiters
    assert len(sent_at) > 1000
    assert max(bisect.bisect_left(sent_at, start + 1) - i for i, start in enumerate(sent_at)) < 1000


@pytest.mark.parametrize("call", ["wait", "lease"])
async def test_full_memory_is_waited_through(limiter_class: Any, server: Server, proxy: Proxy, call: str) -> None:
    proxy.faults = ["oom", "oom"]
    async with limiter_class(proxy.url) as limiter:
        if call == "wait":
            assert await limiter.wait("api", "a", timeout=60)
        else:
            async with limiter.lease("one", "a", timeout=60):
                assert server.used("one:a") == 1
    assert not proxy.faults
    assert (server.used("api:a"), server.used("one:a")) == (int(call == "wait"), 0)


async def test_close_ends_a_thread_that_waits(server: Server, proxy: Proxy) -> None:
    server.send("LIMIT", "one", "a", "ID", "other")
    proxy.faults = ["close"]  # the fault tells when the waiter has joined its queue
    with stint.Limiter(proxy.url) as limiter:
        waiter = asyncio.create_task(asyncio.to_thread(limiter.wait, "one", "a"))
        assert await asyncio.to_thread(proxy.faulted.wait, 30)
        with pytest.raises(stint.Denied):  # so the waiter has its denial, and sleeps for a minute
            await asyncio.to_thread(limiter.wait, "one", "a", timeout=1)
    with pytest.raises(stint.Unavailable, match="closed"):
        await asyncio.wait_for(waiter, 30)
