"""Derives keys from requests. `header` produces the same keys as the Go middleware and the server's rules."""

import hashlib
import re
from collections.abc import Callable
from uuid import UUID

from .._calls.arguments import MAX_TEXT
from .._names import counter_name
from .address import is_network, parse_address
from .request import Request
from .warnings import Warnings

RequestKey = str | bytes | int | UUID | None

# Unicode's White_Space. str.strip would also remove four control characters.
SPACES = "\t\n\v\f\r \x85\xa0\u1680\u2028\u2029\u202f\u205f\u3000" + "".join(map(chr, range(0x2000, 0x200B)))

# These spellings are part of stored keys, so the list must not change.
SCHEMES = ("Bearer", "ApiKey", "Api-Key", "AWS4-HMAC-SHA256", "DPoP", "JWT", "NTLM", "OAuth")

_SCHEME_BY_FOLDED = {scheme.casefold(): scheme for scheme in SCHEMES}
_FIELD_NAME = re.compile(r"[-!#$%&'*+.^_`|~0-9A-Za-z]+")
_CREDENTIAL_NAME = re.compile("authorization|apikey|token|secret|password|session")  # as in rulekey.NamesCredential
_CREDENTIALS = re.compile(r"([^ \t]+)[ \t]+(.*)", re.DOTALL)
_ADDRESS_NAME = re.compile(
    r"(^ip|[-_]ip|clientip|-ipv6|(remote[-_]|client-)addr(ess)?|forwarded[-_]for|external-address)$"
)
_DESTINATIONS = {"destination", "dest", "dst", "target", "server", "upstream", "backend", "local"}
_WITH_PORT = re.compile(r"(?:([^:\[\]]*)|\[(.*:.*)\]):0*([0-9]{1,5})", re.DOTALL)


class HeaderKey(str):
    """A key produced by `header`. Bytes that are not UTF-8 are stored as surrogate escapes."""

    __slots__ = ()


def header(name: str) -> Callable[[Request], str | None]:
    """Returns a key function that reads a header, such as X-Api-Key.

    A request is keyed by the client's address if the header is missing. The same applies if the value looks like an
    address, so that a caller cannot use up another address's limit. The authentication scheme, such as Bearer, is
    case-insensitive. In a header with a name like X-Real-Ip, which your proxy must set, an address is used as the key.

    Do not pass X-Forwarded-For: a caller can prepend to that list, and each spelling of the list would get a new
    counter. Omit the key instead, so that the middleware counts by the client's address.
    """
    if not isinstance(name, str) or not _FIELD_NAME.fullmatch(name):
        raise ValueError(f'the name of the header is {name!r}: want one like "X-Api-Key"')
    name = name.lower()
    names_address = bool(_ADDRESS_NAME.search(name)) and _DESTINATIONS.isdisjoint(re.split("[-_.]", name))
    has_scheme = name.endswith("authorization")

    def read_key(request: Request) -> str | None:
        value = request._get_header(name) or ""
        if not value.isascii():
            value = value.encode("latin-1", "replace").decode(errors="surrogateescape")
        value = value.strip(SPACES)
        if names_address and (key := _canonicalize_address(value)):
            return HeaderKey(key)
        if not value or is_network(value.partition("/")[0].encode(errors="surrogateescape")):
            return None
        credentials = _CREDENTIALS.fullmatch(value)
        if credentials and (has_scheme or credentials[1].casefold() == "bearer"):
            value = f"{_canonicalize_scheme(credentials[1])} {credentials[2]}"
        return HeaderKey(value)

    return read_key


def names_credential(name: str) -> bool:
    """Whether the server takes a header for a credential. Only the letters of its name count, in any case."""
    return bool(_CREDENTIAL_NAME.search(re.sub("[^a-z]", "", name.lower())))


def _canonicalize_address(value: str) -> str | None:
    """Returns the key for an address in a header, or None. Stricter than parse_address, which reads peer addresses."""
    host = value.strip("[]")
    if with_port := _WITH_PORT.fullmatch(value):
        host = (with_port[1] or with_port[2] or "") if int(with_port[3]) <= 65535 else ""
    elif value.count(":") == 1 or value.rpartition(":")[0].endswith("]"):
        return None
    host, has_zone, zone = host.partition("%")
    if (has_zone and not (zone and ":" in host)) or host.count(":") == 1 or host.startswith("["):
        return None
    address = parse_address(host)
    return address.key if address.text else None


def _canonicalize_scheme(scheme: str) -> str:
    usual = _SCHEME_BY_FOLDED.get(scheme.casefold())
    return usual or scheme.encode(errors="surrogateescape").capitalize().decode(errors="surrogateescape")


def make_key(policy: object, key: object, request: Request, warnings: Warnings) -> bytes:
    """Converts a key function's result to a valid key. A value sent by a caller must never cause an error."""
    if key is None:
        return request.address.encode()
    if isinstance(key, str):
        data = key.encode(errors="surrogateescape" if isinstance(key, HeaderKey) else "surrogatepass")
    elif isinstance(key, int | UUID):
        data = str(key).encode()
    elif isinstance(key, bytes):
        data = key
    else:  # str(key) may contain a memory address, and so differ for each request
        raise TypeError(f"a key is of type {type(key).__name__}: want str, bytes, int, UUID or None")
    # The tier is excluded from the length, so that a key is the same under every tier.
    if len(counter_name(str(policy).encode(errors="replace"), data)) > MAX_TEXT:
        return b"sha256:" + hashlib.sha256(data).hexdigest().encode()
    if not isinstance(key, HeaderKey):
        warnings.warn_if_key_is_address(data)
    return data or request.address.encode()
