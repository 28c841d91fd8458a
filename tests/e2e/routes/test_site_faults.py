"""Sites with Pebble's certificates, while machines and leaders are lost."""

import contextlib
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

import pytest

from testbed.cluster import Testbed
from testbed.echo import echo
from testbed.host import Host
from testbed.outside import Outside
from testbed.process import wait_until
from testbed.swarm import Swarm
from testbed.visitor import Visitor
from tests.e2e.routes.conftest import Deploy
from tests.e2e.routes.sites import is_online

pytestmark = pytest.mark.soak

SITES = {"shop": "shop.sites.example.com", "wiki": "wiki.sites.example.com"}
SERVICES = {"shop": echo(SITES["shop"], deploy={"replicas": 2}), "wiki": echo(SITES["wiki"])}


def certificates_of_sites(visitor: Visitor, vias: Sequence[Host | str]) -> set[str]:
    """Wait until both sites answer at these addresses, and return the serial numbers of their certificates."""
    serials = set()
    for via in vias:
        for name, site in SITES.items():
            answer = visitor.wait_for(f"https://{site}", via, is_online)
            assert answer.json()["service"] == f"sites_{name}"
            serials.add(answer.serial)
    return serials


@contextlib.contextmanager
def powered_off(node: Host, testbed: Testbed, swarm: Swarm, outside: Outside) -> Iterator[None]:
    node.power_off()
    try:
        yield
    finally:
        testbed.power_on(node)
        outside.resolve_for([node])
        swarm.wait_ready(timeout_s=120)


@pytest.fixture
def floating_address(testbed: Testbed, swarm: Swarm) -> Iterator[str]:
    address = f"{testbed.layout.subnet_prefix}.200"
    swarm.cli("route", "address", "add", address)
    yield address
    swarm.cli("route", "address", "rm", address)


def test_two_sites_survive_the_loss_of_the_leaders_machine(
    testbed: Testbed, swarm: Swarm, pebble: Outside, deploy: Deploy, visitor: Visitor
) -> None:
    done = deploy("sites", SERVICES)
    certificates = certificates_of_sites(visitor, swarm.hosts)
    assert len(certificates) == len(SITES)
    for site in SITES.values():
        assert f"https://{site}" in done.stdout + done.stderr
        assert visitor.get(f"http://{site}/a?b", swarm.hosts[1]).headers["Location"] == f"https://{site}/a?b"
    lost = swarm.leader()
    with powered_off(lost, testbed, swarm, pebble):
        assert certificates_of_sites(visitor, [node for node in swarm.hosts if node is not lost]) == certificates
    assert certificates_of_sites(visitor, [lost]) == certificates


def test_two_sites_survive_the_loss_of_each_machine_at_one_address(
    testbed: Testbed, swarm: Swarm, pebble: Outside, deploy: Deploy, visitor: Visitor, floating_address: str
) -> None:
    for site in SITES.values():
        pebble.point(site, floating_address)
    deploy("sites", SERVICES)
    certificates = certificates_of_sites(visitor, [floating_address])
    for lost in swarm.hosts:
        with powered_off(lost, testbed, swarm, pebble):
            assert certificates_of_sites(visitor, [floating_address]) == certificates
        assert certificates_of_sites(visitor, [lost, floating_address]) == certificates


@pytest.mark.parametrize("step", ["order-plz", "chalZ", "finalize-order"])  # Pebble's paths
def test_the_next_leader_gets_the_certificate(
    swarm: Swarm, pebble: Outside, deploy: Deploy, visitor: Visitor, step: str
) -> None:
    site, leader = f"{step.lower()}.example.com", swarm.leader()
    earlier = len(pebble.ca_log.read_text())
    with ThreadPoolExecutor(1) as pool:
        pool.submit(deploy, "orders", {"web": echo(site)}, "--detach", check=False)
        wait_until(lambda: f"POST /{step}" in pebble.ca_log.read_text()[earlier:], f"the step {step}", 90, 0.002)
        leader.kill("swarm-manager")
    assert (
        len({visitor.wait_for(f"https://{site}", node, is_online, timeout_s=200).serial for node in swarm.hosts}) == 1
    )
    assert pebble.ca_log.read_text()[earlier:].count("Issued certificate") <= 2
    swarm.wait_ready()
