"""The iterators of OpenReservation.meter.

They are classes, because a generator that is closed or dropped before its first chunk runs none of its code. Each
closes its source before it settles, so that the source's own cleanup can still give the provider's figure.
"""

import asyncio
import contextlib
import functools
import inspect
import threading
import weakref
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any, Generic, TypeVar

from ._account import Account
from ._calls import units
from ._errors import StintError
from ._log import log
from ._reader import Reader

T = TypeVar("T")

CLOSE_TIMEOUT = 2.0  # seconds for which the settlement waits for a source that is being closed

_closing: set[asyncio.Task[None]] = set()  # the event loop refers to its tasks weakly


class _Stream(Generic[T]):
    def __init__(self, account: Account, source: object, iterator: object, cost: Callable[[T], int]) -> None:
        self._account, self._cost = account, cost
        # The stream of a provider's library often holds the connection, and its iterator is a generator.
        self._sources = [iterator] if source is iterator else [iterator, source]
        self._ended = False
        self._abandoned = False
        self._reader = Reader(self._leave_task)
        self._reader.follow_task()

    def __del__(self) -> None:
        self._stop()

    def _stop(self) -> None:
        if self._begin_end():
            self._close_unattended()

    def _count(self, chunk: T) -> None:
        self._account.count += units("cost of a chunk", self._cost(chunk))

    def _begin_end(self) -> bool:
        """Returns whether the caller is to close the source and settle. A forked child leaves both to its parent."""
        ended, self._ended = self._ended, True
        if ended or self._account.is_inert:
            return False
        self._reader.forget()
        if _find_closable(self._sources):
            self._account.end_within(CLOSE_TIMEOUT)
        return True

    def _leave_task(self, failed: bool) -> None:
        if failed:
            self._abandon()
        else:
            self._account.expect_reader()

    def _abandon(self) -> None:
        if self._begin_end():
            self._abandoned = True
            self._close_unattended()

    def _reject_abandoned(self) -> None:
        """A reader that comes after all must not take a part of the stream for the whole."""
        if self._abandoned:
            raise StintError("the stream was closed, because the task that used it last was cancelled or has failed")

    def _close_unattended(self) -> None:
        """Closes the source and settles without waiting. It may run in a finalizer."""
        raise NotImplementedError


class Meter(_Stream[T], Iterator[T]):
    def __init__(self, account: Account, source: object, iterator: Iterator[T], cost: Callable[[T], int]) -> None:
        self._iterator = iterator
        super().__init__(account, source, iterator, cost)

    def __iter__(self) -> "Meter[T]":
        if not self._ended and not self._reader.follow_task():
            self._reader.forget()  # a thread has taken over
        return self

    def __next__(self) -> T:
        if not self._ended:
            self._account.note_read()
            if not self._reader.follow_task() and self._reader.follow_thread():
                self._account.start_polling(functools.partial(_poll_reader, weakref.ref(self)))
            try:
                chunk = next(self._iterator)
                if not self._ended:
                    self._count(chunk)
                    return chunk
            except BaseException:
                self.close()
                raise
            finally:
                if self._ended and not self._account.is_inert:  # perhaps by another thread, while the source ran
                    _close(self._sources)
        self._reject_abandoned()
        raise StopIteration

    def close(self) -> None:
        """Closes the source, and settles what has come from it."""
        if self._begin_end():
            try:
                _close(self._sources)
            finally:
                attempt = self._account.end()
            self._account.block_for(attempt)

    async def aclose(self) -> None:
        """Is `close` for async code."""
        self._stop()
        await self._account.end()

    def _close_unattended(self) -> None:
        try:
            _close(self._sources)
        finally:
            self._account.end_within(0.0)


class AsyncMeter(_Stream[T], AsyncIterator[T]):
    def __init__(self, account: Account, source: object, iterator: AsyncIterator[T], cost: Callable[[T], int]) -> None:
        self._iterator = iterator
        super().__init__(account, source, iterator, cost)

    def __aiter__(self) -> "AsyncMeter[T]":
        if not self._ended:
            self._reader.follow_task()
        return self

    async def __anext__(self) -> T:
        if not self._ended:
            self._account.note_read()
            self._reader.follow_task()
            try:
                chunk = await anext(self._iterator)
                if not self._ended:
                    self._count(chunk)
                    return chunk
            except Exception:
                await self.aclose()
                raise
            except BaseException:  # AnyIO would cancel each further await of this task
                self.close()
                raise
            if not self._account.is_inert:  # another task has closed the stream while the source ran
                await _aclose(self._sources)
        self._reject_abandoned()
        raise StopAsyncIteration

    async def aclose(self) -> None:
        """Closes the source, and settles what has come from it."""
        if self._begin_end():
            try:
                await _aclose(self._sources)
            except BaseException:
                self._close_unattended()
                raise
            self._account.end()
        await self._account.attempt

    def close(self) -> None:
        """Is `aclose` in the background. Django calls it from a thread when a response has ended."""
        self._stop()

    def _close_unattended(self) -> None:
        loop = self._reader.loop
        if loop is not None and _find_closable(self._sources):
            with contextlib.suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(_start_closing, self._sources, self._account)
                return
        # Without a loop, the cleanup runs as far as it needs none.
        with contextlib.closing(_aclose(self._sources)) as job, contextlib.suppress(StopIteration):
            job.send(None)
        self._account.end_within(0.0)


def _poll_reader(stream: "weakref.ref[Meter[Any]]") -> None:
    meter = stream()
    if meter is not None and not meter._ended and meter._reader.poll():
        # The source's cleanup may block, and the keeper's thread serves all streams.
        with contextlib.suppress(RuntimeError):  # out of threads: the next poll tries again
            threading.Thread(target=meter._abandon, name="stint", daemon=True).start()


def _start_closing(sources: list[object], account: Account) -> None:
    def end(task: asyncio.Task[None]) -> None:
        _closing.discard(task)
        account.end()

    task = asyncio.get_running_loop().create_task(_aclose(sources), name="stint")
    _closing.add(task)
    task.add_done_callback(end)


def _find_closable(sources: list[Any]) -> list[Any]:
    """Leaves out generators that have finished, and those that are running, which cannot be closed."""

    def is_closable(source: Any) -> bool:
        if inspect.isgenerator(source):
            return source.gi_frame is not None and not source.gi_running
        if inspect.isasyncgen(source):
            return source.ag_frame is not None and not source.ag_running
        return hasattr(source, "close") or hasattr(source, "aclose")

    return [source for source in sources if is_closable(source)]


def _close(sources: list[Any]) -> None:
    for source in _find_closable(sources):
        with _closing_of(source, sources):
            if hasattr(source, "close"):
                source.close()


async def _aclose(sources: list[Any]) -> None:
    for source in _find_closable(sources):
        with _closing_of(source, sources):
            closed = source.aclose() if hasattr(source, "aclose") else source.close()
            if inspect.isawaitable(closed):
                await closed


@contextlib.contextmanager
def _closing_of(source: object, sources: list[Any]) -> Iterator[None]:
    """Logs an error, which must not hide why the stream has ended. A source stays listed if it is interrupted."""
    try:
        yield
    except Exception as error:
        log(f"the source of a stream cannot be closed: {error!r}")
    sources[:] = [other for other in sources if other is not source]
