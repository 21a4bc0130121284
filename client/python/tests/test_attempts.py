"""A reserved limit without a cost counts attempts, whether it is given alone or in a list."""

import contextlib
from typing import Any

import pytest
from harness import Server

import stint

FORMS = {
    "alone": (("api", "a"), 1),
    "in a list": (([("api", "a")],), 1),
    "a cost of 1": (("api", "a", 1), 0),
    "a cost of 1 in a list": (([("api", "a", 1)],), 0),
}
each_form = pytest.mark.parametrize(("limits", "charged"), FORMS.values(), ids=list(FORMS))


@each_form
async def test_failed_work(limiter_class: Any, server: Server, limits: tuple[Any, ...], charged: int) -> None:
    async with limiter_class(server.url) as limiter:
        with pytest.raises(PermissionError):
            async with limiter.reserve(*limits):
                raise PermissionError
    assert server.used("api:a") == charged


@each_form
async def test_cancel(limiter_class: Any, server: Server, limits: tuple[Any, ...], charged: int) -> None:
    async with limiter_class(server.url) as limiter:
        await (await limiter.open(*limits)).cancel()
    assert server.used("api:a") == charged


def test_a_single_limit_is_still_metered_and_settled(server: Server) -> None:
    with stint.Limiter(server.url) as limiter:
        list(limiter.open("api", "metered").meter([2, 3], int, base=1))
        with contextlib.suppress(PermissionError), limiter.reserve("api", "settled") as attempt:
            attempt.settle(0)
            raise PermissionError
    assert (server.used("api:metered"), server.used("api:settled")) == (6, 0)


def test_a_lease_is_released(server: Server) -> None:
    with stint.Limiter(server.url) as limiter:
        with contextlib.suppress(PermissionError), limiter.reserve("one", "failed"):
            raise PermissionError
        limiter.open("one", "cancelled").cancel()
    assert server.used("one:failed") == server.used("one:cancelled") == 0
