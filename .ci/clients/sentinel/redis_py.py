"""Calls LIMIT through redis-py for each key that it reads."""

import os
import sys

import redis

password = os.environ["PASSWORD"]
stint = redis.Redis(password=password)  # DOCUMENTED
for key in sys.stdin:
    try:
        stint.execute_command("LIMIT", "api", key.strip())
        print("ok", flush=True)
    except redis.RedisError as error:
        print(repr(error), flush=True)
