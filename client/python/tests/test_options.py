"""The options of a check, which a node of 0.4 rejects."""

from concurrent.futures import Future
from typing import Any

from redis.exceptions import ResponseError
from test_session import World

from stint import InvalidRequest, Unavailable
from stint._connection.call import Call
from stint._connection.link import Link
from stint._connection.session import OMIT_OPTIONS_FOR

OPTIONS = b"WITH", b"MODES"
REJECTED = ResponseError("ERR syntax error: want CHECK policy key cost")


def submit(world: World, name: int) -> Future[Any]:
    call = Call((name,), 0, 5.0)
    future = call.waiter = Future[Any]()
    call.options = OPTIONS
    world.session.submit(call)
    return future


def connect(world: World) -> Link:
    link = world.links[-1]
    world.session.on_connected(link)
    return link


def test_a_rejected_batch_is_sent_again_and_the_options_return_after_a_minute() -> None:
    world = World("up")
    session, futures = world.session, [submit(world, 1), world.call(2), submit(world, 3)]
    link = connect(world)
    assert session.take_batch(link) == [(1, *OPTIONS), (2,), (3, *OPTIONS)]
    session.on_reply(link, REJECTED)
    futures.append(submit(world, 4))
    session.on_reply(link, 2)
    session.on_reply(link, REJECTED)
    assert session.take_batch(link) == [(1,), (3,), (4,)]
    for reply in 1, 3, REJECTED:
        session.on_reply(link, reply)
    assert [future.result(0) for future in futures[:3]] == [1, 2, 3] and type(futures[3].result(0)) is InvalidRequest
    world.now += OMIT_OPTIONS_FOR
    submit(world, 5)
    assert session.take_batch(link) == [(5, *OPTIONS)]


def test_each_connection_is_asked_anew() -> None:
    world = World("up", "up")
    session, future = world.session, submit(world, 1)
    for end in Unavailable("closed"), None:
        link = connect(world)
        assert session.take_batch(link) == [(1, *OPTIONS)]
        session.on_reply(link, REJECTED)
        assert session.take_batch(link) == [(1,)]
        if end:
            session.on_link_failed(link, end)
    session.on_reply(link, 1)
    assert future.result(0) == 1
