"""Gives the worker.py of docs/guides/outbound-workers.md a Retry-After of 0, and one in the past. .ci/guide runs it in the reader's directory."""

import runpy
import time

RETRY_AFTERS = 0, -5

guide = runpy.run_path("worker.py")["run"].__globals__
responses = [*((429, seconds) for seconds in RETRY_AFTERS), (200, 0)]
called_at = []


def call_partner(_job):
    called_at.append(time.monotonic())
    return responses.pop(0)


guide["call_partner"] = call_partner
guide["run"]("job")
if responses:
    raise SystemExit(f"the worker has given up after {len(called_at)} calls")
for retry_after, before, after in zip(RETRY_AFTERS, called_at, called_at[1:], strict=False):
    if after - before < 0.9:
        raise SystemExit(f"after a Retry-After of {retry_after}, the worker pauses for {after - before:.2f} s: want a second")
