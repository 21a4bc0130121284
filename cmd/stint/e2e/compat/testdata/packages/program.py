"""An application of the Python package of 0.4. It must run unchanged with every later package and server.

Its argument is the address of a server with the policies of programPolicies, whose clock stands at 2020-06-15 12:00 UTC.
"""

import asyncio
import json
import sys
from contextlib import contextmanager
from datetime import datetime

import stint
import stint.asgi
import stint.wsgi

URL = f"redis://{sys.argv[1]}"
TIMEOUT = 60.0  # seconds; for a busy machine


def equal(got, want):
    assert got == want, f"got {got!r}, want {want!r}"


@contextmanager
def raises(kind):
    caught = []
    try:
        yield caught
    except kind as error:
        caught.append(error)
    assert caught, f"no {kind.__name__} was raised"


def check_limits(limiter):
    r = limiter.limit("api", "alice", cost=2)
    equal((bool(r), r.allowed, r.status, r.body, r.reason), (True, True, 200, "", "ok"))
    equal((r.limit, r.remaining, r.retry_after, r.delay, r.reset), (3, 1, 0, 0, 7200))
    assert r.headers["RateLimit"].startswith('"api";r=1;'), r.headers

    r = limiter.limit([("tokens", "alice", 500), ("api", "alice", 2)])
    equal((bool(r), r.status, r.reason, r.retry_after, r.headers["Retry-After"]), (False, 429, "quota", 3600, "3600"))
    equal([(row.policy, row.allowed) for row in r.limits], [("tokens", True), ("api", False)])
    equal(json.loads(r.body)["violated-policies"], ["api"])
    equal(limiter.usage("tokens", "alice")[0].used, 0)

    equal(limiter.limit("api", "bob", 4).retry_after, None)
    equal(limiter.limit("api", "scraper").reason, "blocked")
    equal([limiter.throttle("login:alice", 1, "1/m").allowed for _ in range(2)], [True, False])
    equal([limiter.wait("paced", "partner", timeout=TIMEOUT).remaining for _ in range(2)], [4, 3])
    with raises(stint.Denied) as caught:
        limiter.wait("api", "alice", 3, timeout=TIMEOUT)
    equal(caught[0].result.status, 429)
    with raises(stint.UnknownPolicy):
        limiter.limit("none", "alice")
    with raises(stint.InvalidRequest):
        limiter.throttle("k", 1, "often")


def check_reservations(limiter):
    with limiter.reserve("tokens", "acme", 500, ttl=600) as r:
        equal(r.result.remaining, 500)
        r.settle(120)
    with limiter.reserve([("api", "acme"), ("tokens", "acme", 500)]) as r:
        r.settle(tokens=30)
    with raises(ZeroDivisionError), limiter.reserve([("api", "acme"), ("tokens", "acme", 500)]):
        raise ZeroDivisionError
    with raises(stint.Denied), limiter.reserve("tokens", "acme", 900):
        pass
    june, july = (datetime.fromisoformat(f"2020-{month}-01T00:00+00:00") for month in ("06", "07"))
    equal(limiter.usage("tokens", "acme"), [stint.Period("2020-06-01", june, july, 150, 1000, 850, 0)])
    equal(limiter.limit("api", "acme").remaining, 0)

    for _ in range(2):  # the first lease has been released
        with limiter.lease("jobs", "acme") as lease:
            equal(lease.lost, False)
            with raises(stint.Denied), limiter.lease("jobs", "acme"):
                pass


def check_wsgi(limiter):
    def app(environ, start_response):
        start_response("200 OK", [])
        return [b"hello"]

    def get(middleware, path="/"):
        started = []
        environ = {"REQUEST_METHOD": "GET", "PATH_INFO": path, "REMOTE_ADDR": "192.0.2.1", "HTTP_X_API_KEY": "wsgi"}
        body = b"".join(middleware(environ, lambda status, headers, exc_info=None: started.extend([status, headers])))
        return int(started[0][:3]), "ratelimit" in {name.lower() for name, _ in started[1]}, body == b"hello"

    limited = stint.wsgi.RateLimitMiddleware(
        app,
        limiter=limiter,
        policy="api",
        key=lambda request: request.headers.get("X-Api-Key"),
        cost=2,
        skip=lambda request: request.environ["PATH_INFO"] == "/healthz",
    )
    equal([get(limited), get(limited), get(limited, "/healthz")], [(200, True, True), (429, True, False), (200, False, True)])
    equal(limiter.limit("api", "wsgi").remaining, 0)

    errors = []
    for fail, status in ("open", 200), ("closed", 503):
        unknown = stint.wsgi.RateLimitMiddleware(app, limiter, "none", fail=fail, on_error=lambda error, _: errors.append(type(error)))
        equal(get(unknown)[0], status)
    equal(errors, [stint.UnknownPolicy] * 2)


async def check_asyncio():
    async def app(scope, receive, send):
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": b"hello"})

    async def get(middleware):
        sent = asyncio.Queue()
        scope = {"type": "http", "method": "GET", "path": "/", "headers": [], "client": ("192.0.2.2", 1)}
        await middleware(scope, asyncio.Queue().get, sent.put)
        start = sent.get_nowait()
        return start["status"], b"ratelimit" in dict(start["headers"])

    async with stint.AsyncLimiter([URL], timeout=TIMEOUT) as limiter:
        results = await asyncio.gather(*(limiter.limit("api", "burst") for _ in range(20)))
        equal(sum(r.allowed for r in results), 3)
        async with limiter.reserve("tokens", "async", 500) as r:
            r.settle(700)
        equal((await limiter.usage("tokens", "async"))[0].used, 700)
        async with limiter.lease("jobs", "async") as lease:
            equal(lease.result.remaining, 0)

        # Each request releases its lease, so only the bucket denies.
        limited = stint.asgi.RateLimitMiddleware(app, limiter=limiter, limits=lambda request: [("api", None), ("jobs", request.scope["path"])])
        equal([await get(limited) for _ in range(4)], [(200, True)] * 3 + [(429, True)])
        equal((await limiter.limit("api", "192.0.2.2")).allowed, False)


with stint.Limiter(URL, timeout=TIMEOUT) as shared:
    check_limits(shared)
    check_reservations(shared)
    check_wsgi(shared)
with stint.Limiter(sys.argv[1], timeout=TIMEOUT, request_ids=False) as without_ids:
    equal(without_ids.limit("api", "alice").remaining, 0)
asyncio.run(check_asyncio())
