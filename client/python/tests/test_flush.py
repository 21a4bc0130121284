"""flush(), which waits for the backlog and gives nothing up."""

import asyncio
from typing import Any

import pytest
from harness import Server
from test_backlog import ALLOWED, DOWN, after, bill, queued, reports
from test_cancel import lose
from test_refund_queue import REFUNDED, queue_refund
from test_timing import LEASED, Scripted, now

import stint
from stint._connection.call import Call

virtual = pytest.mark.virtual


@virtual
async def test_it_returns_at_once_if_nothing_is_queued() -> None:
    await Scripted().flush()
    await stint.AsyncLimiter("unused").flush()
    stint.Limiter("unused").flush()
    assert now() == 0


@virtual
async def test_it_does_not_wait_for_the_backoff() -> None:
    reply: Any = DOWN
    limiter = Scripted(refund=lambda _: reply)
    queue_refund(limiter)
    await asyncio.sleep(30)
    reply = REFUNDED
    await limiter.flush()
    assert (now(), queued(limiter)) == (30.005, 0)


@virtual
async def test_after_its_timeout_it_raises_and_the_costs_stay_queued() -> None:
    limiter = Scripted({"flush_timeout": 2}, check=ALLOWED, settle=after(5, 1))
    await bill(limiter)
    with pytest.raises(stint.Unavailable, match="still queued after the flush_timeout of 2 s: CLUSTERDOWN"):
        await limiter.flush()
    assert (now(), queued(limiter)) == (pytest.approx(2.02, abs=0.006), 1)
    await asyncio.sleep(2)
    await limiter.flush()
    assert 5 <= now() <= 5.21
    assert (queued(limiter), reports(limiter)) == (0, [])


@virtual
async def test_it_does_not_wait_for_later_refunds() -> None:
    limiter = Scripted(check=ALLOWED, settle=after(1, 1), refund=DOWN)
    await bill(limiter)
    flush = asyncio.create_task(limiter.flush())
    while not flush.done():
        await asyncio.sleep(0.1)
        queue_refund(limiter)
    await flush
    assert 1 <= now() <= 1.4


@virtual
async def test_it_waits_for_a_cancellation() -> None:
    limiter = Scripted(check=lose, limit=after(3, REFUNDED))
    with pytest.raises(stint.Unavailable):
        await limiter.limit("p", "k")
    await limiter.flush()
    assert 3 <= now() <= 3.21


@virtual
async def test_it_waits_for_a_callers_attempt_and_does_not_repeat_it() -> None:
    sent = asyncio.Event()

    def settle(call: Call) -> int:
        sent.set()
        return 1

    async def work() -> None:
        async with limiter.lease("p", "k"):
            limiter.latency = 0.5

    limiter = Scripted(check=LEASED, settle=settle)
    task = asyncio.create_task(work())
    await sent.wait()
    await limiter.flush()
    assert 0.51 <= now() <= 0.52
    await task
    assert [command[0] for command in limiter.sent] == [b"CHECK", b"SETTLE"]


async def test_it_waits_for_a_dropped_stream_and_leaves_an_open_one_open(limiter_class: Any, server: Server) -> None:
    server.send("POLICY", "SET", "tokens", "calendar-window", 1000, "month")
    async with limiter_class(server.url) as limiter:
        kept = (await limiter.open("tokens", "kept", 500)).meter([1, 2], int)
        dropped = (await limiter.open("tokens", "dropped", 500)).meter([1, 2], int)
        assert (next(kept), next(dropped)) == (1, 1)
        del dropped
        await limiter.flush()
        assert (server.used("tokens:kept"), server.used("tokens:dropped")) == (500, 1)
        assert list(kept) == [2]
        await limiter.flush()
        assert server.used("tokens:kept") == 3
