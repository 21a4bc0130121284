"""Signs that the middleware is set up wrongly. Each gets one warning, which quotes no key or header."""

import logging
import re

from ._address import Address, is_network, parse_address
from ._log import log
from ._request import Forwarding, Request

MAX_HOPS = 16  # of each field, from its end; a caller can send thousands

_FORWARDED_FOR = re.compile(r'(?:^|[,; \t])for="?([^,;" \t]*)', re.IGNORECASE)


class Warnings:
    def __init__(self) -> None:
        self._given: dict[str, object] = {}

    def inspect_address(self, request: Request) -> None:
        client = request._client
        if not client.text:
            text = "a request has no client address, as on a Unix socket, so all such callers count as 0.0.0.0"
            return self._warn("no address", f"{text}. {request._cures.no_address}")
        forwarding = request._find_forwarding()
        if forwarding is None:
            return
        if not client.is_public and "proxy" not in self._given and not _is_listed(client, forwarding):
            text = f"the client address {client.text.decode()} looks like a proxy's, so its callers count as one"
            self._warn("proxy", f"{text}. {request._cures.proxy}")
        if "chosen" not in self._given and _may_be_chosen(client, forwarding, request):
            text = "the client address may be chosen by the caller, who could evade limits and blocks"
            self._warn("chosen", f"{text}. {request._cures.chosen}")

    def inspect_key(self, key: bytes) -> None:
        if "key" not in self._given and is_network(key):
            self._warn(
                "key",
                "a function's key is an address, so it shares that address's limit, blocks and exemptions. "
                "Return None for the client's address, and use stint.header(name) for a key that the caller sends",
            )

    def note_inner_cors(self, request: Request) -> None:
        text = "a CORS layer runs after the rate limiter, so a page gets a network error in place of a 429"
        self._warn("cors", f"{text}. {request._cures.cors}")

    def note_old_server(self) -> None:
        self._warn(
            "old server",
            "blocks of addresses need 0.5 to apply to requests with another key: upgrade every node and sidecar",
        )

    def _warn(self, kind: str, text: str) -> None:
        mine = object()
        if self._given.setdefault(kind, mine) is mine:  # atomic, without a lock that a fork could copy
            log(text, logging.WARNING)


def _parse_hops(field: str) -> list[Address]:
    return [parse_address(hop.strip()) for hop in field.rsplit(",", MAX_HOPS)[-MAX_HOPS:]]


def _is_listed(client: Address, forwarding: Forwarding) -> bool:
    fields = forwarding.x_forwarded_for, forwarding.x_real_ip, ",".join(_FORWARDED_FOR.findall(forwarding.forwarded))
    return any(client in _parse_hops(field) for field in fields)


def _may_be_chosen(client: Address, forwarding: Forwarding, request: Request) -> bool:
    peer = parse_address(request._find_socket_peer())
    if peer == client:
        return False
    if peer.is_public:
        return True
    if "," not in forwarding.x_forwarded_for:
        return False
    public_follows = False
    for hop in reversed(_parse_hops(forwarding.x_forwarded_for)):
        if hop == client:
            return public_follows
        public_follows = public_follows or hop.is_public
    return False
