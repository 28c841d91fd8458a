"""Specs by which a deployer of one namespace would stop the managers, or reach what belongs to others."""

from typing import Any

import grpc
import pytest
from swarm_api import control_pb2 as api
from swarm_api.ids import new_id
from swarm_api.objects_pb2 import Network, Service, Task, UpdateStatus, Volume
from swarm_api.specs_pb2 import PRIVILEGE_POLICY_RESTRICTED, ServiceSpec
from swarm_api.types_pb2 import NODE_STATE_READY, Mount
from swarm_manager.core.data import volumes
from swarm_manager.core.planner import plan
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.times import timestamp
from swarm_manager.time_zones import zone_of

from tests.unit.manager.stores import MemoryStore
from tests.unit.manager.test_permitted import Ask, ask, door, refused, store

__all__ = ["ask", "door", "store"]
LABEL = "{{.Service.Labels.x}}"


def service(label: str = "", replicas: int = 1, placement: Any = None, **container: Any) -> ServiceSpec:
    task = {"container": {"image": "app:1", **container}, "placement": placement}
    annotations = {"name": "shop_x", "labels": {"x": label}}
    return ServiceSpec(annotations=annotations, task=task, replicated={"replicas": replicas})


def volume(source: str, **labels: str) -> list[Mount]:
    return [Mount(type=Mount.TYPE_VOLUME, source=source, target="/v", volume_labels=labels)]


GROWING = service("a" * 5000, mounts=volume("shop_v", big=LABEL * 4000))
ESCAPING = service("/../blog_volume", mounts=volume(f"shop_{LABEL}"))


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        (GROWING, "templates add more than"),
        (service("a" * 5000, env=[f"V{number}={LABEL}" for number in range(100)]), "templates add more than"),
        (ESCAPING, "names the volume"),
        (service(mounts=volume('shop_{{index .Service.Labels "' + "{" * 2000 + '\n"}}')), "at most 1024 characters"),
        (service(placement={"affinities": [{"kind": "service", "pattern": r"/\pL{300}/"}]}), "too large"),
        (service(placement={"constraints": ["node.role==worker"] * 101}), "at most 100"),
        (service(placement={"constraints": [f"node.role==a{' ' * 2000}b"]}), "at most 1024 characters"),
        (service(stop_signal="²"), "is not a signal"),
        (service(stop_signal="1" * 5000), "is not a signal"),
        (service(secrets=[{"secret_name": "shop_secret", "target": {"name": "s", "uid": "²"}}]), "use a number"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
async def test_it_is_refused(ask: Ask, spec: ServiceSpec, words: str) -> None:
    answer = await ask("bob", "CreateService", api.CreateServiceRequest(spec=spec))
    assert words in refused(answer, grpc.StatusCode.INVALID_ARGUMENT)


def planned_volumes(store: MemoryStore, spec: ServiceSpec) -> list[Volume]:
    ready = copy_of(store.snapshot.nodes["n1"])
    ready.status.state = NODE_STATE_READY
    store.put(ready, Service(id="x", spec=spec))
    view = store.snapshot
    changes = plan(view, timestamp(view.clock_ns), {"x"}, iter(new_id, ""), zone_of, 0).changes
    assert any(change.object.task.node_id for change in changes)
    return [change.object.volume for change in changes if change.object.HasField("volume")]


@pytest.mark.parametrize("spec", [GROWING, ESCAPING], ids=["growing", "escaping"])
def test_one_that_was_stored_earlier_gets_no_volume(store: MemoryStore, spec: ServiceSpec) -> None:
    assert not planned_volumes(store, spec)


def test_a_volume_does_not_grow_with_its_users_without_end(store: MemoryStore, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(volumes, "MAX_USERS", 3, raising=False)
    (found,) = planned_volumes(store, service(replicas=5, mounts=volume("shop_v")))
    assert len(found.data[0].users) == 3


async def test_earlier_specs_keep_no_service_from_being_updated_or_removed(ask: Ask, store: MemoryStore) -> None:
    store.put(Service(id="x", spec=service()))
    for number in range(12):
        request = api.UpdateServiceRequest(id="x", spec=service(env=[f"V{number}={'a' * 100_000}"]))
        assert isinstance(await ask("bob", "UpdateService", request), api.UpdateServiceResponse)
    assert len(store.snapshot.services["x"].history) == 10
    assert isinstance(await ask("alice", "RemoveService", api.RemoveRequest(id="x")), api.RemoveResponse)


@pytest.mark.parametrize("is_job", [False, True])
async def test_the_tasks_of_one_service_do_not_fill_a_managers_memory(ask: Ask, is_job: bool) -> None:
    spec = service(replicas=100_000, env=["A=" + "a" * 100_000])
    if is_job:
        spec.replicated_job.total_completions = 100_000
    answer = await ask("bob", "CreateService", api.CreateServiceRequest(spec=spec))
    assert "at most 256 MiB" in refused(answer, grpc.StatusCode.FAILED_PRECONDITION)
    assert (await ask("bob", "CreateService", api.CreateServiceRequest(spec=service(replicas=100_000)))).service.id


async def test_a_dry_run_plans_no_more_than_a_manager_can_in_a_moment(ask: Ask) -> None:
    request = api.DeployStackRequest(name="shop", services=[service(replicas=5001)], dry_run=True)
    assert "5000 new tasks" in refused(await ask("bob", "DeployStack", request), grpc.StatusCode.FAILED_PRECONDITION)


@pytest.mark.parametrize("guess", [b"right", b"wrong"])
async def test_the_id_of_another_users_request_tests_no_guess(ask: Ask, guess: bytes) -> None:
    def request(data: bytes) -> api.CreateSecretRequest:
        return api.CreateSecretRequest(spec={"annotations": {"name": "blog_pw"}, "data": data}, request_id="r1")

    assert (await ask("alice", "CreateSecret", request(b"right"))).secret.id
    assert "new id" in refused(await ask("bob", "CreateSecret", request(guess)), grpc.StatusCode.FAILED_PRECONDITION)


@pytest.mark.parametrize(
    ("change", "is_refused"),
    [
        ({"replicas": 2}, False),
        ({"label": "other"}, True),
        ({"placement": {"constraints": ["node.role==manager"]}}, True),
    ],
)
async def test_privileges_from_before_the_policy_are_not_steered(
    ask: Ask, store: MemoryStore, change: dict[str, Any], is_refused: bool
) -> None:
    strict, container = copy_of(store.snapshot.cluster), {"privileged": True, "env": [f"A={LABEL}"]}
    strict.spec.policy = PRIVILEGE_POLICY_RESTRICTED
    store.put(strict, Service(id="x", spec=service(**container)))  # type: ignore[arg-type]
    answer = await ask("bob", "UpdateService", api.UpdateServiceRequest(id="x", spec=service(**container, **change)))  # type: ignore[arg-type]
    assert ("policy restricted does not allow" in str(answer)) == is_refused


async def test_privileges_from_before_the_policy_get_into_no_other_network(ask: Ask, store: MemoryStore) -> None:
    strict, spec = copy_of(store.snapshot.cluster), service(privileged=True)
    strict.spec.policy = PRIVILEGE_POLICY_RESTRICTED
    store.put(strict, Service(id="x", spec=spec))
    spec.task.networks.add(target="shop_network")
    assert "does not allow" in str(await ask("bob", "UpdateService", api.UpdateServiceRequest(id="x", spec=spec)))


def in_networks(name: str, *targets: str, **container: Any) -> ServiceSpec:
    spec = service(**container)
    spec.annotations.name = name
    for target in targets:
        spec.task.networks.add(target=target)
    return spec


def put_partner_in_macvlan(store: MemoryStore) -> None:
    lan = Network(id="lan", spec={"annotations": {"name": "shop_lan"}, "driver": "macvlan"})
    store.put(lan, Service(id="partner", spec=in_networks("shop_partner", "lan")))


@pytest.mark.parametrize("kept_by", ["spec", "task", "rollback", ""])
async def test_no_new_sidecar_gets_into_a_macvlan_network_from_before_the_policy(
    ask: Ask, store: MemoryStore, kept_by: str
) -> None:
    put_partner_in_macvlan(store)
    if kept_by == "task":
        store.put(Task(id="old", service_id="partner", slot=1, spec=store.snapshot.services["partner"].spec.task))
    if kept_by != "spec":
        state = UpdateStatus.STATE_UPDATING if kept_by == "rollback" else UpdateStatus.STATE_COMPLETED
        store.put(Service(id="partner", spec=in_networks("shop_partner"), update_status={"state": state}))
    answer = await ask(
        "bob", "CreateService", api.CreateServiceRequest(spec=in_networks("shop_x", "service:shop_partner"))
    )
    if kept_by:
        assert "shop_lan (macvlan), which the policy restricted" in refused(answer, grpc.StatusCode.FAILED_PRECONDITION)
    else:
        assert answer.service.id


@pytest.mark.parametrize(("change", "is_refused"), [({"replicas": 2}, False), ({"env": ["A=b"]}, True)])
async def test_a_sidecar_from_before_the_policy_runs_nothing_else_in_a_macvlan_network(
    ask: Ask, store: MemoryStore, change: dict[str, Any], is_refused: bool
) -> None:
    put_partner_in_macvlan(store)
    store.put(Service(id="x", spec=in_networks("shop_x", "service:shop_partner")))
    request = api.UpdateServiceRequest(id="x", spec=in_networks("shop_x", "service:shop_partner", **change))
    assert ("(macvlan)" in str(await ask("bob", "UpdateService", request))) == is_refused
