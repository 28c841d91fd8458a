"""nft takes our rules, and a table that was changed step by step is the table that is written at once."""

from __future__ import annotations

import ctypes
import json
import os
import socket
import struct
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from typing import Any, TypeVar

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from swarm_worker.net.errors import CommandError
from swarm_worker.net.families import IPV4
from swarm_worker.net.firewall import guard, ingress, virtual_ips
from swarm_worker.net.firewall.nftables import Rules, Table, Targets
from swarm_worker.net.firewall.watch import FirewallWatch
from swarm_worker.net.kernel import conntrack
from swarm_worker.net.kernel.commands import run

pytestmark = pytest.mark.integration

T = TypeVar("T")
_CLONE_NEWNET = 0x40000000

ADDRESS = st.integers(1, 6).map("10.128.1.{}".format)
TARGETS = st.builds(Targets, st.lists(ADDRESS, min_size=1, max_size=4, unique=True).map(tuple), st.booleans())
PORT_KEY = st.tuples(st.sampled_from(["tcp", "udp"]), st.integers(80, 82))
VIPS = st.builds(
    virtual_ips.VirtualIps,
    addresses=st.frozensets(ADDRESS),
    services=st.dictionaries(
        st.sampled_from([("sw-a", "10.0.0.1"), ("sw-b", "10.0.0.2"), ("sw-a", "10.0.0.3")]), TARGETS
    ),
    hairpins=st.dictionaries(ADDRESS, st.sampled_from(["10.128.1.8", "10.128.1.9"])),
)
PORTS = st.builds(
    ingress.Ports,
    targets=st.dictionaries(
        PORT_KEY,
        st.builds(Targets, st.lists(ADDRESS.map("{} . 80".format), min_size=1, max_size=3, unique=True).map(tuple)),
    ),
    keeping=st.frozensets(PORT_KEY),
    without_return_path=st.frozensets(ADDRESS),
    subnets=st.frozensets(st.sampled_from(["10.128.1.0/24", "10.128.2.0/24", "10.128.4.0/22"])),
)

GUARDS = st.builds(
    guard.Guard,
    nodes=st.frozensets(ADDRESS),
    overlay_port=st.sampled_from([4790, 4791]),
    cluster_ports=st.just(frozenset({2377, 2378})),
)


def alone(work: Callable[[], T]) -> T:
    """Do it in a network namespace of its own (a thread's, so that it vanishes with the thread)."""
    results: list[T] = []
    errors: list[BaseException] = []

    def body() -> None:
        try:
            if ctypes.CDLL(None, use_errno=True).unshare(_CLONE_NEWNET):
                raise OSError(ctypes.get_errno(), "unshare")
            results.append(work())
        except BaseException as error:  # noqa: BLE001 - handed to the test's thread
            errors.append(error)

    thread = threading.Thread(target=body)
    thread.start()
    thread.join()
    if errors:
        raise errors[0]
    return results[0]


def contents(table: str) -> Any:
    """The table as nft has it, without handles; elements and objects in no order, rules in theirs."""
    listed = json.loads(run(["nft", "-j", "-s", "list", "table", "ip", table]))["nftables"]
    rules: dict[str, list[str]] = {}
    others = []
    for item in listed:
        (kind, body), *_ = item.items()
        body.pop("handle", None)
        if kind == "rule":
            rules.setdefault(body["chain"], []).append(json.dumps(body["expr"], sort_keys=True))
        elif kind != "metainfo":
            body["elem"] = sorted(json.dumps(element, sort_keys=True) for element in body.get("elem", []))
            others.append(json.dumps({kind: body}, sort_keys=True))
    return rules, sorted(others)


def changed_step_by_step(name: str, states: list[Rules]) -> tuple[Any, Any]:
    changing, written = Table(name), Table(name)
    for state in states:
        changing.apply(state)
    by_steps = contents(name)
    written.apply(states[-1])
    return by_steps, contents(name)


@settings(max_examples=25, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(st.lists(VIPS, min_size=2, max_size=4))
def test_steps_lead_to_the_same_virtual_addresses(states: list[Rules]) -> None:
    by_steps, at_once = alone(lambda: changed_step_by_step(virtual_ips.TABLE, states))
    assert by_steps == at_once


@settings(max_examples=25, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(st.lists(PORTS, min_size=2, max_size=4))
def test_steps_lead_to_the_same_published_ports(states: list[Rules]) -> None:
    by_steps, at_once = alone(lambda: changed_step_by_step(ingress.TABLE, states))
    assert by_steps == at_once


@settings(max_examples=10, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(st.lists(GUARDS, min_size=2, max_size=4))
def test_steps_lead_to_the_same_guard(states: list[Rules]) -> None:
    by_steps, at_once = alone(lambda: changed_step_by_step(guard.TABLE, states))
    assert by_steps == at_once


def test_a_missing_or_changed_table_is_written_again() -> None:
    rules = virtual_ips.VirtualIps(frozenset({"10.0.0.1"}), {("sw-a", "10.0.0.1"): Targets(("10.0.0.7",))}, {})
    more = virtual_ips.VirtualIps(
        frozenset({"10.0.0.1"}), {("sw-a", "10.0.0.1"): Targets(("10.0.0.7", "10.0.0.8"))}, {}
    )

    def work() -> None:
        table = Table(virtual_ips.TABLE)
        table.apply(rules, verify=True)
        whole = contents(virtual_ips.TABLE)
        for damage in ("flush ruleset", f"flush chain ip {virtual_ips.TABLE} input"):
            run(["nft", damage])
            table.apply(rules, verify=True)
            assert contents(virtual_ips.TABLE) == whole
        run(["nft", "flush ruleset"])
        table.apply(more)  # the change alone would be refused
        assert "10.0.0.8" in str(contents(virtual_ips.TABLE))
        table.remove()
        assert not table.exists()
        table.apply(rules)
        assert contents(virtual_ips.TABLE) == whole

    alone(work)


def test_the_guard_goes_on_counting_connections_when_it_is_verified() -> None:
    def work() -> None:
        table = Table(guard.TABLE)
        rules = guard.Guard(frozenset({"10.0.0.1", "10.0.0.2"}), 4790, frozenset({2377}))
        table.apply(rules, verify=True)
        written = run(["nft", "-j", "list", "tables"])  # with a number that each new table gets
        for client in range(1, 9):  # as packets do
            run(["nft", f"add element ip {guard.TABLE} clients {{ 192.0.2.{client} ct count over 200 }}"])
            table.apply(rules, verify=True)
        assert run(["nft", "-j", "list", "tables"]) == written
        run(["nft", f"delete element ip {guard.TABLE} nodes {{ 10.0.0.2 }}"])
        table.apply(rules, verify=True)
        assert "10.0.0.2" in str(contents(guard.TABLE))

    alone(work)


def test_a_refused_change_changes_nothing() -> None:
    good = virtual_ips.VirtualIps(frozenset({"10.0.0.1"}), {}, {})
    bad = virtual_ips.VirtualIps(frozenset({"10.0.0.1", "nonsense"}), {}, {})

    def work() -> None:
        table = Table(virtual_ips.TABLE)
        table.apply(good)
        whole = contents(virtual_ips.TABLE)
        with pytest.raises(CommandError, match="nft"):
            table.apply(bad)
        assert contents(virtual_ips.TABLE) == whole
        table.apply(good)
        assert contents(virtual_ips.TABLE) == whole

    alone(work)


def test_only_changes_that_concern_us_are_noticed() -> None:
    def work() -> None:
        watch = FirewallWatch()
        table = Table(virtual_ips.TABLE)
        table.apply(virtual_ips.VirtualIps(frozenset({"10.0.0.1"}), {}, {}))
        run(["nft", "add table ip other; add chain ip other one; add rule ip other one drop; flush ruleset"])
        assert watch.read(), "our table was among those flushed"
        run(["nft", "add table ip other; add chain ip other one; add rule ip other one drop; flush ruleset"])
        run(["iptables", "-w", "-N", "DOCKER"])
        run(["iptables", "-w", "-A", "DOCKER", "-j", "DROP"])
        assert not watch.read()
        run(["iptables", "-w", "-A", "FORWARD", "-j", "DROP"])
        assert watch.read()
        run(["iptables", "-w", "-F"])
        assert watch.read()
        assert not watch.read()
        watch.close()

    alone(work)


def test_a_flush_is_noticed_among_our_own_changes() -> None:
    def work() -> None:
        watch = FirewallWatch()
        table = Table(virtual_ips.TABLE)
        for address in ("10.0.0.1", "10.0.0.2"):
            table.apply(virtual_ips.VirtualIps(frozenset({address}), {}, {}), verify=True)
        Table(ingress.TABLE).remove()  # which is not there
        run(["iptables", "-w", "-A", "FORWARD", "-m", "connmark", "--mark", ingress.MARK, "-j", "ACCEPT"])
        for verb in ("-I", "-D"):  # as the engine does for our networks
            run(["iptables", "-w", verb, "FORWARD", "-j", "DROP"])
        assert not watch.read_flushes()
        for flush in (["iptables", "-w", "-F"], ["nft", "flush chain ip sw_vip input"], ["nft", "flush ruleset"]):
            run(flush)
            assert watch.read_flushes(), flush
        watch.close()

    alone(work)


@pytest.mark.parametrize("iptables", ["iptables-legacy", "ip6tables-legacy"])
def test_changes_of_iptables_legacy_are_noticed(iptables: str) -> None:
    def work() -> None:
        watch = FirewallWatch()
        assert not watch.read() and not watch.must_be_polled, "looking creates no table"
        run([iptables, "-w", "-A", "FORWARD", "-j", "ACCEPT"])
        assert not watch.read_flushes() and watch.must_be_polled
        for chain in ("INPUT", "OUTPUT"):
            run([iptables, "-w", "-A", chain, "-j", "ACCEPT"])
        assert not watch.read()
        for read in (watch.read, watch.read_flushes):
            run([iptables, "-w", "-F"])
            assert read()
            run([iptables, "-w", "-A", "FORWARD", "-j", "ACCEPT"])
            assert watch.read()
        watch.close()

    alone(work)


def own_addresses() -> None:
    """An overlay's subnet and a node's address, all of which this namespace answers itself."""
    run(["ip", "-batch", "-"], "link set lo up\naddress add 10.128.1.1/24 dev lo\naddress add 10.9.0.1 dev lo\n")


def test_no_connection_is_refused_while_the_endpoints_change() -> None:
    """With one chain for each hook, about one change in a hundred refused one of these connections."""

    def ports(count: int) -> ingress.Ports:
        targets = Targets(tuple(f"10.128.1.{number + 1} . 80" for number in range(count)))
        return ingress.Ports({("tcp", 8080): targets}, frozenset(), frozenset(), frozenset({"10.128.1.0/24"}))

    def work() -> None:
        own_addresses()
        table = Table(ingress.TABLE)
        table.apply(ports(1))
        with socket.create_server(("0.0.0.0", 80)) as server, ThreadPoolExecutor(1) as thread:
            changes = thread.submit(lambda: [table.apply(ports(2 + number % 2)) for number in range(300)])
            while not changes.done():
                with socket.create_connection(("10.9.0.1", 8080), 30) as client:
                    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # frees its port
                    accepted, _ = server.accept()
                accepted.close()
            changes.result()

    alone(work)


def test_cutting_connections_spares_a_new_one_between_the_same_ports() -> None:
    """The kernel gives the new connection the id of the one that it replaces, if both are made on one processor."""

    def publish(address: str) -> ingress.Ports:
        return ingress.Ports({("tcp", 8080): Targets((f"{address} . 80",))}, frozenset(), frozenset(), frozenset())

    def work() -> None:
        os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
        own_addresses()
        table = Table(ingress.TABLE)
        with ExitStack() as stack:
            server = stack.enter_context(socket.create_server(("0.0.0.0", 80)))
            connect = partial(socket.create_connection, ("10.9.0.1", 8080), 30, ("10.9.0.1", 5000))
            table.apply(publish("10.128.1.2"))
            with connect() as old:
                server.accept()[0].close()
                assert not old.recv(1)
            table.apply(publish("10.128.1.3"))
            (listed,) = conntrack._candidates(IPV4, [socket.inet_aton("10.128.1.2")])
            stack.enter_context(connect())
            conntrack._delete(IPV4, [listed])
            assert "src=10.128.1.3 " in run(["conntrack", "-L"])

    alone(work)


def test_a_client_that_was_reset_connects_again_from_the_same_port() -> None:
    def work() -> None:
        own_addresses()
        table = Table(ingress.TABLE)
        with socket.create_server(("0.0.0.0", 80)):
            for endpoint in ("10.128.1.2", "10.128.1.3"):
                table.apply(ingress.Ports({("tcp", 8080): Targets((f"{endpoint} . 80",))}, *3 * [frozenset()]))
                with socket.create_connection(("10.9.0.1", 8080), 30, ("10.9.0.1", 5000)) as client:
                    conntrack.cut(IPV4, {endpoint: "10.128.1.1"})
                    with pytest.raises(ConnectionResetError):
                        client.recv(1)

    alone(work)


def test_all_connections_from_one_port_of_a_client_are_reset() -> None:
    def work() -> None:
        own_addresses()
        Table(ingress.TABLE).apply(ingress.Ports({}, *3 * [frozenset()]))  # turns on tracking and NAT
        with socket.create_server(("0.0.0.0", 80)), socket.socket() as one, socket.socket() as other:
            clients = {"10.128.1.2": one, "10.128.1.3": other}
            for endpoint, client in clients.items():
                client.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                client.settimeout(10)
                client.bind(("10.128.1.9", 5000))
                client.connect((endpoint, 80))
            conntrack.cut(IPV4, dict.fromkeys(clients, "10.128.1.1"))
            for client in clients.values():
                with pytest.raises(ConnectionResetError):
                    client.recv(1)

    alone(work)
