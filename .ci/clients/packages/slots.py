"""A worker that waits for a slot for each job. See .ci/lib/packages/slots.py."""

import sys

import stint

limiter = stint.Limiter(sys.argv[1])
while sys.stdin.readline():
    with limiter.lease("exports", "acme", timeout=30):
        print("holding", flush=True)
        sys.stdin.readline()
    print("released", flush=True)
