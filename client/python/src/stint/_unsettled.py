"""The record that on_unsettled gets. Applications may have pickled it, so this module keeps its name."""

from dataclasses import dataclass
from datetime import datetime
from typing import Literal

from ._errors import StintError

Reason = Literal["expired", "unknown", "queue_full", "closed", "rejected"]


@dataclass(frozen=True, slots=True)
class Unsettled:
    """A final cost that may not have reached the server. `key`, `id` and `cost` are the arguments of its SETTLE."""

    key: str  # as in "tokens:acme"; bytes that are not UTF-8 become surrogate escapes
    id: str
    cost: int  # 0 for a cancellation
    reason: Reason
    error: StintError | None  # the error of the last failed attempt
    maybe_applied: bool  # a reply was lost, so the server may have applied this cost after all
    charged: int | None  # units that stay charged without the settlement; None if unknown
    reserved_at: datetime  # in UTC; identifies the quota period in which the request counts
