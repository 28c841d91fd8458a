"""Where and when a node holds a floating address, and how its hook fails."""

from ipaddress import ip_interface

import pytest
from swarm_api.floating_pb2 import FloatingLease
from swarm_worker.core.floating import Interface, Place, place_of, should_hold
from swarm_worker.floating.hook import HookError, run_hook

IP = "192.0.2.10"
INNER = Interface("eth0", 2, own=[ip_interface("10.0.0.1/24")], has_link=False)
OUTER = Interface("eth1", 3, own=[ip_interface("192.0.2.1/24")], floating={IP})


@pytest.mark.parametrize(
    ("address", "interface", "fallback", "expected"),
    [
        (IP, "", "10.0.0.1", Place(OUTER)),
        (IP, "eth0", "", Place(INNER, "has no link on eth0")),
        (IP, "eth2", "", Place(None, "has no interface eth2")),
        ("203.0.113.1", "", "", Place(None, "has no interface in its subnet")),
        ("203.0.113.1", "", "192.0.2.1", Place(OUTER)),
        ("fd00::1", "eth1", "", Place(None, "has no IPv6 address of its own on eth1")),
        ("10.0.0.1", "eth1", "", Place(None, "has it as an address of its own", is_own=True)),
    ],
)
def test_the_interface_of_an_address(address: str, interface: str, fallback: str, expected: Place) -> None:
    assert place_of(FloatingLease(address=address, interface=interface), [INNER, OUTER], fallback) == expected


def test_without_a_leader_a_node_keeps_but_never_takes() -> None:
    lease = FloatingLease(address=IP, lease=1)
    assert should_hold(lease, OUTER, hears_leader=False, hears_successor=False)
    assert not should_hold(lease, OUTER, hears_leader=False, hears_successor=True)
    assert not should_hold(lease, INNER, hears_leader=False, hears_successor=False)
    assert should_hold(lease, INNER, hears_leader=True, hears_successor=True)
    assert not should_hold(FloatingLease(address=IP), OUTER, hears_leader=True, hears_successor=False)


async def test_each_failure_of_a_hook_is_named() -> None:
    with pytest.raises(HookError, match=r"^ended with code 3: no token$"):
        await run_hook(["sh", "-c", "seq 9999 >&2; echo no token >&2; exit 3"])
    with pytest.raises(HookError, match=r"cannot be started \(/no/hook: No such file"):
        await run_hook(["/no/hook"])
    with pytest.raises(HookError, match=r"did not end within 0\.05 s"):
        await run_hook(["sleep", "600"], timeout_s=0.05)
