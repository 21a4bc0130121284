"""An application of the Python package of 0.7. It must run unchanged with every later package and server.

Its argument is the address of a server with the policies of runRatesProgram, whose clock stands still.
"""

import asyncio
import sys

import stint

URL = f"redis://{sys.argv[1]}"
TIMEOUT = 60.0  # seconds; for a busy machine


def expect(result, reason, remaining, retry_after):
    got = (result.reason, result.remaining, result.retry_after)
    assert got == (reason, remaining, retry_after), f"got {got!r}"


async def throttle_slowly():
    async with stint.AsyncLimiter(URL, timeout=TIMEOUT) as limiter:
        expect(await limiter.throttle("slow", 5, 1 / 40_000, 3), "ok", 2, 0)


with stint.Limiter(URL, timeout=TIMEOUT) as shared:
    expect(shared.throttle("fast", 2, 100 / 60), "ok", 1, 0)
    expect(shared.throttle("fast", 2, "100/m"), "ok", 0, 0)
    expect(shared.throttle("fast", 2, 100 / 60), "quota", 0, 0.6)

    shared.override("partners", "acme", f"2 {100 / 60}")
    expect(shared.limit("partners", "acme", 2), "ok", 0, 0)
asyncio.run(throttle_slowly())
