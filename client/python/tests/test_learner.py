"""A limiter learns the failure modes of its middleware's policies without requests."""

import asyncio
import gc
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from harness import Server
from test_contract import respond
from test_middleware import messages, scope_of
from test_open import until
from test_timing import decision, row

import stint
from stint import asgi, wsgi
from stint._calls import learner
from stint._calls.learner import BATCH, Prober
from stint._calls.modes import MAX_WATCHED, FailureModeCache, WatchedPolicies

CLOSED = [*decision(row()), [b"closed"]]


@pytest.fixture
def no_probes() -> None:
    """Replaces the fixture that turns probes off."""


class ScriptedProber(Prober):
    """Runs in virtual time. Each probe gets `reply`."""

    def __init__(self, *policies: bytes) -> None:
        self.now = 0.0
        self.modes, self.watched = FailureModeCache(), WatchedPolicies()
        super().__init__([], self.modes, self.watched, lambda: self.now)
        self.reply: Any = CLOSED
        self.dial_error: stint.StintError | None = None
        self.dialled_at: list[float] = []
        self.sent: list[tuple[float, bytes]] = []
        self.pipeline: Any = SimpleNamespace(
            _connection=None, discard_if_closed=lambda: None, connect=self._connect, round_trip=self._exchange
        )
        for policy in policies:
            self.watched.pin(policy)

    def _connect(self) -> None:
        if self.pipeline._connection is None:
            self.dialled_at.append(self.now)
            if self.dial_error is not None:
                raise self.dial_error
            self.pipeline._connection = object()

    def _exchange(self, commands: list[Any]) -> list[tuple[Any, bool]]:
        self.sent += [(self.now, command[1]) for command in commands]
        return [(self.reply, False)] * len(commands)

    def run_until(self, end: float) -> None:
        while self.now < end:
            self.now += self.run_step()


def fails_closed(modes: FailureModeCache, policy: bytes = b"login") -> bool:
    return modes.fails_closed([(policy, b"alice", 1)])


def test_a_policy_is_probed_at_once_every_10_s_and_after_a_reconnect() -> None:
    prober = ScriptedProber(b"login@pro", b"login")
    prober.run_until(15)
    assert fails_closed(prober.modes)
    prober.pipeline._connection = None
    prober.reply = [*decision(row()), [b"open"]]
    prober.run_until(30)
    assert prober.sent == [(at, b"login") for at in (0, 10, 15, 25)]
    assert not fails_closed(prober.modes)


@pytest.mark.parametrize(
    ("reply", "want"),
    [
        (stint.Unavailable(), [10, 11, 12]),
        ([*decision(row(0, reason=b"closed")), [None]], [10, 11, 12]),
        (stint.UnknownPolicy(), [10]),
        (stint.AuthError(), [10]),
    ],
)
def test_a_failed_probe_keeps_the_mode(reply: Any, want: list[float], caplog: pytest.LogCaptureFixture) -> None:
    prober = ScriptedProber(b"login")
    prober.run_until(1)
    prober.reply = reply
    prober.run_until(13)
    assert [at for at, _ in prober.sent] == [0, *want]
    assert fails_closed(prober.modes) and not caplog.messages


@pytest.mark.parametrize(("error", "want"), [(stint.Unavailable(), [0, 1, 2]), (stint.AuthError(), [0])])
def test_only_an_outage_is_dialled_every_second(error: stint.StintError, want: list[float]) -> None:
    prober = ScriptedProber(b"login")
    prober.dial_error = error
    prober.run_until(3)
    assert prober.dialled_at == want


@pytest.mark.parametrize(("before", "after"), [(b"open", b"closed"), (b"closed", b"open")])
def test_a_late_probe_does_not_undo_a_newer_mode(before: bytes, after: bytes) -> None:
    prober = ScriptedProber(b"login")
    prober.modes.set_mode(b"login", before)

    def exchange(_: object) -> list[tuple[Any, bool]]:
        prober.modes.set_mode(b"login", after)
        return [([*decision(row()), [before]], False)]

    prober.pipeline.round_trip = exchange
    prober.run_step()
    assert fails_closed(prober.modes) == (after == b"closed")


def test_made_up_policies_are_bounded_and_forgotten() -> None:
    prober = ScriptedProber(b"login")
    for i in range(2 * MAX_WATCHED):
        prober.watched.add(b"made-up-%d" % i)
    prober.reply = stint.Unavailable()
    prober.run_until(10)
    assert len(prober.sent) == 10 * BATCH and len({policy for _, policy in prober.sent}) == MAX_WATCHED + 1
    prober.reply = stint.UnknownPolicy()
    prober.run_until(11)
    assert prober.watched.snapshot() == [b"login"]


@pytest.fixture
def login(server: Server) -> Server:
    server.send("POLICY", "SET", "login", 5, "5/m", "FAIL", "closed")
    return server


async def test_functions_and_require_add_policies_but_an_explicit_fail_does_not(login: Server) -> None:
    async with stint.AsyncLimiter(login.url) as limiter:
        await messages(asgi.RateLimitMiddleware(respond, limiter, "one", fail="open"), scope_of())
        await limiter.require("api")
        assert not limiter._learner._threads
        for policy in "login@pro", "absent":
            await messages(asgi.RateLimitMiddleware(respond, limiter, lambda _, name=policy: name), scope_of())
        assert sorted(limiter._learner.watched.snapshot()) == [b"api", b"login"]


@pytest.mark.parametrize("end", ["close", "collect"])
async def test_the_thread_ends_with_its_limiter(login: Server, end: str) -> None:
    limiter = stint.AsyncLimiter(login.url)
    asgi.RateLimitMiddleware(respond, limiter, "login")
    modes, thread = limiter._learner.modes, limiter._learner._threads[os.getpid()]
    await until(lambda: fails_closed(modes))
    if end == "close":
        await limiter.aclose()
    else:
        del limiter
        gc.collect()
    await until(lambda: not thread._running.locked())


async def test_a_request_after_close_starts_the_thread_again(login: Server) -> None:
    async with stint.AsyncLimiter(login.url) as limiter:
        app = asgi.RateLimitMiddleware(respond, limiter, "api")
        asgi.RateLimitMiddleware(respond, limiter, "login")
        await until(lambda: fails_closed(limiter._learner.modes))
        await limiter.aclose()
        login.send("POLICY", "SET", "login", 5, "5/m", "FAIL", "open")
        await messages(app, scope_of())
        await until(lambda: not fails_closed(limiter._learner.modes))


def test_a_process_exits_in_silence_while_its_server_hangs() -> None:
    program = (
        "import stint, stint.wsgi, sys; app = stint.wsgi.RateLimitMiddleware(None, stint.Limiter(sys.argv[1]), 'a')"
    )
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"127.0.0.1:{silent.getsockname()[1]}"
        done = subprocess.run([sys.executable, "-W", "error", "-c", program, url], capture_output=True, timeout=30)
    assert (done.returncode, done.stderr) == (0, b"")


def test_only_the_first_of_several_forks_waits_for_a_server_that_hangs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(learner, "RETRY_INTERVAL", 60.0)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        limiter = stint.Limiter(f"127.0.0.1:{silent.getsockname()[1]}")
        wsgi.RateLimitMiddleware(None, limiter, "login")
        silent.settimeout(10)
        with limiter, silent.accept()[0]:
            limiter._learner.stop_for_fork(deadline=0.0)
            limiter._learner.restart_after_fork(in_parent=True)
            silent.settimeout(0.2)
            with pytest.raises(TimeoutError):  # no dial, which the next fork would have to wait for
                silent.accept()


APPLICATION = """
import os

if os.environ["PATCH"]:
    import gevent.monkey

    gevent.monkey.patch_all()

import stint
import stint.wsgi

limiter = stint.Limiter(os.environ["URL"])
limited = stint.wsgi.RateLimitMiddleware(None, limiter, "login")


def application(environ, start_response):
    start_response("200 OK", [])
    return [b"closed" if limiter._learner.modes.fails_closed([(b"login", b"a", 1)]) else b"open"]
"""


@pytest.fixture(params=["", "--preload", "-k gevent", "-k gevent --preload", "-k gevent --preload, patched early"])
def gunicorn(request: pytest.FixtureRequest, login: Server, tmp_path: Path) -> Iterator[Any]:
    """Yields the address of a worker that responds with the failure mode that it knows."""
    (tmp_path / "project.py").write_text(APPLICATION)
    options, _, patch = request.param.partition(",")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        command = [sys.executable, "-m", "gunicorn", *options.split(), "--no-control-socket", "--log-level", "error"]
        command += ["--bind", f"fd://{listener.fileno()}", "project:application"]
        environment = {**os.environ, "URL": login.url, "PATCH": patch}
        with subprocess.Popen(
            command, cwd=tmp_path, env=environment, pass_fds=[listener.fileno()], stderr=subprocess.PIPE
        ) as process:
            try:
                yield listener.getsockname()
            finally:
                process.terminate()
            assert b"learner" not in process.communicate()[1]


async def test_a_worker_learns_without_a_limited_request(gunicorn: Any, login: Server) -> None:
    async def await_mode(mode: bytes) -> None:
        while True:
            reader, writer = await asyncio.open_connection(*gunicorn)
            writer.write(b"GET / HTTP/1.0\r\n\r\n")
            response = await reader.read()
            writer.close()
            await writer.wait_closed()
            if response.endswith(mode):
                return
            await asyncio.sleep(0.05)

    await await_mode(b"closed")
    login.send("POLICY", "SET", "login", 5, "5/m", "FAIL", "open")
    login.send("CLIENT", "KILL", "SKIPME", "yes")  # a reconnect spares the wait for the next refresh
    await await_mode(b"open")
