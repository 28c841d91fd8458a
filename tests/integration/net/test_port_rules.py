"""What a port of a bridge may send, frame by frame: without Docker, in a bare namespace."""

from __future__ import annotations

import socket
from dataclasses import replace
from functools import partial
from ipaddress import ip_address

import pytest
from swarm_worker.net.firewall.nftables import Table
from swarm_worker.net.firewall.port_rules import TABLE, Sender, Senders
from swarm_worker.net.firewall.unbound_addresses import UnboundAddress
from swarm_worker.net.kernel.commands import run
from swarm_worker.net.kernel.port_watch import PortChange, PortWatch
from swarm_worker.net.plan import mac_of

from testbed.process import wait_until
from tests.integration.net.test_rules import alone

pytestmark = pytest.mark.integration

GATEWAY, RUNNING, REMOTE, NEW, PLAIN = (f"10.128.1.{last}" for last in (4, 11, 12, 13, 130))
OUTSIDE, RANDOM_MAC, EVERYONE = "192.0.2.9", "5a:00:00:00:00:01", "ff:ff:ff:ff:ff:ff"
END = b"the end".hex()


def ipv6(address: str) -> str:
    return f"fd00::{int(address.rpartition('.')[2]):x}"


RULES = Senders(
    frozenset({Sender("veth9", mac_of(RUNNING), RUNNING), Sender("veth9", mac_of(RUNNING), ipv6(RUNNING))}),
    frozenset({"10.128.1.0/24", "fd00::/64"}),
    frozenset(UnboundAddress(address, mac_of(address), ipv6(address), address == PLAIN) for address in (NEW, PLAIN)),
)


def packed(*addresses: str) -> str:
    return "".join(ip_address(address).packed.hex() for address in addresses)


def arp(mac: str, address: str, names: str = "", tag: str = "") -> str:
    return f"{EVERYONE} {mac} {tag} 0806 0001080006040001 {names or mac} {packed(address)} {'00' * 6} {packed(GATEWAY)}"


def ip(mac: str, source: str, target: str = RUNNING) -> str:
    header = bytes.fromhex(f"45000014 00000000 40fd0000 {packed(source, target)}")
    checksum = (0xFFFF - int.from_bytes(header)) % 0xFFFF
    return f"{EVERYONE} {mac} 0800 {header[:10].hex()} {checksum:04x} {header[12:].hex()}"


def icmpv6(mac: str, source: str, message: str) -> str:
    length = len(bytes.fromhex(message.replace(":", "")))
    return f"333300000001 {mac} 86dd 60000000 {length:04x} 3aff {packed(source, 'ff02::1')} {message}"


def solicitation(mac: str, address: str, names: str = "") -> str:
    return icmpv6(mac, ipv6(address), f"87000000 00000000 {packed(ipv6(GATEWAY))} 0101 {names or mac}")


def advertisement(mac: str, address: str, names: str = "", source: str = "") -> str:
    return icmpv6(mac, source or ipv6(address), f"88000000 20000000 {packed(ipv6(address))} 0201 {names or mac}")


HONEST = {
    f"{who}: {make.__name__}": make(mac, address)
    for who, mac, address in (
        ("a task", mac_of(NEW), NEW),
        ("a plain container", mac_of(PLAIN), PLAIN),
        ("a plain container of Docker 28", RANDOM_MAC, PLAIN),
    )
    for make in (arp, ip, solicitation, advertisement)
} | {"a ping in IPv6": icmpv6(mac_of(NEW), ipv6(NEW), "80000000 00000000")}

FORGED = {
    **{
        f"{make.__name__} for {address} from {mac}": make(mac, address)
        for address in (GATEWAY, RUNNING, REMOTE)
        for mac in (mac_of(address), mac_of(NEW), RANDOM_MAC)
        for make in (arp, ip, solicitation, advertisement)
    },
    **{
        f"{make.__name__} with another MAC address for a new task": make(mac_of(NEW), NEW, RANDOM_MAC)
        for make in (arp, solicitation, advertisement)
    },
    **{f"the MAC address of {owner}": ip(mac_of(owner), PLAIN) for owner in (GATEWAY, RUNNING, REMOTE)},
    **{f"the tag {tag}": arp(RANDOM_MAC, RUNNING, tag=tag) for tag in ("81000000", "88a8e000", "81000000 81000000")},
    "a source outside": ip(RANDOM_MAC, OUTSIDE),
    "an advertisement from a link-local address": advertisement(RANDOM_MAC, RUNNING, source="fe80::1"),
    "an advertisement from an unbound address": advertisement(RANDOM_MAC, RUNNING, source=ipv6(PLAIN)),
    "a router": icmpv6(RANDOM_MAC, "fe80::1", f"86000000 40082328 {'00' * 8}"),
}


def make_bridge() -> None:
    """A bridge with the ports veth0 and veth1, which lead to `sender` and `receiver`."""
    lines = ["link add sw-red up type bridge mcast_snooping 0"]
    for port, end in (("veth0", "sender"), ("veth1", "receiver")):
        lines += [f"link add {port} up master sw-red type veth peer name {end}", f"link set {end} up"]
    run(["ip", "-batch", "-"], "\n".join(lines))
    wait_until(lambda: run(["bridge", "link"]).count("state forwarding") == 2, "the ports", 30)


def send(frame: str, device: str = "sender") -> None:
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as packets:
        packets.sendto(bytes.fromhex(frame.replace(":", "")), (device, 0))


def arriving(frames: dict[str, str], rules: Senders | None) -> set[str]:
    """The names of the frames that pass the bridge."""
    make_bridge()
    if rules:
        Table(TABLE, "bridge").apply(rules)
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as receiver:
        receiver.bind(("receiver", 3))  # ETH_P_ALL
        receiver.settimeout(30)
        found = set()
        for name, frame in frames.items():
            send(frame)
            send(f"{EVERYONE} {RANDOM_MAC} 88b5 {END}", "veth1")
            while not (data := receiver.recv(2000).hex()).endswith(END):
                if data[-16:] in frame.replace(":", "").replace(" ", "")[-16:]:
                    found.add(name)
        return found


def test_a_port_that_is_not_bound_sends_only_under_unbound_addresses() -> None:
    assert alone(partial(arriving, HONEST | FORGED, RULES)) == set(HONEST)


@pytest.mark.parametrize("rules", [None, replace(RULES, foreign=frozenset({"veth0"}))], ids=["no rules", "foreign"])
def test_the_ports_of_other_bridges_are_free(rules: Senders | None) -> None:
    assert alone(partial(arriving, FORGED, rules)) == set(FORGED)


def test_a_new_port_of_another_bridge_loses_nothing() -> None:
    frames = {"ip": ip("02:42:ac:11:00:02", "172.17.0.2", OUTSIDE), "ipv6": icmpv6(RANDOM_MAC, "fe80::1", "80" * 8)}
    assert alone(partial(arriving, frames, RULES)) == set(frames)


def test_a_port_that_comes_or_goes_is_noticed() -> None:
    def work() -> None:
        watch = PortWatch()
        make_bridge()
        assert watch.read() is PortChange.ADDED
        run(["ip", "link", "del", "veth0"])
        assert watch.read() is PortChange.REMOVED
        assert watch.read() is not PortChange.REMOVED
        watch.close()

    alone(work)
