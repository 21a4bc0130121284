"""Known blocks hold while no node decides, and an unknown policy leaves the other limits in force."""

import asyncio
import json
from typing import Any

import pytest
from harness import Proxy, Server
from test_contract import respond
from test_middleware import messages, scope_of
from test_timing import Scripted, decision, row

import stint
from stint import asgi
from stint._calls.blocks import MAX_ENTRIES, BlockCache
from stint._connection.call import Call

virtual = pytest.mark.virtual
BLOCKED = decision(row(0, -1, reason=b"blocked"))
DOWN = stint.Unavailable("down")


async def test_the_denial_is_worded_like_the_servers(limiter_class: Any, server: Server, proxy: Proxy) -> None:
    server.send("OVERRIDE", "SET", "api", "a", "BLOCK", "FOR", "10m")
    async with limiter_class(proxy.url) as limiter:
        real = await limiter.limit("api", "a")
        proxy.faults = ["oom"] * 3
        known = await limiter.limit("api", "a")
        with pytest.raises(stint.Denied):
            await limiter.reserve("api", "a").__aenter__()
        await limiter.unblock("api", "a")
        with pytest.raises(stint.Unavailable):
            await limiter.limit("api", "a")
    assert (known.status, known.reason, known.limit) == (429, "blocked", real.limit)
    assert json.loads(real.body).items() >= json.loads(known.body).items()
    assert known.retry_after == pytest.approx(600, abs=30) and int(known.headers["retry-after"]) >= known.retry_after


@virtual
@pytest.mark.parametrize("outage", [DOWN, decision(row(reason=b"open")), [503, [], b"", 1, [row(0, reason=b"closed")]]])
async def test_every_direct_call_is_denied_until_the_block_ends(outage: Any) -> None:
    reply: Any = decision([*row(0, 60_000, reason=b"blocked"), None])
    limiter = Scripted(check=lambda call: reply, limit=lambda call: reply if reply is DOWN else reply[4][0][1:])
    limiter.driver.blocks = BlockCache(limiter.driver.clock)
    await limiter.limit("p@free", "k")
    reply = outage
    await asyncio.sleep(20)
    for result in await limiter.limit("p@pro", "k"), await limiter.peek("p", "k"):
        assert (result.status, result.reason, result.retry_after) == (429, "blocked", pytest.approx(40, abs=0.1))
    for call in (
        limiter.wait("p", "k", timeout=5),
        limiter.open("p", "k", id="job"),
        limiter.lease("p", "k").__aenter__(),
        limiter.lease("p", "k", 5).__aenter__(),
    ):
        with pytest.raises(stint.Denied, match="blocked"):
            await call
    await asyncio.sleep(40)
    reply = DOWN
    with pytest.raises(stint.Unavailable):
        await limiter.limit("p", "k")


@virtual
async def test_the_limits_of_a_working_shard_are_cancelled() -> None:
    replies = iter([BLOCKED, decision(row(reason=b"open"), row())])
    limiter = Scripted(check=lambda call: next(replies), settle=1)
    await limiter.limit("p", "k")
    result = await limiter.limit([("p", "k"), ("q", "other", 5)])
    assert [limit.reason for limit in result.limits] == ["blocked", "ok"] and not result
    await limiter.names()
    assert (limiter.sent[-1][:2], limiter.sent[-1][3]) == ((b"SETTLE", b"q:other"), 0)


def test_a_blocked_network_evicts_no_key() -> None:
    blocks, key = BlockCache(lambda: 0.0), [(b"p", b"k" * 4000, 1)]
    blocks.review_result(key, stint.Result(BLOCKED))
    for i in range(MAX_ENTRIES + 10):
        blocks.review_result([(b"p", b"2001:db8:%x::/64" % i, 1)], stint.Result(BLOCKED))
    assert blocks.find_denial(key) is not None
    assert len(blocks._addresses) == MAX_ENTRIES and max(map(len, blocks._keys)) <= 128


async def status_of(app: Any, key: str, address: str) -> int:
    start, *_ = await messages(app, scope_of(key=key) | {"client": (address, 1)})
    return int(start["status"])


def limit_by_key(limiter: stint.AsyncLimiter) -> Any:
    return asgi.RateLimitMiddleware(
        respond, limiter, "p", key=lambda request: request.headers["x-api-key"], fail="open"
    )


@virtual
@pytest.mark.parametrize(
    ("probe", "want"),
    [(BLOCKED, [429, 429, 200]), (decision(row()), [429, 200, 429]), (DOWN, [429, 200, 200])],
    ids=["key", "address", "unknown"],
)
async def test_one_probe_tells_whose_block_it_is(probe: Any, want: list[int]) -> None:
    reply: Any = BLOCKED
    limiter = Scripted(check=lambda call: reply if call.command[3] else probe)
    app = limit_by_key(limiter)
    assert await status_of(app, "a", "192.0.2.1") == 429
    if probe is not DOWN:
        assert await status_of(app, "a", "192.0.2.1") == 429
    assert [command[3] for command in limiter.sent].count(0) == 1
    reply = DOWN
    callers = ("a", "192.0.2.1"), ("a", "192.0.2.2"), ("b", "192.0.2.1")
    assert [await status_of(app, *caller) for caller in callers] == want
    reply = decision(row())
    assert await status_of(app, "a", "192.0.2.1") == 200
    reply = DOWN
    assert [await status_of(app, *caller) for caller in callers] == [200] * 3


@virtual
async def test_the_denial_for_a_known_block_is_not_probed() -> None:
    reply, probe = BLOCKED, DOWN
    limiter = Scripted(check=lambda call: reply if call.command[3] else probe)
    app = limit_by_key(limiter)
    assert await status_of(app, "a", "192.0.2.1") == 429
    reply, probe = DOWN, decision(row())  # as if the key's block was lifted, and its shard came back for a moment
    assert await status_of(app, "a", "192.0.2.1") == 429
    assert await status_of(app, "b", "192.0.2.1") == 200
    assert [command[3] for command in limiter.sent].count(0) == 1


async def test_a_lost_check_is_cancelled_if_a_known_block_denies_it(server: Server, proxy: Proxy) -> None:
    server.send("POLICY", "SET", "p", 20, "100/m")
    server.send("OVERRIDE", "SET", "p", "a", "BLOCK")
    async with stint.AsyncLimiter(proxy.url) as limiter:
        app = limit_by_key(limiter)
        assert await status_of(app, "a", "192.0.2.1") == 429
        server.send("OVERRIDE", "DEL", "p", "a", "BLOCK")
        proxy.faults = ["close", "oom"]
        assert await status_of(app, "a", "192.0.2.1") == 429
    assert server.send("LIMIT", "p", "a", 0, "PEEK")[2] == 20


@virtual
@pytest.mark.parametrize(("unknown_checks", "want"), [(1, 200), (2, 503)])
async def test_an_unknown_policy_that_no_probe_confirms_lifts_no_limit(unknown_checks: int, want: int) -> None:
    replies = iter([*[stint.UnknownPolicy()] * unknown_checks, decision(row(), row())])

    def check(call: Call) -> object:
        return next(replies) if call.command[3] else decision(row())

    limiter = Scripted(check=check)
    app = asgi.RateLimitMiddleware(respond, limiter, limits=lambda request: [("p", "k"), ("q", "k")], fail="open")
    assert await status_of(app, "a", "192.0.2.1") == want


async def test_an_unknown_policy_reaches_on_error_beside_a_denial(server: Server) -> None:
    server.send("LIMIT", "api", "k", 20)
    errors: list[Exception] = []
    async with stint.AsyncLimiter(server.url) as limiter:
        limits = [("absent", "k"), ("api", "k"), ("missing", "k")]
        app = asgi.RateLimitMiddleware(
            respond, limiter, limits=lambda _: limits, on_error=lambda e, _: errors.append(e)
        )
        assert await status_of(app, "a", "192.0.2.1") == 429
    assert [type(error) for error in errors] == [stint.UnknownPolicy]


@virtual
async def test_the_503_has_the_bytes_of_the_other_packages() -> None:
    app = asgi.RateLimitMiddleware(respond, Scripted(check=DOWN), "p", fail="closed")
    _, body = await messages(app, scope_of())
    assert body["body"].decode() == json.dumps(json.loads(body["body"]), separators=(",", ":")) + "\n"
