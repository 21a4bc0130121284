"""Makes a limit work if its decorator is written above @app.route, which has registered the view without the limit.

The rule is that a limit belongs to its function: a route that reaches the function through none of its limits gets
them all. A blueprint does not show its views until it is registered, so a route is corrected when a request starts.
"""

# mypy: disable-error-code="import-not-found"

import inspect
from collections.abc import Callable
from typing import Any
from weakref import WeakKeyDictionary

import flask

View = Callable[..., Any]
Decorator = Callable[[Any], Any]

_limits_around: "WeakKeyDictionary[View, tuple[Decorator, ...]]" = WeakKeyDictionary()  # innermost first
_limit_of_wrapper: "WeakKeyDictionary[View, Decorator]" = WeakKeyDictionary()


def record_limit(decorator: Decorator, view: View, wrapper: View) -> None:
    _limit_of_wrapper[wrapper] = decorator
    for function in _list_functions(view):
        known = _limits_around.get(function, ())
        if decorator not in known:
            _limits_around[function] = (*known, decorator)
    flask.request_started.connect(_add_bypassed_limits)


def _add_bypassed_limits(app: Any, **_: object) -> None:
    endpoint = flask.request.endpoint
    view = app.view_functions.get(endpoint)
    functions = _list_functions(view)
    applied = {_limit_of_wrapper.get(function) for function in functions}
    for function in reversed(functions):
        limits = _limits_around.get(function, ())
        if limits and applied.isdisjoint(limits):
            for decorator in limits:
                view = decorator(view)
            applied.update(limits)
            app.view_functions[endpoint] = view


def _list_functions(view: Any) -> list[View]:
    """Returns a view and the functions that it wraps, outermost first. Other callables may not be hashable."""
    wrappers: list[Any] = []
    innermost = inspect.unwrap(view, stop=wrappers.append)
    return [each for each in (*wrappers, innermost) if inspect.isfunction(each) or inspect.ismethod(each)]
