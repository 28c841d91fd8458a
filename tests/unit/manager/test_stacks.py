"""Stacks: all of a compose file in one commit."""

import asyncio
import random
from itertools import product
from typing import Any

import pytest
from swarm_api.control_pb2 import (
    CreateNetworkRequest,
    CreateServiceRequest,
    DeployStackRequest,
    DeployStackResponse,
    GetRequest,
    ListRequest,
    RemoveStackRequest,
    RollbackStackRequest,
    StackChange,
)
from swarm_api.defaults import MAX_OBJECT_SIZE_BYTES
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import ObjectKind
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import PortConfig
from swarm_manager.control.all_rpcs import ControlRpcs
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import AlreadyExistsError, BadRequestError, ManagerError, NotFoundError, RefusedError

from tests.unit.manager.stores import MemoryStore, cluster

CREATED, UPDATED, UNCHANGED, REMOVED = (
    StackChange.ACTION_CREATED,
    StackChange.ACTION_UPDATED,
    StackChange.ACTION_UNCHANGED,
    StackChange.ACTION_REMOVED,
)


@pytest.fixture
def store() -> MemoryStore:
    found = MemoryStore()
    found.put(cluster())
    return found


@pytest.fixture
def control(store: MemoryStore) -> ControlRpcs:
    return ControlRpcs(store)


def service(name: str, port: int = 0) -> ServiceSpec:
    found = ServiceSpec()
    found.annotations.name = name
    found.task.container.image = "busybox"
    found.replicated.replicas = 1
    if port:
        found.endpoint.ports.add(target_port=80, published_port=port, publish_mode=PortConfig.PUBLISH_MODE_INGRESS)
    return found


def shop() -> DeployStackRequest:
    """A network, a secret, and two services that use them."""
    request = DeployStackRequest(name="shop", source="services: ...")
    request.networks.add().annotations.name = "shop_default"
    secret = request.secrets.add(data=b"one")
    secret.annotations.name = "shop_key"
    web, db = service("shop_web", 8080), service("shop_db")
    db.task.container.secrets.add(secret_name="shop_key").target.name = "key"
    for spec in (web, db):
        spec.task.networks.add(target="shop_default")
        request.services.append(spec)
    return request


async def deploy(control: ControlRpcs, request: DeployStackRequest) -> dict[str, int]:
    answer: DeployStackResponse = await control.DeployStack(request)
    return {change.name: change.action for change in answer.changes}


async def test_a_stack_is_one_commit(control: ControlRpcs, store: MemoryStore) -> None:
    before = len(store.proposed)
    assert await deploy(control, shop()) == dict.fromkeys(("shop_default", "shop_key", "shop_web", "shop_db"), CREATED)
    assert len(store.proposed) == before + 1
    found = store.snapshot
    assert all(s.spec.annotations.labels[STACK_LABEL] == "shop" for s in found.services.values())
    network = found.id_of_name(ObjectKind.OBJECT_KIND_NETWORK, "shop_default")
    assert {a.target for s in found.services.values() for a in s.spec.task.networks} == {network}
    summary = (await control.ListStacks(ListRequest())).stacks[0]
    assert (summary.stack.annotations.name, summary.services) == ("shop", 2)


async def test_deploying_the_same_again_changes_nothing(control: ControlRpcs, store: MemoryStore) -> None:
    await deploy(control, shop())
    before = store.snapshot.index
    assert set((await deploy(control, shop())).values()) == {UNCHANGED}
    assert store.snapshot.index == before


async def test_only_what_changed_is_updated(control: ControlRpcs) -> None:
    await deploy(control, shop())
    request = shop()
    request.services[0].replicated.replicas = 4
    changes = await deploy(control, request)
    assert changes["shop_web"] == UPDATED
    assert {name for name, action in changes.items() if action == UNCHANGED} == {"shop_default", "shop_key", "shop_db"}


@pytest.mark.parametrize(("replicas", "stopped", "kept"), [(5, 0, 5), (0, 5, 5), (0, 0, 1)])
async def test_a_service_without_a_number_in_the_file_keeps_its_own(
    control: ControlRpcs, store: MemoryStore, replicas: int, stopped: int, kept: int
) -> None:
    """`service scale` is not undone by the next deploy; a stopped service starts again."""
    request = shop()
    await deploy(control, request)
    web = copy_of(next(one for one in store.snapshot.services.values() if one.spec.annotations.name == "shop_web"))
    web.spec.replicated.replicas, web.spec.replicated.stopped_replicas = replicas, stopped
    store.put(web)
    request.keep_replicas.append("shop_web")
    assert (await deploy(control, request))["shop_web"] == (UNCHANGED if replicas else UPDATED)
    assert store.snapshot.services[web.id].spec.replicated.replicas == kept
    del request.keep_replicas[:]
    await deploy(control, request)
    assert store.snapshot.services[web.id].spec.replicated.replicas == 1


async def test_a_changed_secret_restarts_who_uses_it_once(control: ControlRpcs) -> None:
    await deploy(control, shop())
    request = shop()
    request.secrets[0].data = b"two"
    changes = await deploy(control, request)
    assert changes == {"shop_default": UNCHANGED, "shop_key": UPDATED, "shop_web": UNCHANGED, "shop_db": UPDATED}
    assert set((await deploy(control, request)).values()) == {UNCHANGED}


async def test_prune_removes_what_the_file_no_longer_has(control: ControlRpcs, store: MemoryStore) -> None:
    await deploy(control, shop())
    request = shop()
    del request.services[1]
    assert "shop_db" not in await deploy(control, request)
    request.prune = True
    assert (await deploy(control, request))["shop_db"] == REMOVED
    assert store.snapshot.id_of_name(ObjectKind.OBJECT_KIND_SERVICE, "shop_db") is None


async def test_a_dry_run_says_what_would_be_done(control: ControlRpcs, store: MemoryStore) -> None:
    request = shop()
    request.dry_run = True
    before = store.snapshot.index
    assert set((await deploy(control, request)).values()) == {CREATED}
    assert store.snapshot.index == before
    request.services[0].task.container.image = ""
    with pytest.raises(BadRequestError):
        await deploy(control, request)


async def test_a_stack_is_accepted_or_refused_as_a_whole(control: ControlRpcs, store: MemoryStore) -> None:
    clashing, unknown = shop(), shop()
    clashing.services[1].endpoint.CopyFrom(clashing.services[0].endpoint)
    with pytest.raises(RefusedError, match="8080/tcp is already published by service shop_web"):
        await deploy(control, clashing)
    unknown.services[1].task.networks[0].target = "elsewhere"
    with pytest.raises(NotFoundError):
        await deploy(control, unknown)
    twice = shop()
    twice.services.append(twice.services[0])
    with pytest.raises(BadRequestError, match="more than one service named shop_web"):
        await deploy(control, twice)
    assert not store.snapshot.services
    assert not store.snapshot.networks


def ring() -> DeployStackRequest:
    """Two services that wait for each other."""
    request = DeployStackRequest(name="shop", services=[service("shop_web"), service("shop_db")])
    request.services[0].depends_on.add(service="shop_db")
    request.services[1].depends_on.add(service="shop_web")
    return request


async def test_services_that_wait_for_each_other_are_refused(control: ControlRpcs, store: MemoryStore) -> None:
    with pytest.raises(BadRequestError, match="cycle: shop_web -> shop_db -> shop_web"):
        await deploy(control, ring())
    assert not store.snapshot.services


async def test_a_cycle_through_services_outside_the_stack_is_refused(control: ControlRpcs) -> None:
    other = service("other")
    other.depends_on.add(service="shop_web")
    await control.CreateService(CreateServiceRequest(spec=other))
    request = ring()
    request.services[0].depends_on[0].service = "other"
    with pytest.raises(RefusedError, match="cycle: shop_web -> other -> shop_web"):
        await deploy(control, request)


async def test_a_dependency_can_be_turned_round(control: ControlRpcs) -> None:
    request = ring()
    del request.services[0].depends_on[:]
    await deploy(control, request)
    turned = ring()
    del turned.services[1].depends_on[:]
    turned.services.reverse()
    assert set((await deploy(control, turned)).values()) == {UPDATED}
    turned.services.reverse()
    del request.services[0]
    request.prune = True
    request.services[0].depends_on[0].optional = True
    assert (await deploy(control, request))["shop_web"] == REMOVED, "what is removed closes no cycle"


async def test_what_belongs_to_others_is_not_taken_over(control: ControlRpcs) -> None:
    await control.CreateService(CreateServiceRequest(spec=service("shop_web")))
    with pytest.raises(AlreadyExistsError, match="belongs to no stack"):
        await deploy(control, shop())


async def test_a_stacks_network_can_become_attachable(control: ControlRpcs, store: MemoryStore) -> None:
    request = shop()
    await control.DeployStack(request)
    request.networks[0].attachable = True
    changes = (await control.DeployStack(request)).changes
    assert [c.name for c in changes if c.action == StackChange.ACTION_UPDATED] == ["shop_default"]
    request.networks[0].attachable = False
    with pytest.raises(RefusedError, match="cannot be changed"):
        await control.DeployStack(request)


async def test_a_stacks_network_is_not_changed_under_its_feet(control: ControlRpcs) -> None:
    await deploy(control, shop())
    request = shop()
    request.networks[0].internal = True
    with pytest.raises(RefusedError, match="cannot be changed"):
        await deploy(control, request)


async def test_removing_a_stack_leaves_what_others_use(control: ControlRpcs, store: MemoryStore) -> None:
    await deploy(control, shop())
    guest = service("guest")
    guest.task.networks.add(target="shop_default")
    await control.CreateService(CreateServiceRequest(spec=guest))
    changes = (await control.RemoveStack(RemoveStackRequest(id="shop"))).changes
    assert {change.name for change in changes if change.action == REMOVED} == {"shop_key", "shop_web", "shop_db"}
    assert store.snapshot.id_of_name(ObjectKind.OBJECT_KIND_NETWORK, "shop_default") is not None
    assert not store.snapshot.stacks
    with pytest.raises(NotFoundError):
        await control.RemoveStack(RemoveStackRequest(id="shop"))


async def test_an_external_network_is_used_by_name(control: ControlRpcs, store: MemoryStore) -> None:
    outside = CreateNetworkRequest()
    outside.spec.annotations.name = "corp"
    network = (await control.CreateNetwork(outside)).network
    request = shop()
    request.services[0].task.networks.add(target="corp")
    await deploy(control, request)
    web = store.snapshot.services[store.snapshot.id_of_name(ObjectKind.OBJECT_KIND_SERVICE, "shop_web") or ""]
    assert network.id in {a.target for a in web.spec.task.networks}


def with_ports(**ports: int) -> DeployStackRequest:
    request = DeployStackRequest(name="shop", services=[service(f"shop_{name}", port) for name, port in ports.items()])
    request.prune = True
    return request


@pytest.mark.parametrize(
    ("before", "after"),
    [
        pytest.param({"web": 8090}, {"site": 8090}, id="renamed"),
        pytest.param({"a": 8091, "b": 8092}, {"a": 8092, "b": 8091}, id="swapped"),
        pytest.param({"a": 8091, "b": 8092}, {"a": 0, "b": 8092, "proxy": 8091}, id="handed over"),
        pytest.param({"a": 8091, "b": 8092}, {"proxy": 8091, "b": 0, "a": 8092}, id="passed on"),
    ],
)
async def test_a_stack_is_judged_by_its_end_state(
    control: ControlRpcs, store: MemoryStore, before: dict[str, int], after: dict[str, int]
) -> None:
    await deploy(control, with_ports(**before))
    for _ in range(2):
        await deploy(control, with_ports(**after))
        held = {
            store.snapshot.services[owner].spec.annotations.name: key for key, owner in store.snapshot.published.items()
        }
        assert held == {f"shop_{name}": f"tcp/{port}" for name, port in after.items() if port}


@pytest.mark.parametrize("modes", list(product(PortConfig.PublishMode.values(), repeat=2)))
async def test_a_port_is_handed_over_whatever_its_modes(control: ControlRpcs, modes: tuple[int, int]) -> None:
    for name, mode in zip("ab", modes, strict=True):
        request = with_ports(**{name: 8091})
        request.services[0].endpoint.ports[0].publish_mode = mode
        assert (await deploy(control, request))[f"shop_{name}"] == CREATED


async def test_a_stack_that_keeps_a_service_keeps_its_port(control: ControlRpcs) -> None:
    await deploy(control, with_ports(a=8091))
    request = with_ports(b=8091)
    request.prune = False
    with pytest.raises(RefusedError, match="8091/tcp is already published by service shop_a"):
        await deploy(control, request)


async def numbers(control: ControlRpcs) -> list[int]:
    return [one.number for one in (await control.GetStackHistory(GetRequest(id="shop"))).revisions]


async def test_revisions_and_the_secrets_they_keep_are_bounded(control: ControlRpcs, store: MemoryStore) -> None:
    request = shop()
    del request.services[1]  # so that only revisions need the old versions
    for number in range(1, 21):
        request.secrets[0].data = b"%d" % number
        await deploy(control, request)
    assert (await numbers(control), len(store.snapshot.secrets)) == (list(range(20, 10, -1)), 11)
    await control.RollbackStack(RollbackStackRequest(id="shop", revision=11))
    assert [one.spec.data for one in store.snapshot.secrets.values() if not one.replaced_by] == [b"11"]


async def test_revisions_leave_room_for_the_deploy(control: ControlRpcs, store: MemoryStore) -> None:
    request = shop()
    for number in range(1, 11):
        request.source, request.services[0].replicated.replicas = random.Random(number).randbytes(60_000).hex(), number
        await deploy(control, request)
        assert store.proposed[-1].ByteSize() < MAX_OBJECT_SIZE_BYTES
    assert (await numbers(control))[:2] == [10, 9]


async def test_no_reply_has_the_contents_of_a_revision(control: ControlRpcs) -> None:
    await deploy(control, shop())
    (revision,) = (await control.GetStackHistory(GetRequest(id="shop"))).revisions
    assert not revision.request and not (await control.ListStacks(ListRequest())).stacks[0].stack.history


async def test_a_rollback_that_is_sent_twice_is_one_commit(control: ControlRpcs, store: MemoryStore) -> None:
    await deploy(control, with_ports(a=8091, b=8092))
    await deploy(control, with_ports(a=8092, c=8091))
    before, request = store.snapshot.index, RollbackStackRequest(id="shop", request_id="r")
    assert await control.RollbackStack(request) == await control.RollbackStack(request)
    assert (store.snapshot.index, await numbers(control)) == (before + 1, [3, 2, 1])


async def test_a_rollback_that_clashes_changes_nothing(control: ControlRpcs, store: MemoryStore) -> None:
    await deploy(control, with_ports(a=8091, b=8092))
    await deploy(control, with_ports(a=8093, b=8094))
    await deploy(control, DeployStackRequest(name="blog", services=[service("blog_web", 8092)]))
    before = store.snapshot
    with pytest.raises(RefusedError, match="8092/tcp is already published by service blog_web"):
        await control.RollbackStack(RollbackStackRequest(id="shop"))
    assert store.snapshot is before


@pytest.mark.parametrize("at_once", [False, True])
@pytest.mark.parametrize("what", ["port", "service", "network", "secret", "subnet"])
async def test_of_two_stacks_that_clash_one_leaves_nothing(
    control: ControlRpcs, store: MemoryStore, monkeypatch: pytest.MonkeyPatch, what: str, at_once: bool
) -> None:
    first, second = shop(), DeployStackRequest(name="blog", services=[service("blog_db")])
    second.services.append(service("shop_web" if what == "service" else "blog_web", 8080 if what == "port" else 0))
    second.networks.add().annotations.name = "shop_default" if what == "network" else "blog_default"
    second.secrets.add(data=b"x").annotations.name = "shop_key" if what == "secret" else "blog_key"
    for request in (first, second) if what == "subnet" else ():
        request.networks[0].ipam.add(subnet="10.77.0.0/24")
    propose = MemoryStore.propose

    async def slowly(*arguments: Any) -> Any:
        await asyncio.sleep(0)  # the other request is decided meanwhile
        return await propose(*arguments)

    if at_once:
        monkeypatch.setattr(MemoryStore, "propose", slowly)
    _, refusal = await asyncio.gather(deploy(control, first), deploy(control, second), return_exceptions=True)
    assert isinstance(refusal, ManagerError) and "shop_" in str(refusal), refusal
    assert [name for name in store.snapshot.names if "blog" in name] == []


async def test_a_secret_of_a_stack_may_be_empty(control: ControlRpcs, store: MemoryStore) -> None:
    request = shop()
    for data, action in ((b"", CREATED), (b"", UNCHANGED), (b"x", UPDATED), (b"", UPDATED)):
        request.secrets[0].data = data
        assert (await deploy(control, request))["shop_key"] == action
        assert [one.spec.data for one in store.snapshot.secrets.values() if not one.replaced_by] == [data]
