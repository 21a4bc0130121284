"""Validates the options of middleware and of a route's limit, and the view that a decorator gets."""

import inspect

from .policy_text import validate_policy


def validate_options(
    policy: object,
    key: object,
    cost: object,
    limits: object,
    skip: object = None,
    fail: object = None,
    on_error: object = None,
    refund: object = None,
    denial_body: object = None,
) -> None:
    if (policy is None) == (limits is None) or (limits is not None and (key is not None or cost != 1)):
        raise TypeError("a rate limit needs either policy, with an optional key and cost, or limits")
    if isinstance(policy, str):
        validate_policy(policy)
    if fail not in (None, "open", "closed"):
        raise ValueError(f'fail is {fail!r}: want "open", "closed", or None to follow the policies')
    for name, function in {"key": key, "limits": limits, "skip": skip, "on_error": on_error}.items():
        if function is not None and not callable(function):
            raise TypeError(f"{name} must be a function of the request")
    if refund is not None and not callable(refund):
        raise TypeError("refund must be a function of the response's status")
    if denial_body is not None and not callable(denial_body):
        raise TypeError("denial_body must be a function of the result and the request")


def validate_view(view: object, advice_for_class: str) -> None:
    if inspect.isclass(view):
        raise TypeError(f"limit cannot decorate the class {view.__name__}: {advice_for_class}")
    if not callable(view):
        raise TypeError(f'limit has got a {type(view).__name__}: want a view function, below @limit("policy")')
