"""A published port 53 next to the node's resolvers."""

from pathlib import Path

import pytest
from swarm_worker.engine.dns_port import around_resolvers
from swarm_worker.net.firewall.ingress import Ports
from swarm_worker.net.firewall.nftables import Targets
from swarm_worker.net.kernel.host import listening_ports


@pytest.mark.skipif("sys.byteorder != 'little'")
@pytest.mark.parametrize(
    ("address", "is_conflict"), [("3500007F", False), ("0401800A", False), ("0100007F", True), ("00000000", True)]
)
def test_only_a_resolver_that_would_lose_queries_is_a_conflict(tmp_path: Path, address: str, is_conflict: bool) -> None:
    (tmp_path / "route").write_text("Iface\nsw-abcdefghij 0001800A 00000000 0001 0 0 0 00FFFFFF 0 0 0\n")
    (tmp_path / "udp").write_text(f"sl\n1: {address}:0035 00000000:0000 07\n")
    assert bool(listening_ports(tmp_path)) == is_conflict


@pytest.mark.parametrize("port", [53, 5353])
def test_only_port_53_spares_other_loopback_addresses(port: int) -> None:
    rules = Ports({("udp", port): Targets(("10.128.0.9 . 53",))}, frozenset(), frozenset(), frozenset()).full()
    assert ("ip daddr != 127.0.0.1 return" in rules) == (port == 53)


def test_in_host_mode_each_address_is_bound() -> None:
    addresses = ["10.0.0.5", "127.0.0.1", "::"]
    unchanged = [{"HostPort": "5353"}, {"HostIp": "10.0.0.5", "HostPort": "53"}]
    bound = around_resolvers({"53/udp": [{"HostPort": "53"}], "53/tcp": unchanged}, lambda: addresses)
    assert bound == {"53/udp": [{"HostIp": address, "HostPort": "53"} for address in addresses], "53/tcp": unchanged}
