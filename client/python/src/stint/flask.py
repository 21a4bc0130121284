"""Rate limiting for Flask. It runs inside the application, so extensions such as flask-cors also process denials."""

# mypy: disable-error-code="import-not-found"

import functools
import inspect
import threading
from collections.abc import Callable
from typing import Any, Literal, cast
from weakref import WeakSet

import flask

from ._connection.runtime import run_sync
from ._errors import StintError
from ._limiter import Limiter
from ._result import Result
from ._web import middleware as _middleware
from ._web.denial import DenialBody
from ._web.environ import EnvironRequest, LeaseHoldingBody, format_status, wait_for_delay
from ._web.flask_routes import RouteLimit, record_limit, reject_bare_decorator
from ._web.keys import RequestKey, names_credential
from ._web.options import validate_view
from ._web.refunding_body import RefundingBody
from ._web.request import SetupHints

__all__ = ["RateLimit", "Request"]

_OMITTED: Any = object()  # unlike None, which may be a policy that the application's configuration lacks

_PROXY_FIX = "Add app.wsgi_app = ProxyFix(app.wsgi_app, x_for=1), and have your proxy set X-Forwarded-For"

# The checks are stored on Flask's request object, because a subrequest may copy the environ and share `g`.
_CHECKS_ATTRIBUTE = "_stint_visits"


class Request(EnvironRequest):
    """An HTTP request. Functions run in Flask's request context, so `flask.request` and `flask.g` have the rest."""

    _hints = SetupHints(
        no_address=_PROXY_FIX,
        proxy=f"{_PROXY_FIX}. x_for is the number of your proxies",
        spoofable="Set x_for of ProxyFix to the number of your proxies, and let nobody else reach the application",
        cors="Use CORS(app) of flask-cors instead of a view decorator, and take OPTIONS out of your routes' methods",
    )


class _RequestChecks(list[_middleware.RequestCheck]):
    """The checks of one request, in the order in which they began."""

    def __init__(self) -> None:
        self.thread = threading.get_ident()


class RateLimit:
    """Checks each request of an application or a blueprint, as a before_request function.

    The options are those of stint.wsgi.RateLimitMiddleware. With only `limiter`, `fail`, `on_error` and `denial_body`,
    it limits nothing but the views that it decorates.
    """

    def __init__(
        self,
        app: flask.Flask | flask.Blueprint | None = None,
        *,
        limiter: Limiter,
        policy: str | Callable[[Request], str] | None = _OMITTED,
        key: Callable[[Request], RequestKey] | None = _OMITTED,
        cost: int | Callable[[Request], int] = _OMITTED,
        limits: Callable[[Request], _middleware.RequestLimits] | None = _OMITTED,
        skip: Callable[[Request], bool] | None = _OMITTED,
        fail: Literal["open", "closed"] | None = None,
        on_error: Callable[[StintError, Request], object] | None = None,
        refund: Callable[[int], bool] | None = _OMITTED,
        denial_body: Callable[[Result, Request], DenialBody] | None = None,
    ) -> None:
        if not isinstance(limiter, Limiter):
            raise TypeError("the Flask extension needs a stint.Limiter")
        self._limiter, self._fail, self._on_error = limiter, fail, on_error
        self._denial_body = denial_body
        options = {"policy": policy, "key": key, "cost": cost, "limits": limits, "skip": skip, "refund": refund}
        given = {name: option for name, option in options.items() if option is not _OMITTED}
        self._layer = self._make_layer(fail, denial_body=denial_body, **given) if given else None
        self._apps: WeakSet[Any] = WeakSet()
        if app is not None:
            self.init_app(app)

    def init_app(self, app: flask.Flask | flask.Blueprint) -> None:
        if isinstance(app, flask.Blueprint):
            app.record(lambda state: self._apps.add(state.app))
        else:
            self._apps.add(app)
        if self._layer is not None:
            app.before_request(self._check_before_request)

    def __call__[V: Callable[..., Any]](
        self,
        policy: str | Callable[[Request], str] | None = None,
        *,
        key: Callable[[Request], RequestKey] | None = None,
        cost: int | Callable[[Request], int] = 1,
        limits: Callable[[Request], _middleware.RequestLimits] | None = None,
        skip: Callable[[Request], bool] | None = None,
        fail: Literal["open", "closed"] | None = None,
        refund: Callable[[int], bool] | None = None,
        denial_body: Callable[[Result, Request], DenialBody] | None = None,
    ) -> Callable[[V], V]:
        """Returns a decorator that limits a view. It inherits only the limiter, `on_error`, `fail` and `denial_body`.

        A denial is raised as an HTTPException, so that a caller cannot take it for the function's result.
        """
        if callable(policy):
            reject_bare_decorator(policy)
        options = {"policy": policy, "key": key, "cost": cost, "limits": limits, "skip": skip, "refund": refund}
        layer = self._make_layer(fail or self._fail, denial_body=denial_body or self._denial_body, **options)

        def decorate(view: V) -> V:
            validate_view(view, "add the decorator to the attribute `decorators` of the class")

            def sync_wrapper(*args: Any, **kwargs: Any) -> Any:
                denial = _check_request(self._limiter, layer)
                return view(*args, **kwargs) if denial is None else flask.abort(denial)

            async def async_wrapper(*args: Any, **kwargs: Any) -> Any:
                from asgiref.sync import sync_to_async  # Flask needs asgiref only for async views

                denial = await sync_to_async(_check_request)(self._limiter, layer)  # in the request's thread
                return await view(*args, **kwargs) if denial is None else flask.abort(denial)

            wrapper = functools.wraps(view)(async_wrapper if inspect.iscoroutinefunction(view) else sync_wrapper)
            record_limit(RouteLimit(decorate, self._apps), view, wrapper)
            return cast(V, wrapper)

        return decorate

    def _check_before_request(self) -> Any:
        assert self._layer is not None
        return None if _is_automatic_options() else _check_request(self._limiter, self._layer)

    def _make_layer(self, fail: str | None, **options: Any) -> _middleware.MiddlewareLayer:
        # Unlike an after_request function, a signal gets the final response, whatever the order of the extensions.
        flask.request_finished.connect(_finish_response)
        flask.request_tearing_down.connect(_end_checks)
        return _middleware.MiddlewareLayer(self._limiter, fail=fail, on_error=self._on_error, **options)


def _check_request(limiter: Limiter, layer: _middleware.MiddlewareLayer) -> Any:
    """Returns the response to a denied request, or None. _finish_response or _end_checks ends the check."""
    request = _get_request()
    checks = vars(request).setdefault(_CHECKS_ATTRIBUTE, _RequestChecks())
    # Check only once if a layer is on both the application and a blueprint, or on nested functions.
    if checks and any(check.layer is layer for check in checks):
        return None
    check = run_sync(layer.new_check(limiter._driver(), Request(request.environ)))
    if check is None:
        return None
    checks.append(check)
    run_sync(check.begin())
    if check.result.allowed:
        wait_for_delay(check)
        return None
    status = format_status(check.result.status)
    return flask.current_app.response_class(check.denial_body, status, check.denial_headers())


def _get_request() -> Any:
    proxy: Any = flask.request
    return proxy._get_current_object()


def _is_automatic_options() -> bool:
    """Whether the request is an OPTIONS to which Flask responds by itself, without calling the view.

    Another before_request function may verify credentials, and would let a caller guess them for free. So if there is
    one, only what a browser sends is free: a preflight without credentials.
    """
    request = _get_request()
    if request.method != "OPTIONS" or not getattr(request.url_rule, "provide_automatic_options", False):
        return False
    functions = flask.current_app.before_request_funcs
    hooks = [hook for scope in (None, *request.blueprints) for hook in functions.get(scope, ())]
    has_other_hooks = not all(isinstance(getattr(hook, "__self__", None), RateLimit) for hook in hooks)
    ours = Request(request.environ)
    has_credentials = bool(request.cookies) or any(map(names_credential, ours.headers))
    return not has_other_hooks or (ours._is_preflight() and not has_credentials)


def _report_status(check: _middleware.RequestCheck, response: Any) -> None:
    status = response.status_code
    if response.is_streamed and not response.direct_passthrough:  # a file stays unwrapped, for sendfile
        response.response = RefundingBody(response.response, check, lambda: status)
    else:
        run_sync(check.refund_by_status(status))


def _finish_response(app: object, response: Any, **_: object) -> None:
    checks = vars(_get_request()).get(_CHECKS_ATTRIBUTE)
    while checks:
        check = checks[-1]
        if check.result.allowed:
            response.headers.extend(check.response_headers(response.headers))
        if check.refund_pending:
            _report_status(check, response)
        if check.hold is not None and response.is_streamed:
            response.response = LeaseHoldingBody(response.response, check)
        elif check.hold is not None:
            run_sync(check.end())
        checks.pop()


def _end_checks(app: object, exc: BaseException | None = None, **_: object) -> None:
    """Ends the checks of a request that got no response because an exception is propagating."""
    checks = vars(_get_request()).get(_CHECKS_ATTRIBUTE)
    # Ignore the teardown of a context copied to another thread, which can happen while the view still runs.
    while checks and checks.thread == threading.get_ident():
        run_sync(checks.pop().end(raised=isinstance(exc, Exception)))
