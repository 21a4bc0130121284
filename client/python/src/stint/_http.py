"""What the ASGI and the WSGI middleware share: keys, the decision, and what an error does."""

import hashlib
import inspect
import json
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any
from uuid import UUID

from ._address import address_key
from ._admit import UnknownLeases, admit
from ._calls import MAX_TEXT, Entry, entries_of
from ._driver import Driver, clock
from ._errors import StintError, Unavailable, UnknownPolicy
from ._log import ErrorLog
from ._names import counter_name
from ._reserve import Lease
from ._result import Result

RequestKey = str | bytes | int | UUID | None
RequestLimits = Sequence[tuple[str, RequestKey] | tuple[str, RequestKey, int]]

UNAVAILABLE = Result(
    [
        503,
        [b"Cache-Control", b"no-store", b"Content-Type", b"application/problem+json", b"Retry-After", b"1"],
        json.dumps(
            {
                "type": "https://iana.org/assignments/http-problem-types#temporary-reduced-capacity",
                "title": "Service unavailable",
                "status": 503,
                "detail": "The service cannot check your limit at the moment. Try again in 1 second.",
            }
        ).encode(),
        1000,
        [],
    ]
)
UNLIMITED = Result([200, [], b"", 0, []])


class Request(ABC):
    """What the middleware's functions get to see of a request."""

    method: str
    path: str
    _peer: str

    @property
    @abstractmethod
    def headers(self) -> Mapping[str, str]:
        """The header fields. Lookups ignore case."""

    @property
    def address(self) -> str:
        """The client's address as a key: an IPv4 address, or the /64 of an IPv6 address."""
        return address_key(self._peer)


@dataclass
class Admission:
    result: Result
    lease: Lease | UnknownLeases | None = None

    def fields(self) -> list[tuple[bytes, bytes]]:
        """The header fields to add to the application's response, or all those of a denial."""
        result = self.result
        fields = list(zip(result._fields[::2], result._fields[1::2], strict=True))
        return fields if result.allowed else [*fields, (b"Content-Length", b"%d" % len(result._body))]


class Gate:
    def __init__(
        self,
        *,
        policy: object,
        key: object,
        cost: object,
        limits: object,
        skip: object,
        fail: str,
        on_error: Callable[..., object] | None,
        awaits: bool,
    ) -> None:
        if (policy is None) == (limits is None) or (limits is not None and (key is not None or cost != 1)):
            raise TypeError("the middleware needs either policy, with an optional key and cost, or limits")
        if fail not in ("open", "closed"):
            raise ValueError(f'fail is {fail!r}: want "open" or "closed"')
        functions = {"key": key, "limits": limits, "skip": skip, "on_error": on_error}
        for name, function in functions.items():
            if function is not None and not callable(function):
                raise TypeError(f"{name} must be a function of the request")
        if not awaits and any(map(inspect.iscoroutinefunction, (policy, cost, *functions.values()))):
            raise TypeError("the functions of WSGI middleware cannot be async")
        self._policy, self._key, self._cost, self._limits, self._skip = policy, key, cost, limits, skip
        self._open, self._on_error = fail == "open", on_error
        self._log = ErrorLog(clock)

    async def admit(self, driver: Driver, request: Request) -> Admission | None:
        """Decides a request, or returns None if it is skipped. An admission that is allowed must be ended."""
        if self._skip is not None and await _value(self._skip, request):
            return None
        limits: list[Any]
        if self._limits is None:
            limits = [[await _value(option, request) for option in (self._policy, self._key, self._cost)]]
        else:
            limits = await _value(self._limits, request)
        limits = [(policy, _valid_key(policy, key, request), *cost) for policy, key, *cost in limits]
        try:
            outcome, lease = await admit(driver, _distinct(entries_of(limits, None, 1)), self._passes)
        except StintError as error:
            outcome, lease = error, None
        if isinstance(outcome, Result):
            return Admission(outcome, lease)
        passes = self._passes(outcome)
        await self._report(outcome, request, "requests pass unlimited" if passes else "requests get 503")
        return Admission(UNLIMITED if passes else UNAVAILABLE, lease)

    def _passes(self, error: StintError) -> bool:
        """Neither a caller nor a wrong password may turn the limit off."""
        return self._open and isinstance(error, Unavailable | UnknownPolicy)

    async def end(self, admission: Admission, request: Request) -> None:
        if admission.lease is not None:
            try:
                await admission.lease._end(None)
            except StintError as error:
                await self._report(error, request, "a concurrency limit may be inexact")

    async def _report(self, error: StintError, request: Request, effect: str) -> None:
        self._log.write(error, effect)
        if self._on_error is not None:
            try:
                if inspect.isawaitable(outcome := self._on_error(error, request)):
                    await outcome
            except Exception as failure:
                self._log.write(failure, "on_error has failed")


async def _value(option: Any, request: Request) -> Any:
    value = option(request) if callable(option) else option
    return await value if hasattr(value, "__await__") else value


def _valid_key(policy: object, key: object, request: Request) -> bytes:
    """Makes a key of whatever a caller has sent, because an error must not be theirs to cause."""
    if isinstance(key, str):
        key = key.encode(errors="surrogatepass")
    elif key is None or isinstance(key, int | UUID):
        key = b"" if key is None else str(key).encode()
    elif not isinstance(key, bytes):  # its text may have its address in memory, and so differ for each request
        raise TypeError(f"a key is of type {type(key).__name__}: want str, bytes, int, UUID or None")
    if len(counter_name(str(policy).encode(errors="replace"), key)) > MAX_TEXT:  # the same under every tier
        return b"sha256:" + hashlib.sha256(key).hexdigest().encode()
    return key or request.address.encode()


def _distinct(entries: list[Entry]) -> list[Entry]:
    """Two keys can be equal, as when both fall back to the address. Their counter is charged once.

    As on the server, it is checked under the tier of the first.
    """
    if len(entries) == 1:
        return entries
    counters: dict[bytes, Entry] = {}
    for policy, key, cost in entries:
        name = counter_name(policy, key)
        first = counters.get(name, (policy, key, cost))
        counters[name] = first[0], first[1], max(first[2], cost)
    return list(counters.values())
