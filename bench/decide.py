"""The Python program of bench/clients."""

import asyncio
import itertools
import sys
import time

import limits.aio.strategies
import limits.storage
import stint

IN_FLIGHT = 100
keys = itertools.cycle([f"user-{i}" for i in range(10_000)])


async def main(variant, port):
    url = f"redis://127.0.0.1:{port}"
    if variant in ("ids", "no-ids"):
        decide, policy = stint.AsyncLimiter(url, request_ids=variant == "ids").limit, "api"
    else:
        storage = limits.storage.storage_from_string(f"async+{url}", implementation=variant)
        decide, policy = limits.aio.strategies.FixedWindowRateLimiter(storage).hit, limits.parse("1000000/hour")

    async def work(end):
        decisions = 0
        while time.monotonic() < end:
            if not await decide(policy, next(keys)):
                raise RuntimeError("a request was denied")
            decisions += 1
        return decisions

    while line := await asyncio.to_thread(sys.stdin.readline):
        start = time.monotonic()
        decisions = await asyncio.gather(*(work(start + float(line)) for _ in range(IN_FLIGHT)))
        print(sum(decisions) / (time.monotonic() - start), flush=True)


asyncio.run(main(*sys.argv[1:]))
