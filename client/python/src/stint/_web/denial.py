"""Validates what the option `denial_body` returns, so that no server or framework rejects the 429 that has it."""

import re
from typing import NamedTuple

DenialBody = tuple[str | bytes, str]  # the body and its content type

_HEADER_VALUE = re.compile(r"[!-~](?:[ -~]*[!-~])?")  # printable ASCII; h11 rejects a space at either end


class Content(NamedTuple):
    body: bytes
    content_type: str


def parse_denial_body(value: object) -> Content:
    """No message quotes the value, which may come from the caller."""
    match value:
        case (str() | bytes() as body, str() as content_type):
            valid = _HEADER_VALUE.fullmatch(content_type)
            if valid is None:
                raise ValueError('the content type is not a valid header value: want one like "application/json"')
            # WSGI servers may reject subclasses, such as a StrEnum, so both values are converted.
            return Content(body.encode() if isinstance(body, str) else bytes(body), valid[0])
    raise TypeError("the result is not a body (str or bytes) and a content type (str): want (body, content_type)")
