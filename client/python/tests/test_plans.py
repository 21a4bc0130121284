"""Tiers, grants and overrides, where the table of cases cannot show them: faults and rejections."""

import asyncio
import math
from typing import Any

import pytest
from harness import Proxy, Server
from test_cancel import cancellations, lose, scripted
from test_timing import Scripted

import stint
from stint._connection.replies import decode_error


@pytest.fixture(autouse=True)
def plans(server: Server) -> None:
    server.send("POLICY", "SET", "quota", "calendar-window", 1000, "month", "TIER", "pro", 100000)


async def test_a_grant_whose_reply_is_lost_counts_once(proxy: Proxy, limiter_class: Any) -> None:
    proxy.word, proxy.faults = b"GRANT", ["close"]
    async with limiter_class(proxy.url, request_ids=False) as limiter:
        await limiter.grant("quota", "acme", 5000, id="order-7")
        assert proxy.faulted.is_set()
        assert (await limiter.peek("quota", "acme")).limit == 6000


async def test_a_grant_holds_up_no_check_and_ends_with_the_limiter(proxy: Proxy, limiter_class: Any) -> None:
    proxy.word = b"GRANT"
    proxy.faults = ["swallow"] * 100  # the replies to its retries too
    async with limiter_class(proxy.url) as limiter:
        await limiter.limit("quota", "acme")
        assert proxy.connections == 1
        grant = asyncio.ensure_future(limiter.grant("quota", "acme", 5000, id="order-7"))
        await asyncio.to_thread(proxy.faulted.wait)
        assert (await limiter.limit("quota", "acme")).limit == 6000
    with pytest.raises(stint.Unavailable, match="closed"):
        await grant


@pytest.mark.parametrize(("limit", "want"), [("+500", 1500), ("x10", 10000)])
async def test_a_raise_whose_reply_is_lost_is_not_resent(
    limit: str, want: int, server: Server, proxy: Proxy, limiter_class: Any
) -> None:
    server.send("POLICY", "SET", "plain", "calendar-window", 1000, "month")
    proxy.word, proxy.faults = b"OVERRIDE", ["close"]
    async with limiter_class(proxy.url) as limiter:
        with pytest.raises(stint.Unavailable, match="the increase may have been applied"):
            await limiter.override("plain", "acme", limit)
        assert (await limiter.peek("plain", "acme")).limit == want


async def test_a_reset_forgets_the_usage_under_all_tiers(limiter_class: Any, server: Server) -> None:
    async with limiter_class(server.url) as limiter:
        await limiter.limit([("quota@pro", "acme", 7), ("quota", "other", 5)])
        assert await limiter.reset("quota@free", "acme") is None
        assert await limiter.reset("quota", "unused") is None
    assert (server.used("quota:acme"), server.used("quota:other")) == (0, 5)


async def test_a_reset_of_a_billed_quota_is_rejected(limiter_class: Any, server: Server) -> None:
    server.send("POLICY", "SET", "billed", "calendar-window", 1000, "month", "HISTORY", 2)
    async with limiter_class(server.url) as limiter:
        await limiter.limit("billed", "acme", 7)
        with pytest.raises(stint.InvalidRequest, match="billed"):
            await limiter.reset("billed", "acme")
    assert server.used("billed:acme") == 7


async def test_a_reset_whose_reply_is_lost_is_not_resent(proxy: Proxy, limiter_class: Any) -> None:
    proxy.word, proxy.faults = b"RESETLIMIT", ["close", "close"]
    async with limiter_class(proxy.url) as limiter:
        with pytest.raises(stint.Unavailable, match="the key may have been reset"):
            await limiter.reset("quota", "acme")
    assert proxy.faults == ["close"]


@pytest.mark.parametrize("reason", ["banned", "blocked"])
async def test_a_reset_forgets_a_known_ban_but_no_block(
    reason: str, server: Server, proxy: Proxy, limiter_class: Any
) -> None:
    server.send("POLICY", "SET", "login", 1, "1/h", "BAN", 1, "1m", "10m")
    async with limiter_class(proxy.url) as limiter:
        if reason == "blocked":
            await limiter.block("login", "a")
        assert [(await limiter.limit("login", "a")).reason for _ in range(3)][-1] == reason
        await limiter.reset("login", "a")
        proxy.faults = ["oom"]
        if reason == "blocked":
            assert (await limiter.limit("login", "a")).reason == "blocked"
        else:
            with pytest.raises(stint.Unavailable):
                await limiter.limit("login", "a")


async def test_a_block_whose_reply_is_lost_is_resent(proxy: Proxy, limiter_class: Any) -> None:
    proxy.word, proxy.faults = b"OVERRIDE", ["close"]
    async with limiter_class(proxy.url) as limiter:
        await limiter.block("quota", "acme")
        assert proxy.faulted.is_set()
        assert await limiter.overrides("quota", "acme") == [stint.Override("BLOCK", None, "")]


@pytest.mark.parametrize("duration", [0, -1, math.nan, math.inf, "1h"])
def test_a_wrong_duration_does_not_block_for_good(duration: Any, server: Server) -> None:
    with stint.Limiter(server.url) as limiter:
        with pytest.raises(stint.InvalidRequest, match="the duration is"):
            limiter.block("quota", "acme", duration)
        assert limiter.overrides("quota", "acme") == []


def test_a_lifetime_quota_has_no_end(server: Server) -> None:
    server.send("POLICY", "SET", "credit", "calendar-window", 5, "lifetime")
    with stint.Limiter(server.url) as limiter:
        assert limiter.limit("credit", "acme", 5).reset == math.inf
        assert limiter.usage("credit", "acme")[0].end is None
        with pytest.raises(stint.Denied, match="waiting does not help"):
            limiter.wait("credit", "acme")


async def test_a_waiter_does_not_hold_up_another_tier(server: Server) -> None:
    async with stint.AsyncLimiter(server.url) as limiter:
        await limiter.limit("quota", "acme", 1000)
        waiter = asyncio.create_task(limiter.wait("quota", "acme"))
        for _ in range(2):  # the waiter has its denial after these
            await limiter.peek("quota", "acme")
        assert await limiter.wait("quota@pro", "acme", timeout=1)
        waiter.cancel()


@pytest.mark.virtual
async def test_a_cancellation_names_the_tier_only_in_its_check() -> None:
    limiter = scripted(lose)
    with pytest.raises(stint.Unavailable):
        await limiter.limit("quota@pro", "x")
    await asyncio.sleep(1)
    assert cancellations(limiter) == ["LIMIT quota@pro x 0 FORCE ID id TTL 600s"]


@pytest.mark.virtual
async def test_a_peek_that_a_failure_mode_denies_has_status_503() -> None:
    result = await Scripted(limit=[0, 10, 0, 1000, 0, b"closed"]).peek("quota", "x")
    assert (result.allowed, result.status, result.retry_after) == (False, 503, 1)


@pytest.mark.virtual
@pytest.mark.parametrize(
    "reply",
    [
        "ERR unknown command 'GRANT', with args beginning with: 'q' 'secret'",
        "ERR some nodes of the cluster cannot read this kind of value: upgrade them first",
    ],
)
async def test_a_server_that_is_too_old_asks_for_an_upgrade(reply: str) -> None:
    with pytest.raises(stint.InvalidRequest, match="upgrade") as raised:
        await Scripted(grant=decode_error(reply)).grant("q", "secret", 1, id="a")
    assert "secret" not in str(raised.value)


async def test_a_wrong_keep_grants_nothing(server: Server, limiter_class: Any) -> None:
    async with limiter_class(server.url) as limiter:
        with pytest.raises(stint.InvalidRequest, match="keep is 'false'"):
            await limiter.grant("quota", "acme", 5, id="a", keep="false")
        assert (await limiter.peek("quota", "acme")).limit == 1000


@pytest.mark.virtual
async def test_a_period_ignores_later_fields_and_compares_the_first_seven() -> None:
    row = [b"lifetime", 0, -1, 2, 5, 3, 0]
    plain, granted = await Scripted(usage=[[*row, 0, 0, 0, 0], [*row, 5, 2, None, 3, b"later"]]).usage("q", "k")
    assert (granted.granted, granted.overage, granted.settled, granted.kept) == (5, 2, None, 3)
    assert plain == granted


@pytest.mark.parametrize(
    ("text", "limit", "end"),
    [
        ("day 15", 1000, "2030-01-15T00:00"),
        ("DAY  15 TZ Europe/Berlin", 1000, "2030-01-14T23:00"),
        ("5000 month day 15", 5000, "2030-01-15T00:00"),
        ("5000 month day 15 tz Europe/Berlin", 5000, "2030-01-14T23:00"),
    ],
)
def test_a_billing_day_keeps_usage_and_blocks(text: str, limit: int, end: str, server: Server) -> None:
    with stint.Limiter(server.url) as limiter:
        limiter.limit("quota", "acme", 7)
        limiter.block("quota", "acme")
        limiter.override("quota", "acme", text)
        assert not limiter.limit("quota", "acme")
        limiter.unblock("quota", "acme")
        period = limiter.usage("quota", "acme")[0]
        assert (period.used, period.limit, f"{period.end:%Y-%m-%dT%H:%M}") == (7, limit, end)


def test_a_billing_day_is_listed_and_keeps_a_limit(server: Server) -> None:
    with stint.Limiter(server.url) as limiter:
        limiter.override("quota", "acme", "day 15")
        assert limiter.overrides("quota", "acme") == [stint.Override("DAY 15", None, "")]
        limiter.override("quota", "acme", "5000 month")
        limiter.override("quota", "acme", "day 20")
        assert limiter.peek("quota", "acme").limit == 5000


@pytest.mark.parametrize(
    ("text", "duration", "message"),
    [
        ("day 32", None, "invalid billing day '32'"),
        ("day 15 tz Mars", None, "'Mars'"),
        ("day 15", 60, "not a billing day"),
        ("x10 day 15", None, "invalid option 'day'"),
        ("day 15 for 1h", None, "the limit is"),
        ("block day 15", None, "the limit is"),
        (" ", None, "the limit is"),
    ],
)
def test_a_wrong_billing_day_changes_nothing(text: str, duration: int | None, message: str, server: Server) -> None:
    with stint.Limiter(server.url) as limiter:
        with pytest.raises(stint.InvalidRequest, match=message):
            limiter.override("quota", "acme", text, duration)
        assert limiter.overrides("quota", "acme") == []
