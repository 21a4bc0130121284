"""Connects redis-py to stint in Sentinel mode. Replace the three addresses with those of your nodes.

See docs/reference/redis-clients.md#sentinel.
"""

from redis.sentinel import Sentinel


def connect_to_stint(password):
    return Sentinel(
        [("127.0.0.1", 6391), ("127.0.0.1", 6392), ("127.0.0.1", 6393)],
        sentinel_kwargs={"password": password, "socket_timeout": 0.25, "socket_connect_timeout": 0.25, "retry": None},
    ).master_for(
        "mymaster",
        password=password,
        socket_timeout=1,
        socket_connect_timeout=1,
        retry=None,  # a retry could count twice
    )
