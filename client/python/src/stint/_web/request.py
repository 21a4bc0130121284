"""What the middleware knows of a request, under any framework."""

from abc import ABC, abstractmethod
from collections.abc import Mapping, MutableMapping
from typing import Any, ClassVar, NamedTuple

from .address import Address


class SetupHints(NamedTuple):
    """What the warnings advise under a framework."""

    no_address: str
    proxy: str
    spoofable: str
    cors: str
    preflights: str


class Forwarding(NamedTuple):
    """The fields in which proxies name the client, each with all its lines."""

    x_forwarded_for: str
    forwarded: str
    x_real_ip: str


class Request(ABC):
    """What the middleware's functions get to see of a request."""

    method: str
    path: str
    _client: Address
    _store: MutableMapping[str, Any]  # the scope or the environ, which all layers see
    _hints: ClassVar[SetupHints]

    @property
    @abstractmethod
    def headers(self) -> Mapping[str, str]:
        """The header fields. Lookups ignore case."""

    @property
    def address(self) -> str:
        """The client's address as a key: an IPv4 address, or the /64 of an IPv6 address."""
        return self._client.key

    def _get_header(self, name: str) -> str | None:
        """Takes a lowercase name. Adapters spare it the decoding of all fields."""
        return self.headers.get(name)

    def _find_forwarding(self) -> Forwarding | None:
        return None

    def _is_from_test_client(self) -> bool:
        """Whether it has no address only because a test has made it."""
        return False
