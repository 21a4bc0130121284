"""The check of policies at an application's start."""

import asyncio
import contextlib
import logging
import threading
from typing import Any

import pytest
from harness import Server
from test_timing import Scripted, decision, row

import stint
from stint._calls.modes import FailureModeCache
from stint._calls.require import require_policies
from stint._errors import Overloaded

WARNING = "stint: starting without stint, so these policies are not verified"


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


async def test_the_errors_of_require(server: Server, limiter_class: Any, caplog: pytest.LogCaptureFixture) -> None:
    with pytest.raises(stint.InvalidRequest, match="at least one policy"):
        await limiter_class(server.url).require()
    with pytest.raises(stint.AuthError, match="'api'"):
        await limiter_class(server.url.replace("//", "//app:wrong@")).require("api")
    assert not caplog.records


async def test_in_an_outage_require_warns_once_and_returns(
    refusing: str, limiter_class: Any, caplog: pytest.LogCaptureFixture
) -> None:
    await limiter_class(refusing, timeout=0.05).require("api", "login@pro")
    (record,) = caplog.records
    assert (record.name, record.levelno) == ("stint", logging.WARNING)
    assert record.message.startswith(f"{WARNING} (api, login@pro): ")


@pytest.mark.virtual
@pytest.mark.parametrize(
    "outage",
    [
        [*decision(row(0, reason=b"closed")), [b"closed"]],
        stint.Unavailable("a shard is lost"),
        stint.OutOfMemory("OOM"),
        Overloaded("overloaded"),
    ],
)
async def test_an_outage_of_one_policy_hides_no_other_mode(outage: Any, caplog: pytest.LogCaptureFixture) -> None:
    replies = {b"api": outage, b"login": [*decision(row()), [b"closed"]]}
    limiter = Scripted(check=lambda call: replies[call.command[1]])
    await require_policies(limiter.driver, limiter._learner, ["api", "login"])
    (message,) = caplog.messages
    assert message.startswith(f"{WARNING} (api): ")
    assert b"api" in limiter._learner.watched.snapshot()  # to be learned when the server is back
    assert fails_closed(limiter._learner.modes, b"login")


@pytest.mark.virtual
@pytest.mark.parametrize("mistake", [stint.AuthError("NOPERM"), stint.UnknownPolicy("no"), stint.InvalidRequest("old")])
async def test_a_mistake_outranks_an_outage(mistake: Exception, caplog: pytest.LogCaptureFixture) -> None:
    replies = {b"login": [*decision(row(0, reason=b"closed")), [b"closed"]], b"api": mistake}
    limiter = Scripted(check=lambda call: replies[call.command[1]])
    with pytest.raises(type(mistake), match=f"'api'.*{mistake}"):
        await require_policies(limiter.driver, limiter._learner, ["login", "api"])
    assert not caplog.records
    assert fails_closed(limiter._learner.modes, b"login")
    assert await limiter.names() == [b"CHECK", b"CHECK"]
