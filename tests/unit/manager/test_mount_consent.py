"""What a request that leaves `allow_mount_changes` unset may do to mounted data."""

import pytest
from swarm_api.client.access import Access, Endpoint
from swarm_api.client.client import Client
from swarm_api.client.errors import PreconditionError
from swarm_api.control_pb2 import ComposeInput, DeployStackRequest
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import Mount

from tests.unit.previous_release import set_cluster_version
from tests.unit.served_cluster import ServedCluster, Server

pytestmark = [pytest.mark.long, pytest.mark.rest]

ADVICE = "set allow_mount_changes to true"


@pytest.fixture
def cluster():
    return ServedCluster()


@pytest.fixture
def client(cluster, tmp_path):
    address = f"unix:{tmp_path}/m.sock"
    server = Server(cluster, address)
    with Client(Access((Endpoint(address),)), budget_s=30) as client:
        client.stacks.deploy(shop("first"))
        yield client
    server.stop()


def db(volume):
    spec = ServiceSpec(annotations={"name": "shop_db"}, replicated={"replicas": 1})
    spec.task.container.image = "db"
    spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source=f"shop_{volume}", target="/data")
    return spec


def shop(volume, **fields):
    return DeployStackRequest(name="shop", services=[db(volume)], **fields)


def mounted(cluster):
    return cluster.service("shop_db").spec.task.container.mounts[0].source


def deploy(client, **fields):
    return client.stacks.deploy(shop("second", **fields)).warnings


def deploy_text(client, **fields):
    text = "{services: {db: {image: db, volumes: ['second:/data']}}, volumes: {second: {}}}"
    return client.stacks.deploy(DeployStackRequest(name="shop", source=text, compose=ComposeInput(), **fields)).warnings


def update(client, **fields):
    def change(spec):
        spec.task.container.mounts[0].source = "shop_second"

    warnings = []
    client.services.edit("shop_db", change, on_warning=warnings.append, **fields)
    return warnings


@pytest.mark.parametrize("change", [deploy, deploy_text, update])
def test_it_is_refused_and_told_the_field(client, cluster, change):
    with pytest.raises(PreconditionError, match=f"in place of the volume shop_first.*{ADVICE}") as refused:
        change(client)
    assert (refused.value.remedy.field, mounted(cluster)) == ("allow_mount_changes", "shop_first")
    change(client, allow_mount_changes=True)
    assert mounted(cluster) == "shop_second"


def test_its_plan_foresees_the_refusal(client):
    plan = client.stacks.deploy(shop("second", dry_run=True))
    assert ADVICE in plan.warnings[-1]
    assert (len(plan.objections), list(plan.remarks)) == (1, [])


@pytest.mark.parametrize("change", [deploy, update])
def test_it_is_only_warned_until_the_upgrade_is_finalized(client, cluster, change):
    set_cluster_version(cluster)
    assert any("in place of the volume shop_first" in warning for warning in change(client))
    assert mounted(cluster) == "shop_second"


@pytest.mark.parametrize(("noun", "name"), [("stacks", "shop"), ("services", "shop_db")])
def test_its_rollback_goes_on(client, cluster, noun, name):
    deploy(client, allow_mount_changes=True)
    roll_back = getattr(client, noun).rollback
    with pytest.raises(PreconditionError, match="in place of the volume shop_second"):
        roll_back(name, allow_mount_changes=False)
    roll_back(name)
    assert mounted(cluster) == "shop_first"
