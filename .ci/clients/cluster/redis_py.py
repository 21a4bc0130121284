"""Serves the lines of .ci/cluster-clients with redis-py."""

import os
import sys

import redis
from redis_py_settings import connect_to_stint

MANY = 10000  # the burst of the policy many
password = os.environ["PASSWORD"]
stint = redis.RedisCluster("127.0.0.1", int(sys.argv[1]), password=password, socket_timeout=60) if sys.argv[1:] else connect_to_stint(password)
increment = stint.register_script("return redis.call('INCR', KEYS[1])")


def count(*words):
    match words:
        case "limit", key:
            return MANY - stint.execute_command("LIMIT", "many", key)[2]
        case "all", key:
            return MANY - stint.execute_command("LIMITALL", "many", key, 1, "jobs", "other-" + key, 1, "ID", "job")[3][0][3]
        case "script", key:
            return increment([key])
        case "batch", key:
            return stint.pipeline(transaction=True).incrby(key, 3).incrby(key, -2).execute()[1]
    return stint.execute_command("LIMIT", "api", words[0])[0]


if sys.argv[1:]:
    assert stint.execute_command("POLICY", "GET", "many", target_nodes=stint.RANDOM)
for line in sys.stdin:
    try:
        print("ok", count(*line.split()), flush=True)
    except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
        print(repr(error), flush=True)
