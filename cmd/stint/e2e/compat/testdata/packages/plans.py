"""An application of the Python package of 0.5. It must run unchanged with every later package and server.

Its argument is the address of a server with the policies of runPlansProgram, whose clock stands at 2020-06-15 12:00 UTC.
"""

import asyncio
import math
import sys

import django.conf
import django.http
import django.test
import flask
import stint
import stint.django
import stint.flask

URL = f"redis://{sys.argv[1]}"
TIMEOUT = 60.0  # seconds; for a busy machine


def equal(got, want):
    assert got == want, f"got {got!r}, want {want!r}"


def describe(result):
    return result.reason, result.limit, result.remaining


def check_tiers_and_grants(limiter):
    equal(describe(limiter.limit("quota@pro", "acme", 3000)), ("ok", 5000, 2000))
    equal(describe(limiter.limit("quota", "acme")), ("quota", 1000, -2000))
    equal([limiter.grant(policy, "acme", 500, id="order-7") for policy in ("quota@pro", "quota")], [True, False])
    equal(describe(limiter.peek("quota@pro", "acme", cost=5)), ("ok", 5500, 2500))


def check_lifetime_quota(limiter):
    equal(limiter.grant("credits", "acme", 50, id="order-8"), True)
    equal(limiter.limit("credits", "acme", 20).reset, math.inf)
    denied = limiter.limit("credits", "acme", 31)
    equal((denied.status, denied.retry_after), (429, None))
    equal([(p.period, p.end, p.used) for p in limiter.usage("credits", "acme")], [("lifetime", None, 20)])


def check_layers(limiter):
    limiter.override("quota", "layered", "3000 month", note="contract")
    limiter.block("quota", "layered", note="fraud")
    limiter.override("quota", "layered", "x2", duration=3600)
    layers = [(layer.limit, layer.ends_in, layer.note) for layer in limiter.overrides("quota", "layered")]
    equal(layers, [("BLOCK", None, "fraud"), ("x2", 3600, ""), ("3000 month", None, "contract")])
    equal(limiter.limit("quota@pro", "layered").reason, "blocked")
    limiter.unblock("quota", "layered")
    equal(describe(limiter.limit("quota@pro", "layered")), ("ok", 6000, 5999))
    limiter.end_override("quota", "layered")
    equal(describe(limiter.limit("quota@pro", "layered")), ("ok", 5000, 4998))


def check_reservations(limiter):
    streamed = limiter.open("quota@pro", "reserved", 1100)
    equal(list(streamed.meter(["abc", "de"], cost=len, base=95)), ["abc", "de"])
    limiter.open("quota@pro", "reserved", 1100).cancel()
    with limiter.reserve("quota@pro", "reserved", 1100, id="attempt-1") as named:
        equal(limiter.settle("quota@pro", "reserved", "attempt-1", 40), True)
        named.settle(quota=40)


async def check_async_stream():
    async def produce():
        yield "abc"

    async with stint.AsyncLimiter(URL, timeout=TIMEOUT) as limiter:
        streamed = await limiter.open("quota@pro", "reserved", 1100)
        equal([chunk async for chunk in streamed.meter(produce(), cost=len, base=7)], ["abc"])


def check_flask(limiter):
    app = flask.Flask(__name__)
    app.add_url_rule("/", "hello", lambda: "hello")
    stint.flask.RateLimit(app, limiter=limiter, policy=lambda request: "web@pro", key=stint.header("X-User"))

    def get(key):
        return app.test_client().get("/", headers={"X-User": key}, environ_base={"REMOTE_ADDR": "192.0.2.1"}).status_code

    equal([get(key) for key in "aaab"], [200, 200, 429, 200])
    limiter.block("web", "192.0.2.0/24")
    equal(get("c"), 429)  # the block of an address covers any key


def check_django(limiter):
    django.conf.settings.configure(STINT={"limiter": limiter, "policy": "web@pro", "key": lambda request: request.django.GET["user"]})
    limited = stint.django.RateLimitMiddleware(lambda request: django.http.HttpResponse("hello"))
    equal([limited(django.test.RequestFactory().get("/?user=ann")).status_code for _ in range(3)], [200, 200, 429])


unsettled = []
with stint.Limiter(URL, timeout=TIMEOUT, on_unsettled=unsettled.append, max_unsettled=10, flush_timeout=TIMEOUT) as shared:
    check_tiers_and_grants(shared)
    check_lifetime_quota(shared)
    check_layers(shared)
    check_reservations(shared)
    check_flask(shared)
    check_django(shared)
equal(unsettled, [])
asyncio.run(check_async_stream())
