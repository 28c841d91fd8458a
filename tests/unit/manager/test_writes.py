"""Writes are decided on the leader's own state, without asking the other managers; answers without a write are not."""

import asyncio

import grpc
import pytest
from swarm_api.control_pb2 import (
    CreateConfigRequest,
    CreateConfigResponse,
    CreateNetworkRequest,
    CreateSecretRequest,
    CreateServiceRequest,
    RemoveRequest,
    UpdateConfigRequest,
    UpdateServiceRequest,
)
from swarm_api.ids import new_id
from swarm_api.objects_pb2 import Config
from swarm_api.specs_pb2 import ConfigSpec, NetworkSpec, SecretSpec, ServiceSpec
from swarm_api.store_pb2 import ChangeSet
from swarm_manager.control.all_rpcs import ControlRpcs
from swarm_manager.control.writes import write
from swarm_manager.core.state.machine import Outcome
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.errors import AlreadyExistsError, BadRequestError, NotFoundError, NotLeaderError, RefusedError
from swarm_manager.rpc.auth import LOCAL_ADMIN
from swarm_manager.store.change_sets import ChangeSetBuilder, change_set

from tests.unit.core.simulated import service_spec
from tests.unit.manager.in_process_manager import InProcessManager
from tests.unit.manager.stores import MemoryStore, cluster


class LaggingStore(MemoryStore):
    """The store of a manager whose applied state may lag behind what is committed, until it reads with a barrier."""

    def __init__(self) -> None:
        super().__init__()
        self.applied: Snapshot | None = None  # None: all that is committed
        self.barriers = 0

    def lag(self) -> None:
        """Apply nothing from here on."""
        self.applied = super().snapshot

    @property
    def snapshot(self) -> Snapshot:
        return self.applied or super().snapshot

    async def read(self) -> Snapshot:
        if not self.leads:
            raise NotLeaderError("This manager does not lead.")
        self.barriers += 1
        self.applied = None
        return await super().read()

    async def propose(self, change_set: ChangeSet, term: int | None = None) -> Outcome:
        if not self.leads or term != self.term:
            raise NotLeaderError("This manager does not lead.")
        outcome = await super().propose(change_set, term)
        self.applied = None  # the outcome is known once the entry is applied
        return outcome


@pytest.fixture
def store() -> LaggingStore:
    found = LaggingStore()
    found.put(cluster())
    return found


@pytest.fixture
def control(store: LaggingStore) -> ControlRpcs:
    return ControlRpcs(store)


@pytest.fixture
def slow_commits(store: LaggingStore, monkeypatch: pytest.MonkeyPatch) -> None:
    """Other writes are decided while one is being committed."""
    propose = store.propose

    async def slowly(change_set: ChangeSet, term: int | None = None) -> Outcome:
        await asyncio.sleep(0.01)
        return await propose(change_set, term)

    monkeypatch.setattr(store, "propose", slowly)


def config(name: str, data: bytes = b"x") -> CreateConfigRequest:
    request = CreateConfigRequest(spec=ConfigSpec(data=data), request_id=new_id())
    request.spec.annotations.name = name
    return request


async def test_a_write_needs_no_barrier_and_a_refusal_needs_one(control: ControlRpcs, store: LaggingStore) -> None:
    await control.CreateConfig(config("a"))
    assert store.barriers == 0
    with pytest.raises(AlreadyExistsError):
        await control.CreateConfig(config("a"))
    assert store.barriers == 1


async def test_what_an_acknowledged_write_created_can_be_used(control: ControlRpcs, store: LaggingStore) -> None:
    store.lag()
    network = CreateNetworkRequest(spec=NetworkSpec(driver="overlay"))
    network.spec.annotations.name = "front"
    before = store.snapshot
    await control.CreateNetwork(network)
    store.applied = before
    service = ServiceSpec()
    service.annotations.name = "web"
    service.task.container.image = "app:1"
    service.replicated.replicas = 1
    service.task.networks.add(target="front")
    created = await control.CreateService(CreateServiceRequest(spec=service))
    assert created.service.spec.task.networks[0].target in store.snapshot.networks
    assert store.barriers == 1


async def test_a_name_that_was_just_freed_can_be_taken(control: ControlRpcs, store: LaggingStore) -> None:
    await control.CreateConfig(config("a", b"old"))
    before = store.snapshot
    await control.RemoveConfig(RemoveRequest(id="a"))
    store.applied = before
    created = await control.CreateConfig(config("a", b"new"))
    assert [found.spec.data for found in store.snapshot.configs.values()] == [b"new"]
    assert created.config.id in store.snapshot.configs


async def test_a_name_that_was_just_taken_is_refused(control: ControlRpcs, store: LaggingStore) -> None:
    before = store.snapshot
    await control.CreateConfig(config("a"))
    store.applied = before
    with pytest.raises(AlreadyExistsError, match="A config named a exists already; choose another name"):
        await control.CreateConfig(config("a"))
    assert len(store.snapshot.configs) == 1


async def test_an_update_of_an_old_version_is_decided_again(control: ControlRpcs, store: LaggingStore) -> None:
    created = (await control.CreateConfig(config("a"))).config
    before = store.snapshot
    label = UpdateConfigRequest(id="a")
    label.spec.annotations.labels["first"] = "1"
    await control.UpdateConfig(label)
    store.applied = before
    label.spec.annotations.labels["second"] = "2"
    updated = (await control.UpdateConfig(label)).config
    assert dict(updated.spec.annotations.labels) == {"first": "1", "second": "2"}
    assert updated.meta.version.index > created.meta.version.index


async def test_nothing_to_do_is_said_of_the_present_state_only(control: ControlRpcs, store: LaggingStore) -> None:
    await control.CreateConfig(config("a", b"1"))
    before = store.snapshot
    request = UpdateConfigRequest(id="a", spec=ConfigSpec(data=b"2"))
    await control.UpdateConfig(request)
    store.applied = before
    request.spec.data = b"1"
    updated = (await control.UpdateConfig(request)).config
    assert store.snapshot.configs[updated.id].spec.data == b"1"


async def test_a_repeated_request_shows_the_object_as_it_is_now(control: ControlRpcs, store: LaggingStore) -> None:
    request = config("a")
    await control.CreateConfig(request)
    before = store.snapshot
    await control.RemoveConfig(RemoveRequest(id="a"))
    store.applied = before
    repeated = await control.CreateConfig(request)
    assert not repeated.config.HasField("spec")
    assert not store.snapshot.configs


async def test_a_repeated_write_does_not_answer_with_a_later_one(control: ControlRpcs) -> None:
    def spec(image: str) -> dict:
        return {"annotations": {"name": "web"}, "replicated": {}, "task": {"container": {"image": image}}}

    created = (await control.CreateService(CreateServiceRequest(spec=spec("web:1")))).service
    mine = UpdateServiceRequest(id="web", version=created.meta.version, spec=spec("web:2"), request_id="r1")
    first = await control.UpdateService(mine)
    await control.UpdateService(UpdateServiceRequest(id="web", version=first.service.meta.version, spec=spec("web:3")))
    assert await control.UpdateService(mine) == first


async def test_a_decision_holds_for_the_term_of_its_snapshot_only(store: LaggingStore) -> None:
    def decide(_: Snapshot, changes: ChangeSetBuilder) -> CreateConfigResponse:
        store.term += 1  # others led in between, and may have changed what this is decided on
        changes.create(Config(id="c1", spec=config("a").spec))
        return CreateConfigResponse()

    with pytest.raises(NotLeaderError):
        await write(store, CreateConfigRequest(), CreateConfigResponse, decide)
    assert not store.snapshot.configs


@pytest.mark.parametrize("removal_first", [False, True])
@pytest.mark.usefixtures("slow_commits")
async def test_what_is_being_removed_cannot_come_into_use(
    control: ControlRpcs, store: LaggingStore, removal_first: bool
) -> None:
    secret = CreateSecretRequest(spec=SecretSpec(data=b"x"))
    secret.spec.annotations.name = "key"
    await control.CreateSecret(secret)
    service = ServiceSpec()
    service.annotations.name = "web"
    service.task.container.image = "app:1"
    service.replicated.replicas = 1
    service.task.container.secrets.add(secret_name="key").target.name = "key"
    requests = [
        control.CreateService(CreateServiceRequest(spec=service)),
        control.RemoveSecret(RemoveRequest(id="key")),
    ]
    results = await asyncio.gather(*(requests[::-1] if removal_first else requests), return_exceptions=True)
    assert [type(result) for result in results if isinstance(result, Exception)] in ([RefusedError], [NotFoundError])
    assert len(store.snapshot.services) == len(store.snapshot.secrets)


@pytest.mark.usefixtures("slow_commits")
async def test_two_services_cannot_begin_to_depend_on_each_other(control: ControlRpcs, store: LaggingStore) -> None:
    requests = []
    for name, other in (("web", "db"), ("db", "web")):
        service = ServiceSpec()
        service.annotations.name = name
        service.task.container.image = "app:1"
        service.replicated.replicas = 1
        service.depends_on.add(service=other)
        requests.append(control.CreateService(CreateServiceRequest(spec=service)))
    results = await asyncio.gather(*requests, return_exceptions=True)
    assert [type(result) for result in results if isinstance(result, Exception)] == [RefusedError]
    assert len(store.snapshot.services) == 1


async def test_a_manager_that_does_not_lead_decides_nothing(control: ControlRpcs, store: LaggingStore) -> None:
    store.leads = False
    with pytest.raises(NotLeaderError):
        await control.CreateConfig(config("a"))
    with pytest.raises(NotLeaderError):
        await control.RemoveConfig(RemoveRequest(id="a"))


async def test_a_request_id_that_comes_with_another_request_is_refused(control: ControlRpcs) -> None:
    request = config("a")
    await control.CreateConfig(request)
    for other in (config("b"), config("a", b"other data")):
        other.request_id = request.request_id
        with pytest.raises(RefusedError, match="an earlier request that asked for something else"):
            await control.CreateConfig(other)
    with pytest.raises(RefusedError, match="nothing was changed"):
        await control.RemoveConfig(RemoveRequest(id="a", request_id=request.request_id))


async def test_two_requests_with_one_id_at_the_same_time_are_distinguished(
    control: ControlRpcs, store: LaggingStore
) -> None:
    first, second = config("a"), config("b")
    second.request_id = first.request_id
    before = store.snapshot
    await control.CreateConfig(first)
    store.applied = before  # so the second is decided as if the first had not come yet
    with pytest.raises(RefusedError, match="asked for something else"):
        await control.CreateConfig(second)
    assert [found.spec.annotations.name for found in store.snapshot.configs.values()] == ["a"]


async def test_a_repetition_is_known_however_its_bytes_are_ordered(control: ControlRpcs) -> None:
    request, again = config("a"), config("a")
    again.request_id = request.request_id
    names = [f"label{number}" for number in range(20)]
    for name in names:
        request.spec.annotations.labels[name] = name
    for name in reversed(names):
        again.spec.annotations.labels[name] = name
    first = await control.CreateConfig(request)
    assert (await control.CreateConfig(again)).config.id == first.config.id


async def test_an_id_that_an_older_manager_remembered_answers_every_request(
    control: ControlRpcs, store: LaggingStore
) -> None:
    store.apply(change_set((), "kept"))  # without a fingerprint
    assert await control.CreateConfig(CreateConfigRequest(request_id="kept")) == CreateConfigResponse()


async def test_the_same_message_to_another_rpc_is_another_request() -> None:
    manager = InProcessManager()
    removal = RemoveRequest(id="settings", request_id="once").SerializeToString()
    assert await manager.call("/swarm.v1.Control/RemoveConfig", LOCAL_ADMIN, removal) == (grpc.StatusCode.OK, "")
    assert await manager.call("/swarm.v1.Control/RemoveConfig", LOCAL_ADMIN, removal) == (grpc.StatusCode.OK, "")
    code, text = await manager.call("/swarm.v1.Control/RemoveSecret", LOCAL_ADMIN, removal)
    assert code is grpc.StatusCode.FAILED_PRECONDITION, text


async def test_the_state_remembers_no_long_request_ids(control: ControlRpcs, store: LaggingStore) -> None:
    request = config("a")
    request.request_id = "x" * 200_000
    with pytest.raises(BadRequestError, match="at most 128 characters"):
        await control.CreateConfig(request)
    assert not store.snapshot.requests


async def test_removals_of_configs_share_their_commits(
    control: ControlRpcs, store: LaggingStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With a commit for each, a client that removes many would slow all others to a fraction."""
    for name in "ab":
        await control.CreateConfig(config(name))
    propose, all_proposed = store.propose, asyncio.Barrier(3)

    async def together(change_set: ChangeSet, term: int | None = None) -> Outcome:
        await all_proposed.wait()
        return await propose(change_set, term)

    monkeypatch.setattr(store, "propose", together)
    removals = [control.RemoveConfig(RemoveRequest(id=name)) for name in "ab"]
    await asyncio.wait_for(asyncio.gather(*removals, control.CreateConfig(config("c"))), 10)
    assert [found.spec.annotations.name for found in store.snapshot.configs.values()] == ["c"]


def user_of_config(name: str) -> CreateServiceRequest:
    spec = service_spec(name)
    spec.task.container.configs.add(config_name="a")
    return CreateServiceRequest(spec=spec)


@pytest.mark.usefixtures("slow_commits")
@pytest.mark.parametrize("order", [1, -1])
async def test_a_service_that_is_created_during_an_update_of_its_config_gets_the_new_data(
    control: ControlRpcs, store: LaggingStore, order: int
) -> None:
    await control.CreateConfig(config("a"))
    await control.CreateService(user_of_config("web"))
    update = control.UpdateConfig(UpdateConfigRequest(id="a", spec=ConfigSpec(data=b"new")))
    await asyncio.gather(*[update, control.CreateService(user_of_config("db"))][::order])
    used = [service.spec.task.container.configs[0].config_id for service in store.snapshot.services.values()]
    assert [store.snapshot.configs[one].spec.data for one in used] == [b"new", b"new"]


@pytest.mark.usefixtures("slow_commits")
async def test_a_config_that_is_removed_during_its_update_is_gone(control: ControlRpcs, store: LaggingStore) -> None:
    await control.CreateConfig(config("a"))
    update = control.UpdateConfig(UpdateConfigRequest(id="a", spec=ConfigSpec(data=b"new")))
    await asyncio.gather(update, control.RemoveConfig(RemoveRequest(id="a")))
    assert not store.snapshot.configs


async def test_a_write_keeps_its_turn_when_its_client_has_gone(
    control: ControlRpcs, store: LaggingStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    await control.CreateConfig(config("a"))
    propose, proposed = store.propose, asyncio.Event()

    async def commit_later(change_set: ChangeSet, term: int | None) -> Outcome:
        proposed.set()
        await asyncio.sleep(0.05)
        return await propose(change_set, term)

    async def as_raft_does(change_set: ChangeSet, term: int | None = None) -> Outcome:
        return await asyncio.shield(commit_later(change_set, term))

    monkeypatch.setattr(store, "propose", as_raft_does)
    removal = asyncio.create_task(control.RemoveConfig(RemoveRequest(id="a")))
    await proposed.wait()
    removal.cancel()
    service = ServiceSpec()
    service.annotations.name, service.task.container.image, service.replicated.replicas = "web", "app:1", 1
    service.task.container.configs.add(config_name="a")
    with pytest.raises(NotFoundError):
        await control.CreateService(CreateServiceRequest(spec=service))
