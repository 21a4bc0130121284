"""Defines Refused, which must stay in this module because pickled Unsettled records refer to it by module name."""

from ._errors import Unavailable


class Refused(Unavailable):
    """Nothing listens at the node's address."""
