"""The client of the stint rate limit server. Middleware is in stint.asgi, stint.wsgi, stint.flask and stint.django."""

from ._calls import Limit
from ._errors import AuthError, Denied, InvalidRequest, LeaseLost, OutOfMemory, StintError, Unavailable, UnknownPolicy
from ._keys import header
from ._limiter import AsyncLimiter, Limiter
from ._open import OpenReservation
from ._request import Request
from ._reserve import Lease, Reservation
from ._result import LimitResult, Override, Period, Result
from ._unsettled import Unsettled

__version__ = "0.6.0"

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
]
