"""Rate limiting for Django: an entry of MIDDLEWARE and a view decorator, which both read the setting STINT.

The check always blocks. Under ASGI it runs in the request's thread, as Django's own middleware does, so that the
application's functions can use `request.user` and the ORM.
"""

# mypy: disable-error-code="import-not-found, import-untyped"

import asyncio
import contextlib
import functools
import inspect
import weakref
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Literal, cast

from asgiref.sync import async_to_sync, sync_to_async
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured

from ._connection.runtime import run_sync
from ._limiter import AsyncLimiter, Limiter
from ._result import Result
from ._web.denial import DenialBody
from ._web.django_responses import end_after_error, finish_response, make_denial
from ._web.environ import EnvironRequest, wait_for_delay
from ._web.keys import RequestKey
from ._web.middleware import MiddlewareLayer, RequestCheck, RequestLimits
from ._web.options import validate_options, validate_view
from ._web.request import SetupHints

__all__ = ["RateLimitMiddleware", "Request", "limit"]

_EXAMPLE = 'STINT = {"limiter": stint.Limiter("redis://localhost:6390"), "policy": "api"}'
_OPTIONS = ("policy", "key", "cost", "limits", "skip", "fail", "on_error", "refund", "denial_body")
_PROXY_FIX = (
    "Have your proxy set X-Forwarded-For. Under WSGI, wrap the application in Werkzeug's ProxyFix; "
    "under uvicorn, name the proxy in --forwarded-allow-ips"
)


class Request(EnvironRequest):
    """An HTTP request. `django` is the HttpRequest, with what earlier middleware has added, such as `user`."""

    _hints = SetupHints(
        no_address=_PROXY_FIX,
        proxy=f"{_PROXY_FIX}. Trust all your proxies, and not only the last",
        spoofable="Trust only your own proxies, in x_for of ProxyFix or in uvicorn's --forwarded-allow-ips",
        cors="Put corsheaders.middleware.CorsMiddleware before stint.django.RateLimitMiddleware in MIDDLEWARE",
    )

    def __init__(self, request: Any) -> None:
        super().__init__(request.META)
        self.django = request
        self.path = request.path_info
        self._store = getattr(request, "scope", request.META)


type _Function[T] = Callable[[Request], T | Awaitable[T]]


class RateLimitMiddleware:
    """Checks each request, and responds to a denied request without calling later middleware or the view.

    STINT has the arguments of stint.wsgi.RateLimitMiddleware. Limiters and callbacks may be sync or async, under both
    WSGI and ASGI.
    """

    sync_capable = async_capable = True

    def __init__(self, get_response: Callable[[Any], Any]) -> None:
        self.get_response = get_response
        self._layer = _Layer(*_read_setting(getattr(settings, "STINT", None)))
        self._is_async = inspect.iscoroutinefunction(get_response)
        if self._is_async:
            inspect.markcoroutinefunction(self)

    def __call__(self, request: Any) -> Any:
        if self._is_async:
            return self._layer.respond_async(request, self.get_response)
        return self._layer.respond(request, self.get_response)


def limit[V: Callable[..., Any]](
    policy: str | _Function[str] | None = None,
    *,
    key: _Function[RequestKey] | None = None,
    cost: int | _Function[int] = 1,
    limits: _Function[RequestLimits] | None = None,
    skip: _Function[bool] | None = None,
    fail: Literal["open", "closed"] | None = None,
    refund: Callable[[int], bool | Awaitable[bool]] | None = None,
    denial_body: Callable[[Result, Request], DenialBody | Awaitable[DenialBody]] | None = None,
) -> Callable[[V], V]:
    """Returns a decorator that limits a sync or async view. For a class-based view, use method_decorator.

    The options are those of stint.wsgi.RateLimitMiddleware. From the setting STINT, the decorator takes only the
    limiter, `on_error`, and the defaults for `fail` and `denial_body`.
    """
    validate_options(policy, key, cost, limits, skip, fail, refund=refund, denial_body=denial_body)
    options = {"policy": policy, "key": key, "cost": cost, "limits": limits, "skip": skip, "refund": refund}
    return _ViewLimit(options, fail, denial_body).decorate


class _ViewLimit:
    """The state of a decorator. The wrappers have none, because method_decorator makes a wrapper for each request."""

    def __init__(self, options: dict[str, Any], fail: str | None, denial_body: object) -> None:
        self._options, self._fail, self._denial_body = options, fail, denial_body
        self._cached: tuple[object, _Layer] | None = None  # a value of STINT, which tests override, and its layer
        # The requests that are inside the decorator, by the ID of META, which survives REST framework's wrapping.
        self._running: set[int] = set()
        # Make the layer now, so that its policy's failure mode is known at its first request. That request reports a
        # wrong setting.
        if settings.configured:
            with contextlib.suppress(ImproperlyConfigured):
                self._get_layer()

    def decorate[V: Callable[..., Any]](self, view: V) -> V:
        validate_view(view, "use method_decorator on its methods")

        async def async_wrapper(request: Any, *args: Any, **kwargs: Any) -> Any:
            return await self._respond_async(request, lambda _: view(request, *args, **kwargs))

        def wrapper(request: Any, *args: Any, **kwargs: Any) -> Any:
            return self._respond(request, lambda _: view(request, *args, **kwargs))

        return cast(V, functools.wraps(view)(async_wrapper if _is_async_view(view) else wrapper))

    def _respond(self, request: Any, get_response: Callable[[Any], Any]) -> Any:
        if id(request.META) in self._running:  # as when a class and its base class have the same decorator
            return get_response(request)
        self._running.add(id(request.META))
        try:
            return self._get_layer().respond(request, get_response)
        finally:
            self._running.discard(id(request.META))

    async def _respond_async(self, request: Any, get_response: Callable[[Any], Any]) -> Any:
        if id(request.META) in self._running:
            return await get_response(request)
        self._running.add(id(request.META))
        try:
            return await self._get_layer().respond_async(request, get_response)
        finally:
            self._running.discard(id(request.META))

    def _get_layer(self) -> _Layer:
        setting = getattr(settings, "STINT", None)
        cached = self._cached
        if cached is None or cached[0] is not setting:
            limiter, options = _read_setting(setting)
            inherited = {
                "fail": self._fail or options.get("fail"),
                "on_error": options.get("on_error"),
                "denial_body": self._denial_body or options.get("denial_body"),
            }
            cached = self._cached = setting, _Layer(limiter, {**self._options, **inherited})
        return cached[1]


class _Layer:
    """Runs a check around the later middleware, or around a view."""

    def __init__(self, limiter: Limiter | AsyncLimiter, options: dict[str, Any]) -> None:
        blocking = {name: async_to_sync(value) for name, value in options.items() if inspect.iscoroutinefunction(value)}
        try:
            self._layer = MiddlewareLayer(limiter, **{**options, **blocking})
        except (TypeError, ValueError) as error:
            raise ImproperlyConfigured(f"the setting STINT is wrong: {error}") from None
        self._limiter = limiter if isinstance(limiter, Limiter) else _get_blocking_limiter(limiter)

    def respond(self, request: Any, get_response: Callable[[Any], Any]) -> Any:
        checks: list[RequestCheck] = []
        try:
            self._begin_check(request, checks)
            if not checks:
                return get_response(request)
            wait_for_delay(checks[0])
            response = make_denial(checks[0]) or get_response(request)
            return finish_response(checks[0], request, response)
        except BaseException as error:
            _end_checks(checks, request, error)
            raise

    async def respond_async(self, request: Any, get_response: Callable[[Any], Any]) -> Any:
        checks: list[RequestCheck] = []  # an output parameter, because a cancelled task would not get a return value
        try:
            await sync_to_async(self._begin_check)(request, checks)
            if not checks:
                return await get_response(request)
            check = checks[0]
            if check.result.delay:
                await asyncio.sleep(check.result.delay)
            response = make_denial(check) or await get_response(request)
            if check.refund_pending or check.hold is not None:
                return await sync_to_async(finish_response)(check, request, response)
            return finish_response(check, request, response)
        except BaseException as error:
            # A disconnect cancels this task. The request's thread ends the check after finishing its current work.
            await sync_to_async(_end_checks)(checks, request, error)
            raise

    def _begin_check(self, request: Any, checks: list[RequestCheck]) -> None:
        check = run_sync(self._layer.new_check(self._limiter._driver(), Request(request)))
        if check is not None:
            checks.append(check)
            run_sync(check.begin())


def _is_async_view(view: Callable[..., Any]) -> bool:
    """Also true for `dispatch` of an async class, which is a plain function that returns a coroutine."""
    # method_decorator passes the bound method in a partial.
    inner = inspect.unwrap(view, stop=lambda function: isinstance(function, functools.partial))
    instance = getattr(inner.func, "__self__", None) if isinstance(inner, functools.partial) else None
    return bool(inspect.iscoroutinefunction(view) or getattr(instance, "view_is_async", False))


def _end_checks(checks: list[RequestCheck], request: Any, error: BaseException) -> None:
    for check in checks:
        end_after_error(check, request, error)


def _read_setting(setting: object) -> tuple[Limiter | AsyncLimiter, dict[str, Any]]:
    """Returns the limiter in the value of STINT, and the other options."""
    if not isinstance(setting, Mapping):
        found = "missing" if setting is None else f"of type {type(setting).__name__}"
        raise ImproperlyConfigured(f"the setting STINT is {found}: want {_EXAMPLE}")
    options = dict(setting)
    limiter = options.pop("limiter", None)
    if unknown := [name for name in options if name not in _OPTIONS]:
        raise ImproperlyConfigured(
            f"the setting STINT has the unknown key {unknown[0]!r}: want limiter, {', '.join(_OPTIONS)}"
        )
    if not isinstance(limiter, Limiter | AsyncLimiter):
        # Do not print the value, which may be a URL with a password.
        found = "missing" if limiter is None else f"of type {type(limiter).__name__}"
        raise ImproperlyConfigured(f"the limiter in the setting STINT is {found}: want {_EXAMPLE}")
    return limiter, options


_blocking_limiters: weakref.WeakKeyDictionary[AsyncLimiter, Limiter] = weakref.WeakKeyDictionary()


def _get_blocking_limiter(limiter: AsyncLimiter) -> Limiter:
    """Returns a Limiter that shares the settings and settlement queue of `limiter`. Either can flush the queue.

    All layers get the same Limiter, and so share a connection.
    """
    blocking = Limiter.__new__(Limiter)
    vars(blocking).update(vars(limiter), _drivers={})
    return _blocking_limiters.setdefault(limiter, blocking)
