"""The clock, and the formatting of durations for the server."""

import functools
import math
import time

# Prefer a clock that runs while the machine is suspended, because receipts and leases keep expiring on the server.
clock = time.monotonic
if hasattr(time, "CLOCK_BOOTTIME"):
    clock = functools.partial(time.clock_gettime, time.CLOCK_BOOTTIME)


def format_duration(seconds: float) -> bytes:
    return b"%dms" % math.ceil(seconds * 1000)
