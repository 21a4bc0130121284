"""Rate limiting for Flask. It denies inside the application, so flask-cors and other extensions add to a denial."""

# mypy: disable-error-code="import-not-found"

import threading
from collections.abc import Callable
from typing import Any, Literal

import flask

from . import _http
from ._driver import run
from ._environ import EnvironRequest, HeldBody, format_status, reaches_no_view, wait_for_delay
from ._errors import StintError
from ._keys import RequestKey
from ._limiter import Limiter
from ._preflight import Answer, is_preflight
from ._request import Cures

__all__ = ["RateLimit", "Request"]

_PROXY_FIX = "Add app.wsgi_app = ProxyFix(app.wsgi_app, x_for=1), and have your proxy set X-Forwarded-For"

# An attribute of Flask's request, because a subrequest may get a copy of the environ, and share `g`.
_VISITS = "_stint_visits"


class Request(EnvironRequest):
    """An HTTP request. Functions run in Flask's request context, so `flask.request` and `flask.g` have the rest."""

    _cures = Cures(
        no_address=_PROXY_FIX,
        proxy=_PROXY_FIX,
        chosen="Set x_for of ProxyFix to the number of your proxies, and let nobody else reach the application",
        cors="Use CORS(app) of flask-cors, which adds to the denials of stint.flask, in place of a view's decorator",
    )


class _Visits(list[_http.Visit]):
    """Those of one request, in the order of their checks."""

    def __init__(self) -> None:
        self.thread = threading.get_ident()


class RateLimit:
    """Checks each request of an application or a blueprint, as a before_request function.

    The options are those of stint.wsgi.RateLimitMiddleware.
    """

    def __init__(
        self,
        app: "flask.Flask | flask.Blueprint | None" = None,
        *,
        limiter: Limiter,
        policy: str | Callable[[Request], str] | None = None,
        key: Callable[[Request], RequestKey] | None = None,
        cost: int | Callable[[Request], int] = 1,
        limits: Callable[[Request], _http.RequestLimits] | None = None,
        skip: Callable[[Request], bool] | None = None,
        fail: Literal["open", "closed"] | None = None,
        on_error: Callable[[StintError, Request], object] | None = None,
    ) -> None:
        if not isinstance(limiter, Limiter):
            raise TypeError("the Flask extension needs a stint.Limiter")
        self._limiter = limiter
        self._gate = _http.Gate(
            limiter, policy=policy, key=key, cost=cost, limits=limits, skip=skip, fail=fail, on_error=on_error
        )
        if app is not None:
            self.init_app(app)

    def init_app(self, app: "flask.Flask | flask.Blueprint") -> None:
        app.before_request(self._check_request)
        # Unlike an after_request function, a signal gets the final response, whatever the order of the extensions.
        flask.request_finished.connect(_finish_response)
        flask.request_tearing_down.connect(_end_visits)

    def _check_request(self) -> Any:
        request = _get_request()
        visits = vars(request).setdefault(_VISITS, _Visits())
        if visits and any(visit.gate is self._gate for visit in visits):  # on an application and on its blueprint
            return None
        visit = run(self._gate.enter(self._limiter._driver(), Request(request.environ)))
        if visit is None:
            return None
        if is_preflight(visit.request) and reaches_no_view(request):
            visit.pass_free()
            return None
        visits.append(visit)
        run(visit.begin())
        result = visit.result
        if not result.allowed:
            status = format_status(result.status)
            return flask.current_app.response_class(result._body, status, visit.list_denial_fields())
        wait_for_delay(visit)
        if visit.pending:
            flask.after_this_request(lambda response: _judge_preflight(visit, response))
        return None


def _get_request() -> Any:
    proxy: Any = flask.request
    return proxy._get_current_object()


def _judge_preflight(visit: _http.Visit, response: Any) -> Any:
    """Runs before the after_request functions, so it does not take the work of flask-cors for the view's."""
    if visit.pending:
        answer = Answer(response.status_code, response.headers)
        free = answer.is_free(response.get_data() if response.is_sequence else b"", response.is_sequence)
        run(visit.conclude(bool(free), answer.has_cors and not _has_cors_extension()))
    return response


def _has_cors_extension() -> bool:
    functions = flask.current_app.after_request_funcs
    hooks = [hook for scope in (None, *_get_request().blueprints) for hook in functions.get(scope, ())]
    return any(getattr(hook, "__module__", None) == "flask_cors.extension" for hook in hooks)


def _finish_response(app: object, response: Any, **_: object) -> None:
    visits = vars(_get_request()).get(_VISITS)
    while visits:
        visit = visits[-1]
        if visit.result.allowed:
            response.headers.extend(visit.list_fields(response.headers))
        if visit.hold is not None and response.is_streamed:
            response.response = HeldBody(response.response, visit)
        elif visit.hold is not None or visit.pending:
            run(visit.end())
        visits.pop()


def _end_visits(app: object, **_: object) -> None:
    """Ends those that got no response, because an exception propagates."""
    visits = vars(_get_request()).get(_VISITS)
    # A copy of the context in another thread is torn down too, while the view still runs.
    while visits and visits.thread == threading.get_ident():
        run(visits.pop().end())
