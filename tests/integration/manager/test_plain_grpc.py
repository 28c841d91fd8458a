"""Real managers, as a program sees them that has gRPC and the folder of `swarm-cli token unpack`."""

import json
import subprocess
import sys
from pathlib import Path

import grpc
import pytest
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse
from grpc_health.v1.health_pb2_grpc import HealthStub
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.control_pb2_grpc import ControlStub

from tests.integration.manager.processes import wait_for
from tests.integration.manager.test_audit import records

pytestmark = pytest.mark.integration


def cli(manager, *words, given="", check=True):
    program = [
        Path(sys.executable).with_name("swarm-cli"),
        "--state-dir",
        manager.state_dir,
        "--run-dir",
        manager.run_dir,
    ]
    return subprocess.run([*program, *words], input=given, capture_output=True, text=True, check=check)


def deployer_folder(manager):
    """The files of a user who may deploy the stack `shop`."""
    cli(manager, "user", "create", "ci", "--role", "deployer", "--namespace", "shop")
    token = cli(manager, "token", "create", "--user", "ci").stdout
    cli(manager, "token", "unpack", manager.folder / "ci", given=token)
    return manager.folder / "ci"


def give_image(manager, image):
    """Let the namespace `shop` have an image, through its service `shop_listed`. No engine could ask a registry."""
    cli(manager, "service", "create", "--detach", "--replicas", "0", "--name", "shop_listed", image)


def connect(folder, manager):
    pems = [(folder / name).read_bytes() for name in ("ca.crt", "client.key", "client.crt")]
    options = [("grpc.ssl_target_name_override", json.loads((folder / "connection.json").read_text())["server_name"])]
    return grpc.secure_channel(manager.address, grpc.ssl_channel_credentials(*pems), options)


def refusal(call, request):
    with pytest.raises(grpc.RpcError) as refused:
        call(request, timeout=30)
    return refused.value


def test_text_through_a_follower_and_a_failover_leaves_no_variable_in_the_audit(managers):
    leader, follower, _ = managers
    text = "services: {web: {image: web, secrets: [key]}}\nsecrets: {key: {environment: KEY}}"
    compose = {"variables": {"KEY": "hunter2"}}
    give_image(leader, "web")
    wrong = DeployStackRequest(name="shop", source="services: {web: {image: web, ports: [$KEY]}}", compose=compose)
    with connect(deployer_folder(leader), follower) as channel:
        deploy = ControlStub(channel).DeployStack
        assert "hunter2" in refusal(deploy, wrong).details()
        trailing = refusal(deploy, wrong).trailing_metadata()
        (standard,) = [value for key, value in trailing if key == "grpc-status-details-bin"]
        assert dict(trailing)["swarm-error-bin"] in standard
        wrong.name = "bank"
        assert refusal(deploy, wrong).code() == grpc.StatusCode.PERMISSION_DENIED
        request = DeployStackRequest(name="shop", source=text, compose=compose, request_id="r1")
        first = deploy(request, timeout=30)
        wait_for("the refusal's record", lambda: any(record["outcome"] == "failed" for record in records(leader)))
        assert "hunter2" not in f"{records(leader)} {leader.log} {first}"
        leader.kill()
        follower.wait_until_serving()
        assert deploy(request, timeout=30) == first


def test_health_follows_the_quorum_and_reflection_needs_none(managers):
    leader, *followers = managers
    joiner = HealthStub(leader.joiner_channel(leader.tokens()["worker"]))
    assert refusal(joiner.Check, HealthCheckRequest()).code() == grpc.StatusCode.PERMISSION_DENIED
    with connect(deployer_folder(leader), leader) as channel:
        health = HealthStub(channel)
        assert refusal(health.Check, HealthCheckRequest(service="other")).code() == grpc.StatusCode.NOT_FOUND
        changes = health.Watch(HealthCheckRequest(service="swarm.v1.Control"), timeout=60)
        assert next(changes).status == HealthCheckResponse.SERVING
        for follower in followers:
            follower.kill()
        assert next(changes).status == HealthCheckResponse.NOT_SERVING
        assert health.Check(HealthCheckRequest(), timeout=10).status == HealthCheckResponse.NOT_SERVING
        assert "swarm.v1.Control" in ProtoReflectionDescriptorDatabase(channel).get_services()


def test_unpacking_keeps_the_key_private_and_overwrites_no_other(manager):
    folder = deployer_folder(manager)
    key = (folder / "client.key").read_bytes()
    assert (folder / "client.key").stat().st_mode & 0o777 == 0o600
    assert "standard input is damaged" in cli(manager, "token", "unpack", folder, given="é", check=False).stderr
    (folder / "connection.json").unlink()
    token = cli(manager, "token", "create").stdout
    assert "name another folder" in cli(manager, "token", "unpack", folder, given=token, check=False).stderr
    assert (folder / "client.key").read_bytes() == key
