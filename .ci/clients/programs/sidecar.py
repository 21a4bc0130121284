"""Uses redis-py through a sidecar: sidecar.py UPSTREAM_PORT SIDECAR_PORT. The upstream's clock stands still, so nothing refills."""

import sys
import time

import redis

upstream, hot = redis.Redis(port=int(sys.argv[1])), 2000
upstream.execute_command("POLICY", "SET", "api", 20, "100/m")
upstream.execute_command("POLICY", "SET", "hot", hot, "200/s")
for protocol in 2, 3:
    r = redis.Redis(port=int(sys.argv[2]), protocol=protocol)
    for transaction in True, False:
        key, pipeline = f"{protocol}{transaction}", r.pipeline(transaction=transaction)
        for _ in range(21):
            pipeline.execute_command("LIMIT", "api", key)
        replies = pipeline.execute()
        assert [reply[0] for reply in replies] == [1] * 20 + [0], replies
        assert upstream.execute_command("LIMIT", "api", key)[0] == 0
    try:
        r.get("key")
        sys.exit("GET has no error")
    except redis.ResponseError as error:
        assert f"upstream 127.0.0.1:{sys.argv[1]}" in str(error), error

end = time.monotonic() + 30
while r.info()["sidecar_local_allowed"] == 0:
    assert time.monotonic() < end, r.info()
    key = str(time.monotonic())
    passed = sum(r.execute_command("LIMIT", "hot", key)[0] for _ in range(2 * hot))
    assert 0 < passed <= hot, passed
