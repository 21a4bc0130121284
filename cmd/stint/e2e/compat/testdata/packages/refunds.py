"""An application of the Python package of 0.8. It must run unchanged with every later package and server.

Its argument is the address of a server with the policies of runRefundsProgram, whose clock stands still.
"""

import sys

import stint
import stint.wsgi

URL = f"redis://{sys.argv[1]}"
TIMEOUT = 60.0  # seconds; for a busy machine


def app(environ, start_response):
    start_response(f"{environ['PATH_INFO'][1:]} Status", [])
    return [b"hello"]


def get(middleware, path):
    started = []
    environ = {"REQUEST_METHOD": "GET", "PATH_INFO": path, "REMOTE_ADDR": "192.0.2.1"}
    body = middleware(environ, lambda status, headers, exc_info=None: started.append(status))
    b"".join(body)
    if hasattr(body, "close"):
        body.close()
    return int(started[0][:3])


# Closing the limiter waits for the refund.
with stint.Limiter(URL, timeout=TIMEOUT, flush_timeout=TIMEOUT) as limiter:
    limited = stint.wsgi.RateLimitMiddleware(
        app, limiter=limiter, policy="searches", key=lambda request: "acme", cost=2, refund=lambda status: status >= 500
    )
    statuses = [get(limited, path) for path in ("/200", "/401", "/500")]
    assert statuses == [200, 401, 500], f"got {statuses!r}"
