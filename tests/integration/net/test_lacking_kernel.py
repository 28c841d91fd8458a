"""A kernel that lacks expressions of nftables. A wrapper misspells them, so the real nft refuses and marks them."""

import shutil
import socket
from collections import Counter

import pytest
from swarm_api.doctor_pb2 import Check
from swarm_worker.config import Config
from swarm_worker.doctor.catalogue import examine, kernel_error
from swarm_worker.doctor.findings import Machine
from swarm_worker.net.errors import CommandError
from swarm_worker.net.families import IPV4, IPV6
from swarm_worker.net.firewall import ingress, virtual_ips
from swarm_worker.net.firewall.nftables import Table, Targets
from swarm_worker.net.firewall.return_path import ReturnPath
from swarm_worker.net.kernel.commands import ENVIRONMENT, run

from tests.integration.net.test_rules import alone
from tests.unit.worker.net.assignments import gateway, network, plan

pytestmark = pytest.mark.integration


@pytest.fixture
def lack(tmp_path, monkeypatch):
    real = shutil.which("nft", path=ENVIRONMENT["PATH"])
    monkeypatch.setitem(ENVIRONMENT, "PATH", f"{tmp_path}:{ENVIRONMENT['PATH']}")

    def without(*words):
        edits = "".join(f"s/\\b{word}\\b/{word[:-1]}_/g;" for word in words)
        (tmp_path / "nft").write_text(f'#!/bin/sh\nsed "{edits}" | {real} "$@"\n')
        (tmp_path / "nft").chmod(0o755)

    return without


def published(addresses, family=IPV4):
    targets = Targets(tuple(f"{address} . 81" for address in addresses))
    return ingress.Ports({("tcp", 80): targets}, frozenset(), frozenset(), frozenset(), family)


def reached(listener, address):
    with socket.create_connection((address, 80), timeout=10), listener.accept()[0] as accepted:
        return accepted.getsockname()[0]


@pytest.mark.parametrize(("family", "prefix"), [(IPV4, "192.0.2."), (IPV6, "2001:db8::")])
def test_without_numgen_connections_reach_all_endpoints(lack, family, prefix):
    node, *endpoints = (f"{prefix}{number}" for number in range(1, 5))

    def count():
        run(["ip", "link", "set", "lo", "up"])
        for address in (node, *endpoints):
            run(["ip", "address", "add", address, "dev", "lo", *(["nodad"] if family is IPV6 else [])])
        table = Table(ingress.TABLE, family.nft)
        table.apply(published(endpoints[:1], family))
        table.apply(published(endpoints, family))
        services = {("sw-a", node): Targets(tuple(endpoints))}
        Table(virtual_ips.TABLE, family.nft).apply(virtual_ips.VirtualIps(frozenset(), services, {}, family))
        with socket.create_server(("", 81), family=family.socket_family) as listener:
            return Counter(reached(listener, node) for _ in range(150))

    lack("numgen")
    assert sorted(alone(count)) == endpoints


def test_an_nft_that_fails_for_a_while_does_not_end_the_round_robin(lack):
    def listing():
        table = Table(ingress.TABLE)
        lack("table")
        with pytest.raises(CommandError):
            table.apply(published(["192.0.2.2"]))
        lack()
        table.apply(published(["192.0.2.2"]))
        return run(["nft", "list", "ruleset"])

    assert "numgen inc" in alone(listing)


def about_nftables():
    checks = examine(Machine(Config(), is_manager=True), [Check.SUBJECT_MODULES])
    return [check for check in checks if "nft" in check.finding]


def test_a_complete_kernel_passes_and_keeps_its_rules():
    assert alone(lambda: (about_nftables(), run(["nft", "list", "ruleset"]))) == ([], "")


@pytest.mark.parametrize(
    ("word", "said", "result"),
    [
        ("numgen", "lacks `numgen`, so this node spreads connections by a hash", Check.RESULT_WARNING),
        ("jhash", "so routes, affinity or IPv6 may not work", Check.RESULT_WARNING),
        ("notrack", "notrack`", Check.RESULT_FAILURE),
        ("count", "refuses `count`", Check.RESULT_FAILURE),
        ("zone", "lacks conntrack zones", Check.RESULT_WARNING),
        ("bridge", "refuses the rules for bridges", Check.RESULT_FAILURE),
    ],
)
def test_what_is_missing_is_named_and_fails_if_every_network_needs_it(lack, word, said, result):
    lack(word)
    (found,) = alone(about_nftables)
    assert found.result == result
    assert said in found.finding
    assert (said in alone(kernel_error)) == (result == Check.RESULT_FAILURE)


def test_without_a_hash_either_no_balancing_is_promised(lack):
    lack("numgen", "jhash")
    (found,) = alone(about_nftables)
    assert "no network works" in found.finding


def test_a_node_gives_up_the_return_path_only_if_its_kernel_lacks_a_part(lack):
    view = plan(network("ing", 2, ingress=True), gateway("ing", "10.128.2.5")).ingress

    def reports():
        run(["ip", "-batch", "-"], "link add sw-ing up type bridge\naddress add 10.128.2.1/24 dev sw-ing")
        path = ReturnPath()
        lack("table")
        with pytest.raises(CommandError):
            path.apply(view, full=True)
        found = [path.lacks]
        for words in (["zone"], []):
            lack(*words)
            path.apply(view, full=True)
            found.append(path.lacks)
        return found

    assert alone(reports) == ["", "conntrack zones or marks in nftables", ""]
