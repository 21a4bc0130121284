"""The runtime of Limiter: a daemon thread for each connection, and a thread that calls Session.tick.

It looks up everything in threading and time on use, so that gevent can patch them after this module is imported.
"""

import sys
import threading
import time
from collections.abc import Callable
from typing import Any

from .._errors import StintError, Unavailable
from .blocking import BlockingConnection
from .call import Call
from .endpoint import check_handshake
from .link import Link
from .resp import INCOMPLETE
from .runtime import SOCKET_TIMEOUT, Job, Runtime, run_sync
from .settings import Settings

POLL_INTERVAL = 0.05  # seconds between a reading thread's checks of whether its link was closed


class _Waiter:
    __slots__ = ("_done", "ready", "result")

    def __init__(self) -> None:
        self._done = False
        self.ready = threading.Lock()
        self.ready.acquire()

    def done(self) -> bool:
        return self._done

    def set_result(self, result: Any, /) -> None:
        self.result, self._done = result, True
        self.ready.release()


class _Event:
    def __init__(self) -> None:
        self._event = threading.Event()
        self.set = self._event.set

    async def wait(self, timeout: float | None = None) -> bool:
        return self._event.wait(timeout)


class ThreadRuntime(Runtime):
    def __init__(self, settings: Settings) -> None:
        super().__init__(settings)
        self.lock = lock = threading.RLock()  # never acquired recursively; an RLock because it tracks its owner
        self._holds_lock: Callable[[], bool] = lock._is_owned  # type: ignore[attr-defined]
        self._work = threading.Condition(lock)
        self._closed = threading.Event()
        self._jobs: set[threading.Thread] = set()
        self._threads: set[threading.Thread] = set()

    def send(self, call: Call) -> None:
        call.waiter = _Waiter()
        if sys.is_finalizing():  # the other threads have stopped, possibly while holding the lock
            return call.waiter.set_result(Unavailable("the interpreter is exiting"))
        with self.lock:
            if self._closed.is_set():
                call.waiter.set_result(Unavailable("the limiter was closed"))
            else:
                self.session.submit(call)

    async def await_reply(self, call: Call) -> Any:
        waiter = call.waiter
        assert isinstance(waiter, _Waiter)
        try:
            waiter.ready.acquire()
        except BaseException:
            self._withdraw_check(call)
            raise
        if isinstance(waiter.result, StintError):
            raise waiter.result
        return waiter.result

    def _withdraw_check(self, call: Call) -> None:
        """Drops an interrupted check that has no timeout and has not been sent yet.

        The check could otherwise stay queued until the receipt that cancels it has expired.
        """
        if call.has_timeout or call.urgent or self.is_forked_copy():
            return
        with self.lock:
            if call.sent_at is None and not call.waiter.done():
                call.waiter.set_result(Unavailable("the call was interrupted"))

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def new_event(self) -> _Event:
        return _Event()

    def spawn(self, job: Job[None]) -> None:
        self._start_thread(self._jobs, lambda: run_sync(job))

    def may_wait(self) -> bool:
        # The garbage collector can finalize an abandoned generator, and so exit its `with` block, in any thread at any
        # point. Waiting for a reply under the lock or in one of the runtime's own threads would deadlock.
        return not self._holds_lock() and threading.current_thread() not in self._threads

    def close(self) -> None:
        if sys.is_finalizing():
            return
        for renewal in list(self.renewals):
            renewal.set()
        for thread in list(self._jobs):
            thread.join()
        with self.lock:
            self._closed.set()
            self.session.close()
        for thread in list(self._threads):
            thread.join(1.0)  # a dial cannot be interrupted

    def dial(self, link: Link) -> None:
        try:
            self._start_thread(self._threads, lambda: self._serve_link(link))
        except RuntimeError as error:  # out of threads
            link.error = link.node.classify_error(error, connected=False)

    def wake_link(self, link: Link) -> None:
        self._work.notify_all()

    close_link = wake_link

    def start_ticks(self) -> None:
        self._start_thread(self._threads, self._run_ticker)

    def _start_thread(self, group: set[threading.Thread], work: Callable[[], None]) -> None:
        thread = threading.Thread(target=work, name="stint", daemon=True)
        thread.start()
        group.difference_update([other for other in list(group) if not other.is_alive()])
        group.add(thread)

    def _run_ticker(self) -> None:
        while not self._closed.wait(self.session.interval) and not self.is_forked_copy():  # greenlets survive a fork
            with self.lock:
                if not self.session.tick():
                    return

    def _serve_link(self, link: Link) -> None:
        node, session, connection = link.node, self.session, None
        try:
            connection = BlockingConnection(node, SOCKET_TIMEOUT)
            connection.write(node.handshake)
            for command in node.handshake:
                check_handshake(command, self._poll_for_reply(link, connection))
            with self.lock:
                session.on_connected(link)
            while self._exchange_batch(link, connection):
                pass
        except Exception as error:
            if not self.is_forked_copy():
                with self.lock:
                    session.on_link_failed(link, node.classify_error(error, link.connected))
        finally:
            if connection is not None:
                connection.close(reset=bool(link.batch))

    def _exchange_batch(self, link: Link, connection: BlockingConnection) -> bool:
        """Writes a batch and reads its replies, or waits for calls. Returns whether the link is still open."""
        with self.lock:
            if link.closed or self.is_forked_copy():
                return False
            # A request without an ID cannot be retried, so check that the connection was not closed while it was idle.
            # The lock ensures that every call in the batch was submitted before this check.
            if not self.settings.request_ids and connection.is_closed_by_peer():
                raise Unavailable("the connection was closed")
            commands = self.session.take_batch(link)
            if not commands:
                if not link.closed:
                    self._work.wait()
                return not link.closed
        connection.write(commands)
        for _ in commands:
            reply = self._poll_for_reply(link, connection)
            with self.lock:
                self.session.on_reply(link, reply)
        return True

    def _poll_for_reply(self, link: Link, connection: BlockingConnection) -> Any:
        reply = INCOMPLETE
        while reply is INCOMPLETE:
            reply = connection.read_reply(POLL_INTERVAL)
            if link.closed or self.is_forked_copy():
                raise Unavailable("the client closed the connection")
        return reply
