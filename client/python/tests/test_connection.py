"""Both drivers on real sockets: bursts, faults, forks and event loops."""

import asyncio
import contextlib
import os
import pickle
import re
import socket
import subprocess
import sys
import threading
from collections.abc import Generator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import hiredis
import pytest
from harness import Proxy, Server, reserved_port

import stint
from stint._connection.blocking import BlockingConnection
from stint._connection.endpoint import parse_urls
from stint._connection.sockets import open_socket


async def test_a_cold_burst_of_tasks_is_exact(proxy: Proxy) -> None:
    async with stint.AsyncLimiter(proxy.url) as limiter:
        results = await asyncio.gather(*(limiter.limit("api", "a") for _ in range(2000)))
    assert [result.allowed for result in results] == [True] * 20 + [False] * 1980
    assert proxy.connections == 1


def test_a_cold_burst_of_threads_is_exact(proxy: Proxy) -> None:
    start, before = threading.Barrier(200), set(threading.enumerate())

    def request(_: int) -> bool:
        start.wait()
        with pytest.raises(RuntimeError):  # Django refuses queries in a thread with a running loop
            asyncio.get_running_loop()
        return limiter.limit("api", "a").allowed

    with stint.Limiter(proxy.url) as limiter, ThreadPoolExecutor(200) as pool:
        assert sum(pool.map(request, range(400))) == 20
    assert proxy.connections == 1
    assert not [thread for thread in set(threading.enumerate()) - before if thread.name == "stint"]


@pytest.mark.parametrize("fault", ["close", "swallow"])
async def test_a_lost_reply_counts_once(fault: str, server: Server, proxy: Proxy, limiter_class: Any) -> None:
    proxy.faults = [fault]
    async with limiter_class([proxy.url, server.url]) as limiter:
        result = await limiter.limit("api", "a")
    assert (result.remaining, result.reason, server.used("api:a")) == (19, "ok", 1)


async def test_without_ids_a_lost_reply_is_an_error(server: Server, proxy: Proxy, limiter_class: Any) -> None:
    proxy.faults = ["close"]
    async with limiter_class(proxy.url, request_ids=False) as limiter:
        with pytest.raises(stint.Unavailable, match="may have been charged"):
            await limiter.limit("api", "a")
    assert server.used("api:a") == 1


@pytest.mark.parametrize("request_ids", [True, False])
async def test_a_closed_idle_connection_is_no_outage(request_ids: bool, proxy: Proxy, limiter_class: Any) -> None:
    async with limiter_class(proxy.url, request_ids=request_ids) as limiter:
        await limiter.limit("api", "a")
        proxy.disconnect()
        assert (await limiter.limit("api", "a")).remaining == 18


async def test_dead_nodes_are_passed_over(server: Server, refusing: str, limiter_class: Any) -> None:
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        async with limiter_class(f"{refusing}, 127.0.0.1:{frozen.getsockname()[1]}, {server.url}") as limiter:
            assert await limiter.limit("api", "a")


async def test_dead_addresses_are_passed_over(
    server: Server, silent: int, names: dict[str, list[int]], limiter_class: Any
) -> None:
    with reserved_port() as closed:
        names["stint.test"] = [silent, closed, silent, server.port, silent]
        async with limiter_class("stint.test", timeout=5) as limiter:
            assert await limiter.limit("api", "a")


def test_a_slow_address_is_not_given_up(names: dict[str, list[int]], monkeypatch: pytest.MonkeyPatch) -> None:
    connect = socket.socket.connect

    def make_room_at_the_second_attempt(sock: socket.socket, address: Any) -> None:
        if address[1] == closed:
            slow.accept()[0].close()  # the kernel repeats the first attempt's SYN after a second
        connect(sock, address)

    with socket.create_server(("127.0.0.1", 0), backlog=0) as slow, reserved_port() as closed:
        names["stint.test"] = [slow.getsockname()[1], closed]
        with socket.create_connection(slow.getsockname()):
            monkeypatch.setattr(socket.socket, "connect", make_room_at_the_second_attempt)
            with open_socket(("stint.test", 0), 10) as sock:
                assert (sock.getpeername(), sock.gettimeout()) == (slow.getsockname(), 10)


def test_a_name_is_refused_only_if_all_its_addresses_are(silent: int, names: dict[str, list[int]]) -> None:
    with reserved_port() as closed:
        names |= {"closed.test": [closed, closed], "silent.test": [silent, closed]}
        with pytest.raises(ConnectionRefusedError):
            open_socket(("closed.test", 0), 10)
        with pytest.raises(TimeoutError):
            open_socket(("silent.test", 0), 0.01)


async def test_an_outage_raises(refusing: str, limiter_class: Any) -> None:
    async with limiter_class(f"redis://app:secret@{refusing}", timeout=0.5) as limiter:
        with pytest.raises(stint.Unavailable, match=f"{refusing}: the connection was refused") as caught:
            await limiter.limit("api", "a")
    assert "secret" not in repr(caught.value)


async def test_a_blocked_loop_is_no_outage(server: Server) -> None:
    loop = asyncio.get_running_loop()
    async with stint.AsyncLimiter(server.url, request_ids=False) as limiter:
        call, real, turns = asyncio.ensure_future(limiter.limit("api", "a")), loop.time, 0
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(loop, "time", lambda: real() + 5 * turns)  # each turn of the loop takes a whole timeout
            while turns < 10:
                turns += 1
                await asyncio.sleep(0)
            assert (await call).remaining == 19


async def test_a_full_executor_is_no_outage(server: Server) -> None:
    loop, release = asyncio.get_running_loop(), threading.Event()
    loop.set_default_executor(ThreadPoolExecutor(1))
    loop.run_in_executor(None, release.wait)
    try:
        async with stint.AsyncLimiter(f"localhost:{server.port}") as limiter:
            assert await limiter.limit("api", "a")
    finally:
        release.set()


@pytest.mark.parametrize(
    ("replies", "error", "why"),
    [
        ([b"-DENIED protected mode\r\n"], stint.AuthError, "protected mode"),
        ([b"-ERR syntax error\r\n", b"-ERR unknown command 'CHECK'\r\n"], stint.InvalidRequest, "it is not stint"),
    ],
)
async def test_a_server_that_is_of_no_use_says_why(
    replies: list[bytes], error: type[Exception], why: str, limiter_class: Any
) -> None:
    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            for reply in replies:
                await reader.read(4096)
                writer.write(reply)

    mock = await asyncio.start_server(respond, "127.0.0.1", 0)
    async with mock, limiter_class(f"127.0.0.1:{mock.sockets[0].getsockname()[1]}") as limiter:
        with pytest.raises(error, match=why):
            await limiter.limit("api", "a")


def test_a_peer_that_speaks_another_protocol_is_an_outage() -> None:
    error = parse_urls("a")[0].classify_error(hiredis.ProtocolError("got H as the type"), connected=False)
    assert type(error) is stint.Unavailable


async def test_a_cancelled_call_does_not_disturb_the_others(server: Server) -> None:
    async with stint.AsyncLimiter(server.url) as limiter:
        for turns in range(12):
            cancelled = asyncio.ensure_future(limiter.limit("api", "a"))
            other = asyncio.ensure_future(limiter.limit("api", f"b{turns}", turns))
            for _ in range(turns):
                await asyncio.sleep(0)
            cancelled.cancel()
            assert (await other).remaining == 20 - turns


async def test_a_reservation_that_is_given_up_is_cancelled(server: Server, proxy: Proxy) -> None:
    proxy.faults = ["swallow"]
    async with stint.AsyncLimiter(proxy.url) as limiter:
        entering = asyncio.ensure_future(limiter.reserve([("api", "a", 5), ("one", "a")]).__aenter__())
        await asyncio.to_thread(proxy.faulted.wait)
        assert server.used("api:a") == 5
        entering.cancel()
        await asyncio.wait([entering])
    assert (server.used("api:a"), server.used("one:a")) == (0, 0)


async def test_a_wrong_argument_does_not_reach_the_batch(server: Server, limiter_class: Any) -> None:
    wrong = [("api", "\ud800"), ("api", None), ("api", 7), ("api", "a" * 5000), ("api", "a", 1.5), (["api", "a"],)]
    async with limiter_class(server.url) as limiter:
        *errors, result = await asyncio.gather(
            *(limiter.limit(*args) for args in [*wrong, ("api", "a")]), return_exceptions=True
        )
    assert [type(error) for error in errors] == [stint.InvalidRequest] * len(wrong)
    assert isinstance(result, stint.Result) and result.remaining == 19


def test_one_limiter_serves_one_loop_after_another(server: Server) -> None:
    limiter = stint.AsyncLimiter(server.url)
    assert [asyncio.run(limiter.limit("api", "a")).remaining for _ in range(3)] == [19, 18, 17]
    assert len(limiter._drivers) == 1


def test_the_end_of_the_loop_settles_a_reservation(server: Server) -> None:
    limiter, tasks = stint.AsyncLimiter(server.url), []

    async def work(entered: asyncio.Event) -> None:
        async with limiter.reserve("api", "a", 10) as reservation:
            reservation.settle(3)
            entered.set()
            await asyncio.Event().wait()

    async def main() -> None:
        entered = asyncio.Event()
        tasks.append(asyncio.create_task(work(entered)))
        await entered.wait()

    asyncio.run(main())
    assert server.used("api:a") == 3


FORKS = """
import asyncio, os, sys, stint

sync, aio = stint.Limiter(sys.argv[1]), stint.AsyncLimiter(sys.argv[1])
with sync.lease("one", "a"):
    if os.fork() == 0:
        sys.exit(not sync.limit("api", "a"))
    assert os.wait()[1] == 0 and sync.limit("api", "a") and not sync.limit("one", "a")

loop = asyncio.new_event_loop()
assert loop.run_until_complete(aio.limit("api", "a"))
if os.fork() == 0:
    os._exit(not asyncio.run(aio.limit("api", "a")))
assert os.wait()[1] == 0 and loop.run_until_complete(aio.limit("api", "a"))
loop.run_until_complete(aio.aclose())
"""


def test_a_child_has_its_own_connection_and_ids(server: Server, proxy: Proxy) -> None:
    # It also shows that a Limiter that is not closed lets the process end.
    command = [sys.executable, "-W", "ignore::DeprecationWarning", "-c", FORKS, proxy.url]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    assert (server.used("api:a"), proxy.connections) == (5, 4)


def test_a_child_takes_no_reply_of_its_parent(server: Server) -> None:
    connection = BlockingConnection(parse_urls(server.url)[0], 10)
    connection.write([(b"PING",)])
    with pytest.MonkeyPatch.context() as patch, pytest.raises(ConnectionError, match="parent process"):
        patch.setattr(os, "getpid", lambda: 0)
        connection.read_reply(10)
    assert connection.read_reply(10) == b"PONG"
    connection.close(reset=False)


def test_a_socket_has_no_delay_and_keepalive(server: Server) -> None:
    with open_socket(("127.0.0.1", server.port), 10) as sock:
        assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
        assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL) == 5


def test_a_closed_limiter_connects_again(server: Server) -> None:
    limiter = stint.Limiter(server.url)
    for remaining in (19, 18):
        with contextlib.closing(limiter):
            assert limiter.limit("api", "a").remaining == remaining


async def test_a_limiter_in_use_can_be_sent_to_another_process(server: Server, limiter_class: Any) -> None:
    async with limiter_class(server.url) as limiter:
        await limiter.limit("api", "a")
        if isinstance(limiter, stint.AsyncLimiter):
            async with pickle.loads(pickle.dumps(limiter)) as copy:
                result = await copy.limit("api", "a")
        else:
            with pickle.loads(pickle.dumps(limiter._limiter)) as copy:
                result = copy.limit("api", "a")
    assert result.remaining == 18


EXITS = """
import asyncio, sys, stint

def stream():
    with stint.Limiter(sys.argv[1]) as limiter, limiter.reserve("api", "a", 5) as reservation:
        reservation.settle(2)
        yield

unfinished = stream()
next(unfinished)
del asyncio.BaseEventLoop.__del__  # it raises if the collector happens to finalize the loop's own sockets first
asyncio.new_event_loop().run_until_complete(stint.AsyncLimiter(sys.argv[1]).limit("api", "a"))
"""


def test_a_process_ends_with_an_open_block_and_an_open_loop(server: Server) -> None:
    command = [sys.executable, "-c", EXITS, server.url]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True)
    assert re.fullmatch(r"stint: not settled \(closed\): key 'api:a', ID \S+, cost 2, .* is exiting'\n", done.stderr)
    assert server.used("api:a") == 6


@pytest.mark.parametrize(
    "where", ["submit", "take_batch", "_poll_for_reply"], ids=["caller with lock", "link with lock", "link"]
)
def test_an_abandoned_generator_is_settled_wherever_it_is_collected(
    where: str, server: Server, proxy: Proxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    def stream() -> Generator[None]:
        with limiter.reserve("api", "a", 5) as reservation:
            reservation.settle(2)
            yield

    def collect(*args: Any) -> Any:
        if garbage:
            garbage.pop().close()
        return original(*args)

    limiter = stint.Limiter(proxy.url)
    garbage, driver = [stream()], limiter._driver()
    next(garbage[0])
    owner = driver if where == "_poll_for_reply" else driver.session
    original = getattr(owner, where)
    monkeypatch.setattr(owner, where, collect)
    caller = threading.Thread(target=limiter.limit, args=("api", "b"), daemon=True)
    caller.start()
    caller.join(30)
    assert not caller.is_alive()
    limiter.close()
    assert (server.used("api:a"), server.used("api:b"), proxy.connections) == (2, 1, 2)  # one is the backlog's
