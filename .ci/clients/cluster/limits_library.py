"""Counts a hit with the library limits for each line that it reads."""

import os
import sys

import limits

MANY = 10000  # the burst of the policy many
storage = limits.storage.storage_from_string(f"redis+cluster://:{os.environ['PASSWORD']}@127.0.0.1:{sys.argv[1]}", socket_timeout=60)
fixed, moving = limits.strategies.FixedWindowRateLimiter(storage), limits.strategies.MovingWindowRateLimiter(storage)
item = limits.parse(f"{MANY}/day")
for line in sys.stdin:
    kind, key = line.split()
    limiter = moving if kind == "script" else fixed
    try:
        assert limiter.hit(item, key)
        print("ok", MANY - limiter.get_window_stats(item, key).remaining, flush=True)
    except storage.base_exceptions as error:
        print(repr(error), flush=True)
