"""One key for each caller, however its address is spelled. The server and the Go middleware use the same keys."""

from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address

NAT64 = IPv6Network("64:ff9b::/32")
TEREDO = IPv6Network("2001::/32")
# An embedded address from these is not the host of that address here, whose exemptions it would get.
NOT_PUBLIC = [
    IPv4Network(network)
    for network in (
        "0.0.0.0/32",
        "10.0.0.0/8",
        "127.0.0.0/8",
        "169.254.0.0/16",
        "172.16.0.0/12",
        "192.168.0.0/16",
        "224.0.0.0/4",
        "255.255.255.255/32",
    )
]


@lru_cache(maxsize=4096)
def address_key(text: str) -> str:
    """Returns an IPv4 address, or the /64 of an IPv6 address, because a subscriber has all of that."""
    if text.startswith("["):
        text = text[1:].partition("]")[0]
    elif text.count(":") == 1:
        text = text.partition(":")[0]
    try:
        address = ip_address(text.partition("%")[0])
    except ValueError:  # a Unix socket
        return "0.0.0.0"
    if isinstance(address, IPv4Address):
        return str(address)
    if (host := address.ipv4_mapped or _embedded(address)) is not None:
        return str(host)
    if address in NAT64 or address in TEREDO:  # the /64 is the translator's
        return str(address)
    return str(IPv6Network((address, 64), strict=False))


def _embedded(address: IPv6Address) -> IPv4Address | None:
    host = address.teredo[1] if address.teredo else address.sixtofour
    if address in NAT64 and address.packed[8:12] == bytes(4):
        host = IPv4Address(address.packed[12:])
    return None if host is None or any(host in network for network in NOT_PUBLIC) else host
