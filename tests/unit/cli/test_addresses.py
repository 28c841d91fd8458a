"""Fixed addresses, and the size of networks."""

import re

import pytest
import yaml
from swarm_api.releases import PREVIOUS_RELEASE, RELEASE

from tests.unit.previous_release import set_cluster_version

pytestmark = [pytest.mark.usefixtures("cluster"), pytest.mark.rest]
SUBNET = {"ipam": {"config": [{"subnet": "172.30.5.0/24"}]}}
NOWHERE = {"placement": {"constraints": ["node.hostname == none"]}}


@pytest.fixture
def deploy(swarm, tmp_path):
    def run(services, network, *options):
        file = tmp_path / "compose.yaml"
        named = {name: {"image": "busybox", **keys} for name, keys in services.items()}
        file.write_text(yaml.safe_dump({"services": named, "networks": {"default": network}}))
        return swarm("stack", "deploy", "-c", str(file), "shop", *options)

    return run


def at(address):
    return {"networks": {"default": {"ipv4_address": address}}}


@pytest.mark.parametrize(
    ("services", "network", "said"),
    [
        ({"a": at("172.30.5")}, SUBNET, "not an IP address"),
        ({"a": at("172.30.5.5"), "b": at("172.30.5.5")}, SUBNET, "Two services would have"),
    ],
)
def test_an_unusable_address_is_refused(deploy, cluster, services, network, said):
    done = deploy(services, network)
    assert done.code
    assert said in done.err
    assert not cluster.snapshot.services


@pytest.mark.parametrize(
    ("service", "network", "said"),
    [
        (at("172.30.6.5"), SUBNET, "not a host's address of 172.30.5.0/24"),
        (at("172.30.5.255"), SUBNET, "not a host's address"),
        (at("172.30.5.5"), {}, "names no subnet"),
        (at("172.30.5.5"), {"external": True, "name": "lan"}, "not a host's address of 172.31.0.0/24"),
        ({"networks": {"default": {"ipv6_address": "fd00::5"}}}, SUBNET, "names no subnet"),
    ],
)
def test_an_address_that_the_network_lacks_is_refused(deploy, swarm, cluster, service, network, said):
    swarm("network", "create", "--subnet", "172.31.0.0/24", "lan")
    done = deploy({"a": service}, network)
    assert done.code == 1
    assert said in done.err
    assert not cluster.snapshot.services


def test_a_revision_from_before_finalize_comes_back_without_its_unusable_address(deploy, swarm, cluster):
    set_cluster_version(cluster, PREVIOUS_RELEASE)
    assert "gets another address" in deploy({"a": at("172.30.6.5")}, SUBNET).err
    set_cluster_version(cluster, RELEASE)
    assert deploy({"a": at("172.30.6.5")}, SUBNET).code == 1
    assert swarm("-p", "shop", "stop").code == 0
    assert swarm("-p", "shop", "start").code == 0
    assert deploy({"a": at("172.30.5.200")}, SUBNET).code == 0
    assert swarm("stack", "rollback", "shop").code == 0
    (task,) = cluster.running("shop_a")
    assert not task.spec.networks[0].addresses


def test_a_service_with_an_address_is_not_scaled_up(deploy, swarm):
    assert deploy({"dns": at("172.30.5.53")}, SUBNET).code == 0
    assert "is for one task" in swarm("service", "scale", "shop_dns=2").err


def address_of(cluster, service):
    (task,) = cluster.running(service)
    return task.networks[0].address


def test_an_address_that_is_in_use_is_refused_with_a_free_one(deploy, cluster):
    assert deploy({"web": {}}, SUBNET).code == 0
    for taken in ("172.30.5.4", address_of(cluster, "shop_web")):
        done = deploy({"web": {}, "dns": at(taken)}, SUBNET)
        assert done.code == 1
        assert f"shop_dns cannot have the address {taken} in shop_default" in done.err
        assert len(cluster.snapshot.services) == 1
    free = re.search(r"'ipv4_address: (\S+)'", done.err)[1]
    assert deploy({"web": {}, "dns": at(free)}, SUBNET).code == 0
    assert address_of(cluster, "shop_dns") == free


@pytest.mark.parametrize("first", [{}, at("172.30.5.50")], ids=["allocated", "fixed"])
def test_services_keep_and_swap_their_addresses(deploy, cluster, first):
    assert deploy({"a": first, "b": at("172.30.5.60")}, SUBNET).code == 0
    had = [address_of(cluster, "shop_a"), "172.30.5.60"]
    assert deploy({"a": at(had[1]), "b": at(had[0])}, SUBNET).code == 0
    assert [address_of(cluster, "shop_b"), address_of(cluster, "shop_a")] == had
    assert deploy({"a": at(had[1]) | {"command": "new"}, "b": at(had[0])}, SUBNET).code == 0
    assert address_of(cluster, "shop_a") == had[1]


def test_a_service_may_name_the_address_that_it_was_given(deploy, cluster):
    assert deploy({"web": {}}, SUBNET).code == 0
    given = address_of(cluster, "shop_web")
    assert deploy({"web": at(given)}, SUBNET).code == 0
    assert address_of(cluster, "shop_web") == given


def test_an_address_in_use_from_before_finalize_stops_nothing(deploy, swarm, cluster):
    set_cluster_version(cluster, PREVIOUS_RELEASE)
    assert deploy({"web": {}}, SUBNET).code == 0
    assert "is in use, so its task gets another" in deploy({"web": {}, "dns": at("172.30.5.4")}, SUBNET).err
    set_cluster_version(cluster, RELEASE)
    assert swarm("-p", "shop", "stop").code == 0
    assert swarm("-p", "shop", "start").code == 0
    assert deploy({"web": {}, "dns": at("172.30.5.100")}, SUBNET).code == 0
    assert swarm("stack", "rollback", "shop").code == 0


def test_a_default_network_holds_a_thousand_tasks(deploy, cluster):
    assert "full" not in deploy({"web": {"scale": 1000, "deploy": NOWHERE}}, {}, "--detach").err
    assert len({task.networks[0].address for task in cluster.snapshot.tasks.values()} - {""}) == 1000


def test_a_network_that_will_be_full_is_named(deploy, swarm):
    assert "shop_default will be full" in deploy({"web": {"scale": 250}}, SUBNET, "--dry-run").err
    assert "full" not in deploy({"web": {}}, SUBNET).err
    assert "need up to 252 addresses" in swarm("service", "scale", "--detach", "shop_web=250").err


def test_new_networks_come_from_a_new_pool(deploy, swarm, cluster):
    assert swarm("cluster", "update", "--address-pool", "172.24.0.1/13").code
    assert swarm("cluster", "update", "--address-pool", "172.24.0.0/13").code == 0
    deploy({"web": {}}, {})
    assert "172.24.0.0/20" in {network.subnet for network in cluster.snapshot.networks.values()}
