"""Encodes commands and splits a stream into replies, with hiredis."""

from collections.abc import Iterable

import hiredis

from .endpoint import Command

READ_SIZE = 65536  # more than a TLS record, so a read leaves no decrypted bytes that polling the socket would miss

# What hiredis.Reader.gets returns until a whole reply has arrived. No reply is this value, as RESP2 has no booleans.
INCOMPLETE = False


def pack_commands(commands: Iterable[Command]) -> bytes:
    return b"".join(map(hiredis.pack_command, commands))  # type: ignore[arg-type]  # its stub allows one argument


def feed_reader(reader: hiredis.Reader, data: bytes) -> None:
    """Passes the result of a read to the reader, or raises at the end of the stream."""
    if not data:
        raise ConnectionError("the server closed the connection")
    reader.feed(data)
