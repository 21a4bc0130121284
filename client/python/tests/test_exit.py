"""The backlog on real threads and sockets: closing, exiting, forking, and callbacks that misbehave."""

import asyncio
import queue
import re
import subprocess
import sys
import threading
from typing import Any

import pytest
from harness import Proxy, Server

import stint
from stint._calls.backlog import QUEUED_WARNING

WARNING = f"stint: {QUEUED_WARNING}: 'OOM full'\n"

# Each program settles 3 for an estimate of 10. The proxy fails that SETTLE, so only a retry can bring it.
PROLOGUE = """
import asyncio, multiprocessing, os, sys, stint

options = {"on_unsettled": lambda each: print(each.reason, each.cost), "flush_timeout": float(sys.argv[2])}
sync, aio = stint.Limiter(sys.argv[1], **options), stint.AsyncLimiter(sys.argv[1], **options)

def bill():
    with sync.reserve("api", "a", 10) as reservation:
        reservation.settle(3)

async def bill_async():
    async with aio.reserve("api", "a", 10) as reservation:
        reservation.settle(3)
"""
CHILD = 'child = multiprocessing.get_context("fork").Process(target=bill); child.start(); child.join()'
JOB = "if not os.fork():\n    bill(); sync.close(); os._exit(0)\nos.wait()"  # as under RQ
FORK = "bill()\nif os.fork():\n    os.wait()"


def run(program: str, url: str, flush_timeout: float) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-W", "ignore::DeprecationWarning", "-c", PROLOGUE + program, url, str(flush_timeout)]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True)


@pytest.mark.parametrize(
    "program", ["bill()", "asyncio.run(bill_async())", CHILD, JOB], ids=["sync", "async", "child", "job"]
)
def test_an_orderly_exit_flushes(program: str, server: Server, proxy: Proxy) -> None:
    proxy.word, proxy.faults = b"SETTLE", ["oom"] * 3
    done = run(program, proxy.url, 30)
    assert (done.stdout, done.stderr, server.used("api:a")) == ("", WARNING, 3)


def test_an_exit_is_bounded_and_only_the_parent_reports(server: Server, proxy: Proxy) -> None:
    proxy.word, proxy.faults = b"SETTLE", ["oom"] * 1000
    done = run(FORK, proxy.url, 0.7)
    verdict = r"stint: (perhaps )?not settled \(closed\): "  # perhaps, if the flush ends while a retry is in flight
    report = verdict + r"key 'api:a', ID \S+, cost 3, charged 10, reserved at \S+: 'OOM full'\n"
    assert re.fullmatch(WARNING + report, done.stderr)
    assert (done.stdout, server.used("api:a")) == ("closed 3\n", 10)


async def test_close_flushes_what_a_silent_node_has_held_up(
    server: Server, proxy: Proxy, refusing: str, limiter_class: Any
) -> None:
    proxy.word, proxy.faults = b"SETTLE", ["drop"] + ["oom"] * 1000
    async with limiter_class([refusing, proxy.url]) as limiter:
        async with limiter.reserve("api", "a", 10) as reservation:
            reservation.settle(3)
        assert server.used("api:a") == 10
        proxy.faults.clear()
    assert server.used("api:a") == 3


async def test_another_process_can_settle_by_the_id_of_a_reservation(server: Server, limiter_class: Any) -> None:
    records: list[stint.Unsettled] = []
    async with limiter_class(server.url, on_unsettled=records.append) as limiter:
        with pytest.raises(stint.InvalidRequest, match="another cost"):
            async with limiter.reserve("api", "a", 10) as reservation:
                assert server.send("SETTLE", "api:a", reservation.id, 3) == 1
    assert server.used("api:a") == 3 and [(each.reason, each.charged) for each in records] == [("rejected", None)]


async def test_a_callback_that_blocks_or_raises_stops_nothing(
    server: Server, proxy: Proxy, caplog: pytest.LogCaptureFixture
) -> None:
    def on_unsettled(record: stint.Unsettled) -> None:
        records.put(record)
        release.wait()
        raise SystemExit

    records: queue.Queue[stint.Unsettled] = queue.Queue()
    release = threading.Event()
    proxy.word, proxy.faults = b"SETTLE", ["oom"] * 1000
    async with stint.AsyncLimiter(proxy.url, on_unsettled=on_unsettled, max_unsettled=1) as limiter:
        try:
            for key, cost in [("a", 1), ("b", 9), ("c", 8)]:
                async with limiter.reserve("api", key, 10) as reservation:
                    reservation.settle(cost)
            assert records.get(timeout=30).key == "api:b"
            proxy.faults.clear()
            while server.used("api:a") != 1:
                await asyncio.sleep(0.01)
        finally:
            release.set()
    assert records.get_nowait().key == "api:c" and caplog.text.count("on_unsettled has failed") == 2


@pytest.mark.parametrize("options", [{"max_unsettled": 0}, {"flush_timeout": 0}, {"on_unsettled": asyncio.sleep}])
def test_a_wrong_option_is_named(options: dict[str, Any]) -> None:
    with pytest.raises((TypeError, ValueError), match=next(iter(options))):
        stint.AsyncLimiter("unused", **options)
