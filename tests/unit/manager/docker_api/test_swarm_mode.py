"""Swarm mode's services, tasks, nodes, secrets and events."""

import base64
import json
from collections.abc import Iterator
from contextlib import suppress
from copy import deepcopy
from typing import Any

import pytest
from google.protobuf.text_format import Parse
from swarm_api.objects_pb2 import Service, UpdateStatus
from swarm_api.specs_pb2 import NodeSpec, ServiceSpec
from swarm_api.types_pb2 import NODE_AVAILABILITY_MAINTENANCE
from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.translate.fields import Fields, Json
from swarm_manager.http.docker.translate.service_spec import SERVICE_SPEC, read_service_spec, with_defaults
from swarm_manager.http.docker.translate.services import service_json
from swarm_manager.http.docker.translate.swarm_objects import NODE_SPEC
from swarm_manager.http.docker.translate.tables import read, show

from tests.unit.manager.docker_api.served import Api

BLOG = {"Name": "blog", "Labels": {"tier": "front"}, "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}}
NAMED = '{"name": ["blo"]}'
OURS = Parse(
    """
    annotations { name: "blog" } replicated { stopped_replicas: 3 } rebalance: true
    routes {} depends_on { service: "db" }
    update { parallelism: 2 max_failure_ratio: 0.4 canary { percent: 10 } }
    endpoint { session_affinity: SESSION_AFFINITY_CLIENT_IP ports { target_port: 80 local: LOCAL_ONLY } }
    task {
      on_disconnect: ON_DISCONNECT_KEEP restart { delay {} } networks { target: "n" addresses: "10.0.0.9" }
      placement { affinities { kind: "service" pattern: "db" } preferences { descriptor: "node.labels.zone" } }
      resources { reservations { generic { key: "gpu" value: 1 } } }
      container {
        image: "nginx" image_pin: "nginx@sha256:1" privileged: true init: false env: ["B=1", "A=2"] cap_add: "NET_ADMIN"
        hosts: "db:fd00::1" dns_config { aliases { key: "a" value: "b" } } healthcheck { interval { seconds: 1 } }
        security_opt: ["no-new-privileges:true", "apparmor=mine", "label:type:t", "label=user:u", "seccomp={}"]
        mounts { source: "/z" target: "/z" bind_create_on_only_node: true }
        mounts { type: TYPE_TMPFS target: "/a" tmpfs_options: "uid=1" }
        configs { config_id: "c" target { name: "/c" } archive_part: 1 }
      }
    }
    """,
    ServiceSpec(),
)


def test_a_spec_that_is_written_back_is_the_same() -> None:
    body = Fields(json.loads(json.dumps(show(SERVICE_SPEC, OURS))))
    assert read_service_spec(body, OURS) == OURS
    assert body.warnings() == []


def test_what_the_cli_sorts_and_fills_in_replaces_no_task() -> None:
    body = show(SERVICE_SPEC, with_defaults(OURS))
    body["TaskTemplate"]["Resources"]["Limits"] = body["TaskTemplate"]["LogDriver"] = {}
    container = body["TaskTemplate"]["ContainerSpec"]
    container["Mounts"].reverse()
    container |= {"Env": ["A=2", "B=1"], "CapabilityAdd": ["CAP_NET_ADMIN"], "Isolation": "default"}
    assert read_service_spec(Fields(body), OURS).task == OURS.task


def test_the_restart_delay_that_is_shown_for_none_is_kept_only_for_a_new_service() -> None:
    plain = read_service_spec(Fields(BLOG))
    shown = show(SERVICE_SPEC, with_defaults(plain))
    assert not read_service_spec(Fields(shown), plain).task.restart.HasField("delay")
    stated = read_service_spec(Fields(shown))
    assert stated.task.restart.delay.seconds == 5
    assert read_service_spec(Fields(shown), stated).task.restart.delay.seconds == 5


def test_edits_keep_our_fields_next_to_them() -> None:
    body = show(SERVICE_SPEC, OURS)
    container = body["TaskTemplate"]["ContainerSpec"]
    container["Mounts"][0]["ReadOnly"] = True
    del body["UpdateConfig"], container["Privileges"], container["Healthcheck"], container["Mounts"][1]
    expected = deepcopy(OURS)
    expected.update.parallelism, expected.update.max_failure_ratio = 1, 0
    expected.task.container.mounts[0].read_only = True
    expected.task.container.security_opt[:] = ["apparmor=mine"]
    expected.task.container.ClearField("healthcheck")
    del expected.task.container.mounts[1]
    assert read_service_spec(Fields(body), OURS) == expected


def replaced(value: Any, wrong: object) -> Iterator[Any]:
    yield wrong
    if isinstance(value, dict):
        yield from (value | {name: other} for name in value for other in replaced(value[name], wrong))
    elif isinstance(value, list):
        yield from ([other] for item in value for other in replaced(item, wrong))


@pytest.mark.parametrize("wrong", [-1, 2**63 - 1, 1e300, "x", [[1]]])
def test_any_value_anywhere_is_taken_or_refused(wrong: object) -> None:
    bodies, taken = list(replaced(show(SERVICE_SPEC, OURS), wrong)), []
    for body in bodies:
        with suppress(BadRequestError):
            taken.append(read_service_spec(Fields(body), OURS))
    assert len(taken) < len(bodies) / 2


def test_a_finished_rollback_is_not_the_result_of_a_later_change() -> None:
    service = Service(update_status=UpdateStatus(state=UpdateStatus.STATE_ROLLBACK_COMPLETED))
    assert service_json(service, {})["UpdateStatus"]["State"] == "rollback_completed"
    service.history.add().replaced_at.FromSeconds(1)
    assert "UpdateStatus" not in service_json(service, {})


def test_a_label_leaves_a_node_in_maintenance() -> None:
    spec = NodeSpec(availability=NODE_AVAILABILITY_MAINTENANCE, hostname="n1")
    read(NODE_SPEC, Fields(show(NODE_SPEC, spec) | {"Labels": {"a": "b"}}), spec)
    assert (spec.availability, spec.hostname, spec.annotations.labels["a"]) == (
        NODE_AVAILABILITY_MAINTENANCE,
        "n1",
        "b",
    )


async def test_the_life_of_a_service(api: Api) -> None:
    created = await api.ok("POST", "/services/create", BLOG | {"Novel": 1})
    assert "Raftswarm ignores Novel." in created["Warnings"]
    assert await api.ok("GET", "/services", filters='{"label": ["tier=back"]}') == []
    [service] = await api.ok("GET", "/services", filters=NAMED, status="1")
    assert service["ServiceStatus"]["DesiredTasks"] == 1

    version, scaled = str(service["Version"]["Index"]), BLOG | {"Mode": {"Replicated": {"Replicas": 2}}}
    await api.ok("POST", "/services/blog/update", scaled, version=version)
    status, error = await api.send("POST", "/services/blog/update", BLOG, version=version)
    assert (status, error["message"][-22:]) == (409, "update out of sequence")

    await api.ok("DELETE", "/services/blog")
    assert await api.ok("GET", "/services", filters=NAMED) == []
    assert await api.send("GET", "/services/blog") == (404, {"message": "service blog not found"})
    query = {"since": "1", "filters": '{"service": ["blog"], "event": ["remove"]}'}
    async with api.client.get("/events", params=query) as response:
        event = json.loads(await response.content.readline())
    assert (event["Type"], event["Action"], event["Actor"]["ID"]) == ("service", "remove", created["ID"])


@pytest.mark.parametrize(("path", "data"), [("/secrets", None), ("/configs", "eA==")])
async def test_only_a_config_gives_its_data_back(api: Api, path: str, data: str | None) -> None:
    await api.ok("POST", f"{path}/create", {"Name": "blog", "Data": "eA=="})
    [stored] = await api.ok("GET", path, filters=NAMED)
    version = str(stored["Version"]["Index"])
    await api.ok("POST", f"{path}/blog/update", stored["Spec"] | {"Labels": {"a": "b"}}, version=version)
    spec = (await api.ok("GET", f"{path}/{stored['ID']}"))["Spec"]
    assert (spec.get("Data"), spec["Labels"]) == (data, {"a": "b"})


@pytest.mark.parametrize(
    ("change", "status", "secrets"),
    [({}, 201, ["blog_registry.docker.io"]), ({"Networks": [{"Target": "no"}]}, 404, [])],
)
async def test_a_login_is_kept_with_its_service(api: Api, change: Json, status: int, secrets: list[str]) -> None:
    headers = {"X-Registry-Auth": base64.urlsafe_b64encode(b'{"username": "u", "password": "p"}').decode()}
    async with api.client.post("/services/create", json=BLOG | change, headers=headers) as response:
        assert response.status == status
    assert [secret["Spec"]["Name"] for secret in await api.ok("GET", "/secrets", filters=NAMED)] == secrets
