"""Checks a tier of the policy tiered, on the server whose address is the argument."""

import sys

import stint

with stint.Limiter(f"redis://{sys.argv[1]}", timeout=60.0) as limiter:
    for cost in 4, 5, 1:
        r = limiter.limit("tiered@pro", "acme", cost=cost)
        print(r.reason, r.limit, r.remaining)
