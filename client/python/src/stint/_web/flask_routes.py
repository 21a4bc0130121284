"""Makes a limit work if its decorator is written above @app.route, which has registered the view without the limit.

A blueprint does not show its views until it is registered, so the route is corrected when its first request starts.
"""

# mypy: disable-error-code="import-not-found"

import contextlib
import inspect
from collections.abc import Callable
from typing import Any

import flask

View = Callable[..., Any]

_LIMITED_ATTRIBUTE = "_stint_limited_view"  # on the undecorated function: its outermost wrapper with a limit


def record_limited_view(limited: View) -> None:
    with contextlib.suppress(AttributeError):  # a bound method has no attributes, and is not written under a decorator
        setattr(inspect.unwrap(limited), _LIMITED_ATTRIBUTE, limited)
    flask.request_started.connect(_route_to_limited_view)


def _route_to_limited_view(app: Any, **_: object) -> None:
    views = app.view_functions
    view = views.get(flask.request.endpoint)
    limited = getattr(inspect.unwrap(view), _LIMITED_ATTRIBUTE, None)
    bypasses_limit = limited is not None and limited is not view and _wraps(limited, view)
    # If another route has the limited view, the application serves the function both with and without the limit.
    if bypasses_limit and not any(_wraps(other, limited) for other in views.values()):
        views.update({endpoint: limited for endpoint, other in views.items() if _wraps(limited, other)})


def _wraps(outer: Any, inner: object) -> bool:
    """Whether `outer` is `inner`, or `inner` with more decorators."""
    return inspect.unwrap(outer, stop=lambda function: function is inner) is inner
