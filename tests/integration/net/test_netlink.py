"""Our netlink requests against iproute2 and /proc, each test in a network namespace of its own."""

import os
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest
from swarm_worker.floating.interfaces import hold, read_interfaces, release
from swarm_worker.libc import checked, libc
from swarm_worker.net.kernel import policy_routes, sockets
from swarm_worker.net.kernel.commands import run
from swarm_worker.net.kernel.host import interface_addresses, tcp_listeners
from swarm_worker.net.overlay import Overlays
from swarm_worker.node.addresses import is_on_this_machine
from swarm_worker.node.socket_reader import namespace_listeners

pytestmark = pytest.mark.integration
_CLONE_NEWNET = 0x40000000


def ip(command: str) -> None:
    run(["ip", *command.split()])


@pytest.fixture(autouse=True)
def _own_network() -> Iterator[None]:
    with Path("/proc/thread-self/ns/net").open("rb") as original:
        checked(libc.unshare(_CLONE_NEWNET))
        try:
            ip("link set lo up")
            ip("link add br0 up type bridge")
            yield
        finally:
            checked(libc.setns(original.fileno(), _CLONE_NEWNET))


@pytest.mark.parametrize("address", ["192.0.2.7", "2001:db8::7"])
def test_a_floating_address_differs_from_those_of_the_machine(address: str) -> None:
    ip("address add 192.0.2.1/24 dev br0")
    (before,) = read_interfaces()
    hold(before, address, 10)
    (holding,) = read_interfaces()
    assert (holding.floating, list(map(str, holding.own))) == ({address}, ["192.0.2.1/24"])
    assert interface_addresses() == {"192.0.2.1": "br0"}
    release(holding, address)
    assert not read_interfaces()[0].floating


def test_listeners_are_those_in_proc(tmp_path: Path) -> None:
    with (
        socket.create_server(("127.0.0.1", 8080)),
        socket.create_server(("::", 443), family=socket.AF_INET6) as foreign,
        socket.create_connection(("127.0.0.1", 8080)),
    ):
        os.fchown(foreign.fileno(), 1234, 0)
        for name in ("tcp", "tcp6"):
            (tmp_path / name).write_text(Path("/proc/thread-self/net", name).read_text())
        assert tcp_listeners() == tcp_listeners(tmp_path) == ["127.0.0.1:8080", "[::]:443"]
        assert sockets.listening(except_uid=1234) == [("127.0.0.1", 8080)]


@pytest.mark.parametrize(("address", "host"), [("192.0.2.1/24", "::1"), ("fe80::1/64", "::1"), ("fd00::1/64", "::")])
def test_a_listener_that_refuses_ipv4_counts_only_with_an_ipv6_address(address: str, host: str) -> None:
    ip(f"address add {address} dev br0")
    with (
        socket.create_server(("::", 8000), family=socket.AF_INET6),
        socket.create_server(("::", 8001), family=socket.AF_INET6, dualstack_ipv6=True),
    ):
        assert namespace_listeners() == [(host, 8000), ("::", 8001)]


def test_only_its_own_addresses_are_on_a_machine_that_may_bind_to_any() -> None:
    for version in ("ipv4", "ipv6"):
        Path(f"/proc/sys/net/{version}/ip_nonlocal_bind").write_text("1")
    ip("link add off0 type bridge")
    for address in ("192.0.2.1/24 dev br0", "192.0.2.2/24 dev br0", "198.51.100.1/24 dev off0"):
        ip(f"address add {address}")
    for address in ("2001:db8::1/64 dev br0 nodad", "2001:db8:1::1/64 dev off0 nodad", "2001:db8:1::2/64 dev off0"):
        ip(f"address add {address}")
    ip("route add local 203.0.113.7 dev br0")
    own = ["127.0.0.9", "localhost", "192.0.2.1", "192.0.2.2", "198.51.100.1", "203.0.113.7"]
    own += ["[::1]", "[2001:db8::1]", "[2001:db8:1::1]"]
    others = ["192.0.2.3", "198.51.100.2", "203.0.113.8", "[2001:db8::2]", "[2001:db8:1::2]"]
    assert [host for host in own + others if is_on_this_machine(f"{host}:2377")] == own


@pytest.mark.parametrize(("own", "ingress"), [("192.0.2.", "10.0.0."), ("fd00::", "fd01::")])
def test_behind_nat_the_return_path_is_not_taken_for_the_way_to_other_nodes(own, ingress):
    length, public = (64, "2001:db8::7") if ":" in own else (24, "198.51.100.7")
    ip("link add ingress up mtu 1450 type bridge")
    ip(f"address add {own}1/{length} dev br0")
    ip(f"address add {ingress}1/{length} dev ingress")
    ip(f"route add default via {own}254")
    policy_routes.set_default_route(f"{ingress}3")
    with Overlays(public).open() as overlays:
        assert overlays.underlay().mtu == 1500
