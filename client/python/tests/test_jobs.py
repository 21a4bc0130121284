"""Batch jobs: direct calls without a timeout wait for as long as the server is deciding."""

import asyncio
import pickle
from typing import Any
from unittest.mock import Mock

import pytest
from hiredis import ReplyError
from test_middleware import messages, scope_of
from test_overload import SlowWorld, find_outcomes
from test_session import SOME_KEYS
from test_timing import LEASED, Scripted, decision, row

import stint
from stint import asgi
from stint._calls.driver import LoopDriver
from stint._connection.call import Call
from stint._connection.link import Link
from stint._connection.runtime import run_sync

JOB = 1500  # calls, which take DistantDriver over 7 s


class DistantDriver(LoopDriver):
    """Has a node that decides 200 commands a second."""

    async def _serve_link(self, link: Link) -> None:
        self.session.on_connected(link)
        while not link.closed:
            commands = self.session.take_batch(link)
            await asyncio.sleep(max(len(commands) / 200, 0.01))
            for command in commands:
                self.session.on_reply(link, decision(row()) if command[0] == b"CHECK" else 1)


def make_limiter(**options: Any) -> Scripted:
    limiter = Scripted(options)
    driver: Any = DistantDriver(limiter._settings, limiter.driver.backlog)
    driver.clock = asyncio.get_running_loop().time
    limiter.driver = driver
    return limiter


async def respond(scope: Any, receive: Any, send: Any) -> None:
    await send({"type": "http.response.start", "status": 200})


@pytest.mark.virtual
@pytest.mark.parametrize("method", ["limit", "wait", "settle", "block"])
async def test_a_job_is_decided_in_full_and_the_middleware_passes_it(method: str) -> None:
    limiter = make_limiter()
    more = ("id", 1) if method == "settle" else ()
    job = asyncio.gather(*(getattr(limiter, method)("p", f"k{i}", *more) for i in range(JOB)))
    await asyncio.sleep(1)
    request = messages(asgi.RateLimitMiddleware(respond, limiter, "p", fail="closed"), scope_of())
    assert (await asyncio.wait_for(request, 2))[0]["status"] == 200
    await job
    await limiter.driver.close()


@pytest.mark.virtual
async def test_a_timeout_that_equals_the_default_is_set_all_the_same() -> None:
    limiter = make_limiter(timeout=5.0)
    outcomes = await asyncio.gather(*(limiter.limit("p", "k") for _ in range(JOB)), return_exceptions=True)
    assert "overloaded" in str(outcomes[-1])
    await limiter.driver.close()


def test_a_pickled_limiter_still_has_no_timeout() -> None:
    assert not pickle.loads(pickle.dumps(stint.Limiter("unused")))._settings.has_timeout


@pytest.mark.virtual
async def test_a_waiter_with_a_timeout_does_not_wait_for_the_job() -> None:
    limiter = make_limiter()
    job = asyncio.gather(*(limiter.wait("p", f"k{i}") for i in range(JOB)))
    await asyncio.sleep(0)
    assert await limiter.wait("p", "other", timeout=1)
    with pytest.raises(stint.Unavailable):
        await limiter.wait("p", f"k{JOB - 1}", timeout=1)
    assert not job.done()
    await job
    await limiter.driver.close()


@pytest.mark.virtual
async def test_a_settlement_has_a_timeout_if_its_check_had_one() -> None:
    timeouts: list[bool] = []

    def confirm(call: Call) -> int:
        timeouts.append(call.has_timeout)
        return 1

    limiter = Scripted(check=LEASED, settle=confirm)
    async with limiter.lease("p", "k"):
        pass
    await messages(asgi.RateLimitMiddleware(respond, limiter, "p"), scope_of())
    await limiter.driver.close()
    assert timeouts == [False, True]


def test_an_interrupted_thread_withdraws_its_check() -> None:
    world = SlowWorld(1000, has_timeout=False)
    driver = stint.Limiter("unused")._driver()
    driver.session = world.session
    call: Any = Call((b"CHECK",), 0, 5.0)
    driver.send(call)
    call.waiter.ready = Mock(acquire=Mock(side_effect=KeyboardInterrupt))
    with pytest.raises(KeyboardInterrupt):
        run_sync(driver.await_reply(call))
    world.run(1)
    assert call.sent_at is None


@pytest.mark.parametrize("fault", ["frozen", "mute", "refusing", "closing", "CLUSTERDOWN …"])
def test_an_outage_fails_a_whole_job_in_time(fault: str) -> None:
    world = SlowWorld(200, has_timeout=False)
    job = [world.submit() for _ in range(3000)]
    world.run(7)
    waiting = [call for call in job if not call.waiter.done()]
    world.nodes[0] = fault
    world.run(5.4)
    assert find_outcomes(waiting) == {"outage"}


@pytest.mark.parametrize("reply", [ReplyError("CLUSTERDOWN no leader"), decision(row(reason=b"open"))])
def test_the_replies_of_a_node_without_a_quorum_keep_no_job_waiting(reply: Any) -> None:
    world = SlowWorld(400, has_timeout=False)
    world.special[b"CHECK"] = reply
    blocks = isinstance(reply, ReplyError)
    job = [world.submit(b"blocked" if blocks and i % 5 == 0 else b"CHECK") for i in range(3000)]
    world.run(6)
    assert find_outcomes(job) == {"decided", "outage"}


@pytest.mark.parametrize("fault", ["frozen", "CLUSTERDOWN …"])
def test_a_job_keeps_its_order_through_a_late_failover(fault: str) -> None:
    world = SlowWorld(200, has_timeout=False)
    job = [world.submit() for _ in range(3000)]
    world.run(8)
    world.nodes[0] = fault
    world.run(3)
    world.nodes[0] = "up"
    world.run(20)
    assert find_outcomes(job) == {"decided"}
    assert job == sorted(job, key=lambda call: call.sent_at or 0)


def test_a_lost_shard_fails_only_its_part_of_a_job() -> None:
    world = SlowWorld(400, has_timeout=False)
    world.special[1] = ReplyError(SOME_KEYS)
    job = [world.submit(i % 2) for i in range(3000)]
    world.run(15)
    assert (find_outcomes(job[::2]), find_outcomes(job[1::2])) == ({"decided"}, {"outage"})


def test_a_flood_of_the_middleware_does_not_starve_a_job() -> None:
    world = SlowWorld(200, has_timeout=False)
    job = [world.submit() for _ in range(300)]
    flood = []
    for _ in range(8):
        flood += [world.submit(has_timeout=True) for _ in range(400)]
        world.run(1)
    assert find_outcomes(job) == {"decided"}
    world.run(5)
    assert find_outcomes(flood) == {"decided", "overload"}
