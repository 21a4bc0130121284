"""Connects redis-py to stint in Redis Cluster mode. Replace the three addresses with your nodes' --cluster-addr.

See docs/reference/redis-clients.md#redis-cluster.
"""

from redis.backoff import NoBackoff
from redis.cluster import ClusterNode, RedisCluster
from redis.retry import Retry


def connect_to_stint(password):
    return RedisCluster(  # fails if stint is down: try again
        startup_nodes=[ClusterNode("127.0.0.1", port) for port in (7391, 7392, 7393)],
        password=password,
        socket_timeout=1,
        socket_connect_timeout=1,
        retry=Retry(NoBackoff(), 0),  # a retry could count twice
    )
