"""An application of the Python package of 0.6. It must run unchanged with every later package and server.

Its argument is the address of a server with the policies of runPrepaidProgram, whose clock stands at 2020-06-15 12:00 UTC.
"""

import asyncio
import sys

import stint

URL = f"redis://{sys.argv[1]}"
TIMEOUT = 60.0  # seconds; for a busy machine


def equal(got, want):
    assert got == want, f"got {got!r}, want {want!r}"


def expect_error(kind, call):
    try:
        call()
    except kind:
        return
    raise AssertionError(f"no {kind.__name__} was raised")


def describe_usage(periods):
    return [(p.granted, p.overage, p.settled, p.kept) for p in periods]


def check_require(limiter):
    limiter.require("seats", "wallet")
    expect_error(stint.UnknownPolicy, lambda: limiter.require("seats", "misspelt"))


def check_kept_grants(limiter):
    equal(limiter.grant("seats", "acme", 500, id="order-1"), True)
    equal([limiter.grant("seats", "acme", 200, id="order-2", keep=True) for _ in range(2)], [True, False])
    expect_error(stint.InvalidRequest, lambda: limiter.grant("seats", "acme", 500, id="order-1", keep=True))
    equal(limiter.limit("seats", "acme", 1550).remaining, 150)
    equal(describe_usage(limiter.usage("seats", "acme")), [(700, 550, None, 150)])


def check_billing_days(limiter):
    limiter.override("seats", "anniversary", "day 20")
    equal(limiter.usage("seats", "anniversary")[0].period, "2020-05-20")
    limiter.override("seats", "anniversary", "3000 month day 10 tz Europe/Berlin")


async def check_prepaid_balance():
    async with stint.AsyncLimiter(URL, timeout=TIMEOUT) as limiter:
        await limiter.require("wallet")
        denied = await limiter.limit("wallet", "acme")
        equal((denied.status, denied.retry_after), (429, None))
        equal(await limiter.grant("wallet", "acme", 100, id="order-3", keep=True), True)
        equal((await limiter.limit("wallet", "acme", 5)).remaining, 95)
        async with limiter.reserve("wallet", "acme", 80) as reservation:
            reservation.settle(wallet=30)
        equal(describe_usage(await limiter.usage("wallet", "acme")), [(100, 35, 30, 65)])


with stint.Limiter(URL, timeout=TIMEOUT) as shared:
    check_require(shared)
    check_kept_grants(shared)
    check_billing_days(shared)
asyncio.run(check_prepaid_balance())
