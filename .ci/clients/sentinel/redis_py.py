"""Calls LIMIT through redis-py for each key that it reads."""

import os
import sys

import redis
from redis_py_settings import connect_to_stint

stint = connect_to_stint(os.environ["PASSWORD"])
for key in sys.stdin:
    try:
        stint.execute_command("LIMIT", "api", key.strip())
        print("ok", flush=True)
    except redis.RedisError as error:
        print(repr(error), flush=True)
