"""A wait judges its own write, however late it begins."""

import pytest
from swarm_api.client.errors import UpdateStoppedError
from swarm_api.control_pb2 import DeployStackRequest, ServiceProgress, WaitServicesRequest
from swarm_api.defaults import SERVICE_HISTORY_LIMIT

from tests.unit.core.simulated import service_spec

pytestmark = pytest.mark.long

ROLLS_BACK = {"failure_action": "rollback"}


def verdict(client, version=0):
    request = WaitServicesRequest(services=["shop_web"], since_version=version, max_wait={})
    found = client.connection.call(lambda stub: stub.WaitServices, request).progress["shop_web"]
    return ServiceProgress.Verdict.Name(found.verdict).removeprefix("VERDICT_")


def test_each_deploy_keeps_its_verdict_whatever_follows(shop, client):
    verdicts = {
        shop.deploy("2"): "CONVERGED",
        shop.deploy("crash", **ROLLS_BACK): "ROLLED_BACK",
        shop.deploy("deaf", seconds=10): "ROLLED_BACK",
        shop.deploy("moved"): "ROLLED_BACK",
        shop.deploy("moved", port=90): "CONVERGED",
        shop.deploy("missing", port=90): "UPDATE_PAUSED",
    }
    assert len(verdicts) == 6
    assert {version: verdict(client, version) for version in verdicts} == verdicts


def test_a_failure_that_the_history_has_lost_is_no_success(shop, client):
    version = shop.deploy("crash")
    for number in range(SERVICE_HISTORY_LIMIT + 1):
        shop.deploy(number)
    with pytest.raises(UpdateStoppedError, match="no longer known"):
        client.wait_converged("shop_web", since_version=version)


def test_up_fails_although_the_rollback_is_over_before_it_waits(shop):
    done = shop.up("crash", **ROLLS_BACK)
    assert done.code == 1
    assert "rolled back: exit code 1. Now serving: 1 task of the earlier version." in done.err


@pytest.mark.parametrize(
    "command", ["up", "stack rollback", "service rollback shop_web", "scale web=1", "restart", "task restart {task}"]
)
def test_without_a_version_a_rollback_fails_waits_until_the_next_write(shop, client, tmp_path, command):
    old_file = (tmp_path / "compose.yaml").read_text()
    version = shop.deploy("crash", **ROLLS_BACK)
    assert verdict(client) == "ROLLED_BACK"

    (tmp_path / "compose.yaml").write_text(old_file)
    assert shop.do(command.format(task=shop.cluster.running("shop_web")[0].id)).code == 0
    assert verdict(client) == "CONVERGED"
    assert verdict(client, version) == "ROLLED_BACK"
    assert shop.running() == ["web:1"]


def test_a_program_that_has_caught_the_failure_can_wait_for_the_end_of_the_rollback(shop, client):
    shop.deploy("crash", **ROLLS_BACK)
    with pytest.raises(UpdateStoppedError):
        client.wait_converged("shop_web")
    assert client.wait_converged("shop_web")[0].done


def test_a_requested_rollback_succeeds_and_the_deploy_before_it_does_not(shop, client):
    failed = shop.deploy("crash")
    client.services.rollback("shop_web")
    assert verdict(client) == "CONVERGED"
    shop.do("scale web=2")
    assert client.written_version > failed
    assert verdict(client, client.written_version) == "CONVERGED"
    assert verdict(client, failed) == "ROLLED_BACK"


def test_a_repeated_request_gets_the_version_of_its_commit(cluster, client):
    request = DeployStackRequest(name="shop", services=[service_spec("shop_web")], request_id="once")
    versions = [client.connection.call(lambda stub: stub.DeployStack, request).version for _ in range(2)]
    assert versions == [cluster.service("shop_web").spec_version.index] * 2
