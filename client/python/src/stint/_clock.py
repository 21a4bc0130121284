"""The clock, and durations as the server takes them."""

import functools
import math
import time

# Receipts and leases also expire while this machine is suspended.
clock = time.monotonic
if hasattr(time, "CLOCK_BOOTTIME"):
    clock = functools.partial(time.clock_gettime, time.CLOCK_BOOTTIME)


def format_duration(seconds: float) -> bytes:
    return b"%dms" % math.ceil(seconds * 1000)
