"""The client of the stint rate limit server.

Middleware and limits for routes are in stint.asgi, stint.wsgi, stint.fastapi, stint.flask and stint.django.
"""

from ._calls.arguments import Limit
from ._errors import AuthError, Denied, InvalidRequest, LeaseLost, OutOfMemory, StintError, Unavailable, UnknownPolicy
from ._limiter import AsyncLimiter, Limiter
from ._reservations.open import OpenReservation
from ._reservations.reservation import Lease, Reservation
from ._result import LimitResult, Override, Period, Result
from ._unsettled import Unsettled
from ._web.keys import header, plain_header, secret_header, secret_key
from ._web.request import Request

__version__ = "0.11.0"

__all__ = [
    "AsyncLimiter",
    "AuthError",
    "Denied",
    "InvalidRequest",
    "Lease",
    "LeaseLost",
    "Limit",
    "LimitResult",
    "Limiter",
    "OpenReservation",
    "OutOfMemory",
    "Override",
    "Period",
    "Request",
    "Reservation",
    "Result",
    "StintError",
    "Unavailable",
    "UnknownPolicy",
    "Unsettled",
    "header",
    "plain_header",
    "secret_header",
    "secret_key",
]
