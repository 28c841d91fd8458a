"""The switch that joins the hosts of a testbed: a bridge in a network namespace of its own.

The bridge has no uplink, so nothing that happens on the testbed can leave it. Each host has one
port, named like the host. Link faults are made here, outside the hosts, where a real network makes them.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

from testbed.layout import Layout, host_index
from testbed.process import run

_NAT = """
table ip nat_{port} {{
    chain hidden {{ type filter hook prerouting priority raw; ip daddr {private} drop; }}
    chain inward {{ type nat hook prerouting priority dstnat; iifname != {port} ip daddr {public} dnat to {private}; }}
    chain outward {{ type nat hook postrouting priority srcnat; ip saddr {private} snat to {public}; }}
}}
"""


def line_bridge(host: str) -> str:
    """Name the bridge that has the port of a far host (distance.py)."""
    return f"{host}br"


def far_port(host: str) -> str:
    """Name the port at which a far host's packets reach the switch."""
    return f"{host}b"


class Switch:
    """The switch of one testbed."""

    def __init__(self, layout: Layout) -> None:
        self.namespace = layout.switch_namespace

    def exists(self) -> bool:
        return Path("/run/netns", self.namespace).exists()

    def up(self) -> None:
        """Make the namespace and its bridge; nothing happens when they are there."""
        if not self.exists():
            run(["ip", "netns", "add", self.namespace])
        if self._ip("link", "show", "br0", check=False):
            return
        self._ip("link", "set", "lo", "up")
        self._ip("link", "add", "br0", "type", "bridge", "stp_state", "0", "forward_delay", "0")
        self._ip("link", "set", "br0", "up")

    def down(self) -> None:
        """Remove the switch with all its ports; nothing happens when there is none."""
        if self.exists():
            run(["ip", "netns", "del", self.namespace])

    def plug(self, port: str, init_pid: int) -> None:
        """Run a cable from a new port to `eth0` in the network namespace of the process `init_pid`."""
        self.unplug(port)
        # A machine keeps its MAC address through a power cycle; with a new one its neighbours, who remember the old,
        # would not reach it for half a minute.
        mac = f"02:7b:00:00:00:{host_index(port):02x}"
        peer = ["peer", "name", "eth0", "address", mac, "netns", str(init_pid)]
        self._ip("link", "add", port, "type", "veth", *peer)
        is_far = self._ip("link", "show", line_bridge(port), check=False)
        self._ip("link", "set", port, "master", line_bridge(port) if is_far else "br0", "up")

    def unplug(self, port: str) -> None:
        """Remove a port with its cable; nothing happens when there is none."""
        self._ip("link", "del", port, check=False)

    def set_port(self, port: str, *, up: bool) -> None:
        """Pull (`up=False`) or put back a host's cable: the host sees its carrier go and come."""
        self._ip("link", "set", port, "up" if up else "down")

    def set_mtu(self, port: str, size_bytes: int) -> None:
        """Drop larger packets to and from a host, without a word."""
        self._ip("link", "set", port, "mtu", str(size_bytes))

    def translate(self, port: str, private: str, public: str) -> None:
        """Put a host behind one-to-one NAT: the switch becomes its router, at the address .254 of its private /24.

        No other host reaches the private address, and the host itself does not reach its public one.
        """
        self._ip("link", "set", port, "nomaster")
        self._ip("address", "add", f"{private.rpartition('.')[0]}.254/24", "dev", port)
        self._ip("address", "add", f"{public}/24", "dev", "br0")
        run(["ip", "netns", "exec", self.namespace, "sysctl", "-w", "net.ipv4.ip_forward=1"])
        self.nft(_NAT.format(port=port, private=private, public=public))

    def ports(self) -> dict[str, bool]:
        """Every port's name, and whether its cable is in."""
        if not self.exists():
            return {}
        links = json.loads(self._ip("-j", "link", "show", "type", "veth") or "[]")
        return {link["ifname"]: "UP" in link["flags"] for link in links}

    def nft(self, script: str) -> None:
        """Apply an nftables script on the switch, all of it or nothing."""
        run(["ip", "netns", "exec", self.namespace, "nft", "-f", "-"], stdin=script)

    def batch(self, *commands: str, check: bool = True) -> None:
        """Run commands of `ip` on the switch. One that fails does not stop the others."""
        run(["ip", "-n", self.namespace, "-force", "-batch", "-"], stdin="\n".join(commands) + "\n", check=check)

    def _ip(self, *words: str, check: bool = True) -> str:
        argv: Sequence[str] = ["ip", "-n", self.namespace, *words]
        return run(argv, check=check).stdout
