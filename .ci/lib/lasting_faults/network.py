"""Hosts on one bridge, which can drop their packets and limit their bandwidth."""

import contextlib
import json

from lib.namespaces import Namespace
from lib.script import ROOT, run


class Bridge(Namespace):
    def __init__(self, cleanup: contextlib.ExitStack) -> None:
        super().__init__("bridge", cleanup)
        self.run_ip("link add name br0 up type bridge")
        self.run_nft("add table bridge faults")
        self.run_nft("add chain bridge faults forward { type filter hook forward priority 0; }")

    def run_nft(self, command: str) -> None:
        run(ROOT, *self.wrapper, "nft", command)

    def drop_packets(self, match: str) -> None:
        """Takes an expression of nftables. The sender sees no error, and nothing removes the rule."""
        self.run_nft(f"add rule bridge faults forward {match} drop")


class Host(Namespace):
    def __init__(self, name: str, ip: str, bridge: Bridge, cleanup: contextlib.ExitStack) -> None:
        super().__init__(name, cleanup)
        self.bridge = bridge
        self.bridge_port = name
        bridge.run_ip(f"link add name {self.bridge_port} up master br0 type veth peer name eth0 netns {self.name}")
        self.run_ip("link set eth0 up")
        self.set_ip(ip)

    def set_ip(self, ip: str) -> None:
        self.ip = ip
        self.run_ip("address flush dev eth0")
        self.run_ip(f"address add {ip}/24 dev eth0")

    def limit_bandwidth(self, mbit: int) -> None:
        """Limits what the host receives to this many Mbit/s."""
        run(ROOT, *self.bridge.wrapper, "tc", *f"qdisc add dev {self.bridge_port} root tbf rate {mbit}mbit burst 16kb latency 100ms".split())

    def restore_bandwidth(self) -> None:
        run(ROOT, *self.bridge.wrapper, "tc", "qdisc", "delete", "dev", self.bridge_port, "root")

    def count_received_bytes(self) -> int:
        return int(json.loads(self.run_ip("-json -stats link show eth0"))[0]["stats64"]["rx"]["bytes"])
