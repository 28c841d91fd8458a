"""The two addresses of a task in a network with both IP versions."""

from ipaddress import IPv6Address

import pytest
from swarm_api.dual_stack import DualStack

SUBNETS = DualStack("10.0.1.0/24", "fd00:1::/64")


@pytest.mark.parametrize(("ipv4", "ipv6"), [("10.0.1.0", "fd00:1::"), ("10.0.1.255", "fd00:1::ff")])
def test_each_address_leads_to_the_other(ipv4: str, ipv6: str) -> None:
    assert (SUBNETS.ipv6(ipv4), SUBNETS.ipv4(IPv6Address(ipv6))) == (ipv6, ipv4)


@pytest.mark.parametrize("ipv6", ["fd00:1::100", "fd00:0:ffff:ffff:ffff:ffff:ffff:ffff"])
def test_an_address_next_to_the_range_belongs_to_no_task(ipv6: str) -> None:
    assert SUBNETS.ipv4(IPv6Address(ipv6)) == ""


def test_a_range_keeps_its_size() -> None:
    assert (SUBNETS.ipv6("10.0.1.128/25"), SUBNETS.ipv6("")) == ("fd00:1::80/121", "")


def test_the_ipv6_subnet_has_room_for_every_address() -> None:
    with pytest.raises(ValueError, match="has fewer addresses than"):
        DualStack("10.0.1.0/24", "fd00:1::/121")
