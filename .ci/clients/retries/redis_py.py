"""Reserves and settles through redis-py, with its default retries."""

import os
import sys
import threading
import time
from typing import Any

import redis

# In Sentinel mode it has no retries by default, so it stays with one node.
stint = redis.Redis("127.0.0.1", int(sys.argv[1]), password=os.environ["PASSWORD"], decode_responses=True)


def serve(customer: str, request: str, estimate: str, cost: str) -> None:
    errors = 0

    def send(*words: str) -> Any:
        nonlocal errors
        while True:
            try:
                return stint.execute_command(*words)
            except redis.RedisError as error:
                print(repr(error), file=sys.stderr)
                errors += 1
                time.sleep(0.05)

    *_, limits = send("LIMITALL", "tokens", customer, estimate, "ID", request, "budget", customer, estimate, "ID", request, "TTL", "10m")
    tokens, budget = send("SETTLE", f"tokens:{customer}", request, cost, f"budget:{customer}", request, cost)
    os.write(1, f"{limits[0][6]} {tokens} {budget} {errors}\n".encode())


for line in sys.stdin:
    threading.Thread(target=serve, args=line.split()).start()
