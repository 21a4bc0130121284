"""Starts a batch job's checks at once, without a timeout. The arguments are the server's address and their number."""

import asyncio
import sys

import stint


async def main():
    async with stint.AsyncLimiter(f"redis://{sys.argv[1]}") as limiter:
        await asyncio.gather(*(limiter.limit("batch", "acme") for _ in range(int(sys.argv[2]))))


asyncio.run(main())
