"""`run` works for a service whatever else its spec has."""

from pathlib import Path

import pytest
import yaml
from swarm_api.control_pb2 import CreateServiceRequest
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.types_pb2 import NetworkAttachmentConfig

from tests.unit.cli.shop.advice import commands_in
from tests.unit.cli.shop.running import DEPLOYER, HEALTHY

pytestmark = [pytest.mark.long, pytest.mark.rest]

FEATURES = {
    "route": {"x-routes": ["cache.localhost"], "expose": [80]},
    "router labels": {"labels": {"traefik.http.routers.cache.rule": "Host(`cache.localhost`)"}},
    "router labels of the service": {"deploy": {"labels": {"caddy": "cache.localhost"}}},
    "router variable": {"environment": {"VIRTUAL_HOST": "cache.localhost"}},
    "ports": {"ports": ["8080:80", {"target": 81, "published": 81, "mode": "host"}]},
    "fixed address": {"networks": {"fixed": {"ipv4_address": "10.77.0.9", "aliases": ["store"]}}},
    "global": {"deploy": {"mode": "global"}},
    "one on each node": {"deploy": {"replicas": 3, "placement": {"max_replicas_per_node": 1}}},
    "no replicas": {"deploy": {"replicas": 0}},
    "dependency": {"depends_on": ["db"]},
    "volume with a backup": {"volumes": ["cache:/data"]},
}


def deploy_cache(shop, keys):
    networks = {"fixed": {"ipam": {"config": [{"subnet": "10.77.0.0/24"}]}}}
    volumes = {"cache": {"x-backup": True}}
    override = {"services": {"cache": {"image": "redis:7", **keys}}, "networks": networks, "volumes": volumes}
    Path("compose.override.yaml").write_text(yaml.safe_dump(override))
    shop.must("up cache", DEPLOYER)


@pytest.mark.parametrize("feature", FEATURES)
def test_the_command_runs_and_gets_none_of_the_services_traffic(shop_in, feature):
    shop = shop_in(HEALTHY)
    deploy_cache(shop, FEATURES[feature])
    assert "PASSPHRASE" in shop.must("run shop_cache cat", DEPLOYER).out
    (job,) = (request.spec for request in shop.cluster.requests if isinstance(request, CreateServiceRequest))
    assert {field.name for field, _ in job.ListFields()} == {"annotations", "task", "replicated_job"}
    assert not any(network.aliases or network.addresses for network in job.task.networks)
    assert "cache.localhost" not in str([job.annotations.labels, job.task.container.labels])


@pytest.mark.parametrize("rule", ["service!=shop_cache", "image!=redis*"])
def test_it_finds_a_node_although_the_replicas_avoid_each_other(shop_in, rule):
    shop = shop_in(HEALTHY)
    shop.must(f"service create --name shop_cache --replicas 3 --affinity {rule} redis:7")
    assert "PASSPHRASE" in shop.must("run shop_cache cat").out


def test_for_a_sidecar_it_advises_a_command_that_works(shop_in):
    shop = shop_in(HEALTHY)
    deploy_cache(shop, {"network_mode": "service:db"})
    shop.must(*commands_in(shop.run("run cache ls").err))


def test_each_part_of_a_task_was_considered():
    """For a new field, decide in `one_off_spec` whether the command's task has it too."""
    kept = {"resources", "placement", "log_driver", "force_update", "on_disconnect", "disconnect_timeout"}
    changed = {"container", "restart", "networks", "one_off", "standalone"}
    assert set(TaskSpec.DESCRIPTOR.fields_by_name) == kept | changed
    assert set(NetworkAttachmentConfig.DESCRIPTOR.fields_by_name) == {"target", "aliases", "addresses"}
