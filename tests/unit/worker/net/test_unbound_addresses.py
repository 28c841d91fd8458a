"""Under which addresses a container may send before its port is bound."""

from swarm_worker.net.firewall.unbound_addresses import unbound_addresses

from tests.unit.worker.net.assignments import OTHER, endpoint, network, plan, service, task


def test_an_address_that_has_an_owner_is_not_unbound() -> None:
    tasks = [task(f"t{last}", ("red", f"10.128.1.{last}")) for last in (1, 11, 12, 13, 14)]
    owners = (endpoint("red", "web", 1, "10.128.1.12", OTHER), service("red", "web", "10.128.1.13"))
    (found,) = unbound_addresses(plan(network("red", 1), *tasks, *owners), {"10.128.1.14"})
    assert (found.address, found.is_plain) == ("10.128.1.11", False)


def test_the_nodes_part_of_an_attachable_network_is_unbound() -> None:
    red = network("red", 1, attachable=True, attachable_range="10.128.1.128/28", ipv6_subnet="fd00::/64")
    found = unbound_addresses(plan(red), {"10.128.1.128"})
    assert {(one.ipv6_address, one.is_plain) for one in found} == {(f"fd00::{n:x}", True) for n in range(129, 144)}
