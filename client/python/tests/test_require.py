"""The check of policies at an application's start."""

import asyncio
import contextlib
import threading
from typing import Any

import pytest
from harness import Server
from test_timing import Scripted, decision, row

import stint
from stint._calls.modes import FailureModeCache
from stint._calls.require import require_policies


def fails_closed(modes: FailureModeCache, policy: bytes) -> bool:
    return modes.fails_closed([(policy, b"alice", 1)])


@pytest.mark.parametrize("request_ids", [True, False])
async def test_require_takes_any_policy_and_charges_nothing(
    server: Server, limiter_class: Any, request_ids: bool
) -> None:
    server.send("POLICY", "SET", "quota", "fixed-window", 5, "1d", "TIER", "free")
    server.send("POLICY", "SET", "queue", "leaky-bucket", 5, "1/s")
    async with limiter_class(server.url, request_ids=request_ids) as limiter:
        await limiter.block("api", "stint-require")
        await limiter.require("api", "one", "quota@free", "queue")
    assert server.used("one:stint-require") == server.used("quota:stint-require") == 0


def test_require_learns_in_spite_of_a_mistake_and_leaves_no_thread_for_a_fork(server: Server) -> None:
    server.send("POLICY", "SET", "login", 5, "5/m", "FAIL", "closed")
    before = set(threading.enumerate())
    limiter = stint.Limiter(server.url)
    with pytest.raises(stint.UnknownPolicy, match="policy 'apj' is required"):
        limiter.require("apj", "login", "api")
    assert set(threading.enumerate()) <= before
    assert fails_closed(limiter._learner.modes, b"login")
    assert not fails_closed(limiter._learner.modes, b"api")


def test_require_leaves_nothing_in_its_event_loop(server: Server) -> None:
    server.send("POLICY", "SET", "login", 5, "5/m", "FAIL", "closed")
    limiter = stint.AsyncLimiter(server.url)
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        loop.run_until_complete(limiter.require("login"))
        assert not asyncio.all_tasks(loop)
    assert fails_closed(limiter._learner.modes, b"login")


async def test_the_errors_of_require(server: Server, refusing: str, limiter_class: Any) -> None:
    with pytest.raises(stint.InvalidRequest, match="at least one policy"):
        await limiter_class(server.url).require()
    with pytest.raises(stint.AuthError, match="'api'"):
        await limiter_class(server.url.replace("//", "//app:wrong@")).require("api")
    with pytest.raises(stint.Unavailable, match="'api'"):
        await limiter_class(refusing, timeout=0.05).require("api")


@pytest.mark.virtual
@pytest.mark.parametrize(
    ("second", "error", "message"),
    [
        ([*decision(row()), [b"open"]], stint.Unavailable, "'login'.*failure mode"),
        (stint.AuthError("NOPERM"), stint.AuthError, "'api'.*NOPERM"),
        (stint.UnknownPolicy("unknown"), stint.UnknownPolicy, "'api'"),
    ],
)
async def test_a_failure_mode_is_an_outage_which_a_mistake_outranks(second: Any, error: Any, message: str) -> None:
    replies = {b"login": [*decision(row(0, reason=b"closed")), [b"closed"]], b"api": second}
    limiter = Scripted(check=lambda call: replies[call.command[1]])
    with pytest.raises(error, match=message):
        await require_policies(limiter.driver, limiter._learner, ["login", "api"])
    assert fails_closed(limiter._learner.modes, b"login")
    assert await limiter.names() == [b"CHECK", b"CHECK"]
