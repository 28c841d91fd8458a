"""An image that no registry has is kept on two nodes."""

import asyncio
from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, asynccontextmanager
from typing import Any

import pytest
from swarm_api.control_pb2 import GetInfoRequest
from swarm_api.images.image_names import id_bytes, make_pin, pinned_name, spare_name
from swarm_api.images.removal import plan_removals
from swarm_api.images.reports import MAX_REPORT_BYTES, report_of
from swarm_api.images_pb2 import (
    FindImageRequest,
    FindImageResponse,
    Image,
    ImageNames,
    ImageOnNode,
    NodeImages,
    RemoveImagesRequest,
)
from swarm_api.node_images_pb2 import FetchImageRequest
from swarm_api.objects_pb2 import Node, Service
from swarm_api.transfers_pb2 import TransferSource
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, NODE_ROLE_MANAGER, NODE_STATE_DOWN, Mount
from swarm_manager.control.all_rpcs import ControlRpcs
from swarm_manager.core.cluster.image_copies import best_receiver, needs_of, shortages
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import RefusedError
from swarm_manager.leader.image_keeper import ImageKeeper
from swarm_manager.relay.images import ImageRpcs
from swarm_manager.rpc.auth import LOCAL_ADMIN, WORKER, Caller, set_caller

from tests.unit.manager.stores import cluster, furnished, node
from tests.unit.manager.test_images import task
from tests.unit.worker.waiting import until

OLD, NEW = f"sha256:{'a' * 64}", f"sha256:{'b' * 64}"
PLAIN, PINNED, SPARE = "web:1", pinned_name("web", OLD), spare_name("web:1")
DOWN = {"status": {"state": NODE_STATE_DOWN}}
DRAINED = {"spec": {"availability": NODE_AVAILABILITY_DRAIN}}


def web(digest: str = OLD, image: str = PLAIN, on: str = "") -> Service:
    """A service without tasks."""
    service = Service(id="s1", spec={"annotations": {"name": "web"}})
    service.spec.task.container.image, service.spec.task.container.image_pin = image, make_pin(image, digest)
    service.spec.task.placement.constraints.extend([f"node.id=={on}"] if on else [])
    return service


class Machines:
    """A manager m1 and workers, each with the ids of its images by name."""

    def __init__(self, service: Service, **images: dict[str, str]) -> None:
        self.images = images
        self.calls: list[tuple[str, str]] = []
        self.refusing: set[str] = set()
        self.hangs = False
        self.fetching = 0
        nodes = (node(name, NODE_ROLE_MANAGER) if name == "m1" else node(name) for name in images)
        self.store = furnished(cluster(), service, *nodes)
        self.keeper = ImageKeeper(self.store, self, pause_s=0.001)
        self.rpcs = ImageRpcs(self.store, self, lambda _: asyncio.sleep(0), self.keeper.paused)
        for node_id in images:
            self.report(node_id)

    def change(self, node_id: str, **fields: Any) -> None:
        changed = copy_of(self.store.snapshot.nodes[node_id])
        changed.MergeFrom(Node(**fields))
        self.store.put(changed)

    def report(self, node_id: str) -> None:
        changed = copy_of(self.store.snapshot.nodes[node_id])
        changed.description.ClearField("images")
        changed.description.disk.SetInParent()
        for name, image_id in self.images[node_id].items():
            if changed.description.ByteSize() < MAX_REPORT_BYTES:
                changed.description.images.add(names=[name], id=id_bytes(image_id))
        self.store.put(changed)

    def planned(self) -> list[tuple[str, str | None]]:
        view = self.store.snapshot
        found = shortages(view, needs_of(view.services.values()))
        return [(shortage.name, best_receiver(view, shortage, Counter())) for shortage in found]

    async def call(
        self, node_id: str, method: str, requests: AsyncIterator[bytes], over: asyncio.Event | None = None
    ) -> AsyncGenerator[bytes, None]:
        request, own = await anext(requests), self.images[node_id]
        self.calls.append((node_id, method))
        if method == "LookUpImage":
            name = ImageOnNode.FromString(request).name
            yield ImageOnNode(id=name if name in own.values() else own.get(name)).SerializeToString()
        elif method == "OfferImage":
            yield TransferSource(ticket="t").SerializeToString()
        elif method == "ListImages":
            self.report(node_id)
            yield NodeImages(images=[Image(id=own[name], names=[name]) for name in own]).SerializeToString()
        else:
            await self._fetch(node_id, FetchImageRequest.FromString(request))

    async def _fetch(self, node_id: str, request: FetchImageRequest) -> None:
        if node_id in self.refusing:
            raise RefusedError("There is no room.")
        self.fetching += 1
        try:
            await until(lambda: not self.hangs, 60)
        finally:
            self.fetching -= 1
        assert request.id in self.images[request.sources[0].node_id].values()
        self.images[node_id][request.name] = request.id
        self.report(node_id)

    @asynccontextmanager
    async def led(self) -> AsyncIterator[None]:
        async with asyncio.TaskGroup() as group:
            loop = group.create_task(self.keeper.run(1))
            yield
            loop.cancel()

    async def find(self, reader: str, name: str) -> FindImageResponse:
        waiting, spec = task(reader, name), self.store.snapshot.services["s1"].spec
        waiting.spec.CopyFrom(spec.task)
        waiting.service_annotations.CopyFrom(spec.annotations)
        self.store.put(waiting)
        set_caller(Caller(WORKER, reader), "FindImage")
        answers: Any = self.rpcs.FindImage(FindImageRequest(name=name, everywhere=True))
        async with aclosing(answers):
            found: FindImageResponse = await anext(answers)
        return found


@pytest.mark.parametrize(
    ("service", "first", "second", "is_short"),
    [
        (web(), {PINNED: OLD}, {}, True),
        (web(), {"other:1": OLD}, {PLAIN: NEW}, True),
        (web(), {PINNED: OLD}, {PLAIN: OLD}, False),
        (web(), {PINNED: NEW}, {}, False),  # pinned to a registry's digest
        (web(), {}, {}, False),
        (web("", OLD), {PLAIN: OLD}, {}, True),
        (web(""), {PLAIN: OLD}, {}, True),
        (web(""), {PLAIN: OLD}, {SPARE: OLD}, False),
        (web(""), {PLAIN: NEW}, {SPARE: OLD}, True),
        (web(""), {SPARE: OLD}, {}, True),
        (web("", "example.com/web:1"), {"example.com/web:1": OLD}, {}, False),
    ],
)
def test_which_images_lack_a_copy(
    service: Service, first: dict[str, str], second: dict[str, str], is_short: bool
) -> None:
    assert [to for _, to in Machines(service, w1=first, w2=second).planned()] == ["w2"] * is_short


@pytest.mark.parametrize(
    ("pin", "listed", "is_short"),
    [
        ("", Image(id=OLD, engine_id=OLD, names=[PLAIN], digests=[f"web@{NEW}"]), False),
        ("", Image(id=OLD, engine_id=OLD, names=[PLAIN], digests=[f"nginx@{NEW}"]), True),
        (OLD, Image(id=OLD, engine_id=OLD, names=[PLAIN], digests=[f"web@{NEW}"]), True),  # the tag may move
        (OLD, Image(id=OLD, engine_id=OLD, names=[PINNED], digests=[f"web@{OLD}"]), False),  # containerd pulled it
        (OLD, Image(id=OLD, engine_id=NEW, names=[PINNED], digests=[f"web@{NEW}"]), True),  # containerd built it
    ],
)
def test_what_a_registry_can_supply_is_not_copied(pin: str, listed: Image, is_short: bool) -> None:
    machines = Machines(web(pin), w1={}, w2={})
    machines.change("w1", description={"images": [report_of(listed)]})
    assert bool(machines.planned()) == is_short


def test_mounts_and_the_version_before_an_update_count_until_the_service_is_removed() -> None:
    machines, service = Machines(web()), web(NEW)
    service.spec.task.container.mounts.add(type=Mount.TYPE_IMAGE, source="data")
    for service.spec.replicated.replicas in (1, 0):
        machines.store.put(service)
    assert set(needs_of(machines.store.snapshot.services.values())) == {PINNED, pinned_name("web", NEW), "data:latest"}
    service.pending_delete = True
    assert not needs_of([service])


@pytest.mark.parametrize("wanted", ["w2", "w3"])
@pytest.mark.parametrize(
    "fault", [DOWN, DRAINED, {"description": {"disk": {"is_full": True}}}, {"description": {"platform": {"os": "x"}}}]
)
def test_a_node_that_could_run_the_service_gets_the_copy_if_it_can(wanted: str, fault: dict[str, Any]) -> None:
    machines = Machines(web(on=wanted), w1={PINNED: OLD}, w2={}, w3={})
    assert machines.planned() == [(PINNED, wanted)]
    machines.change(wanted, **fault)
    assert machines.planned() == [(PINNED, "w2" if wanted == "w3" else "w3")]


async def test_info_warns_only_while_another_node_could_have_a_copy() -> None:
    machines = Machines(web(), m1={PINNED: OLD})
    set_caller(LOCAL_ADMIN, "GetInfo")
    control = ControlRpcs(machines.store)
    assert not (await control.GetInfo(GetInfoRequest())).warnings
    async with machines.led():
        machines.hangs, machines.images["w1"] = True, {}
        machines.store.put(node("w1"))
        info = await control.GetInfo(GetInfoRequest())
        assert "Service web depends on host-m1 for the image web:sha256-aaaaaaaaaaaa," in info.warnings[0]
        assert info.services_awaiting_spare == ["s1"]
        machines.hangs = False
        await until(lambda: machines.images["w1"])
    assert not (await control.GetInfo(GetInfoRequest())).warnings


@pytest.mark.parametrize("loss", [DOWN, DRAINED, {"description": {"engine_error": "It is gone."}}])
@pytest.mark.parametrize(("pin", "name"), [(OLD, PINNED), ("", SPARE)])
async def test_a_lost_copy_is_replaced_and_no_tag_moves(loss: dict[str, Any], pin: str, name: str) -> None:
    machines = Machines(web(pin, on="w2"), w1={PLAIN: OLD}, w2={}, m1={})
    async with machines.led():
        await until(lambda: machines.images["w2"])
        machines.change("w1", **loss)
        await until(lambda: machines.images["m1"])
        machines.images["w2"].clear()
        machines.report("w2")
        await until(lambda: machines.images["w2"])
    assert machines.images["w2"] == machines.images["m1"] == {name: OLD}
    assert (await machines.rpcs.ListKeptImages(ImageNames(names=[name]))).names == [name]


async def test_the_next_node_is_tried_when_one_refuses() -> None:
    machines = Machines(web(on="w2"), w1={PINNED: OLD}, w2={}, w3={})
    machines.refusing.add("w2")
    async with machines.led():
        await until(lambda: machines.images["w3"])


async def test_a_new_leader_finishes_the_copy_and_asks_no_other_node() -> None:
    machines = Machines(web(), m1={PINNED: OLD}, **{f"w{number}": {} for number in range(50)})
    machines.hangs = True
    async with machines.led():
        await until(lambda: machines.fetching)
    machines.hangs, machines.keeper = False, ImageKeeper(machines.store, machines, pause_s=0.001)
    async with machines.led():
        await until(lambda: not machines.planned())
    assert len({node_id for node_id, _ in machines.calls}) == 2


async def test_a_removal_ends_the_copy() -> None:
    machines, removed = Machines(web(), w1={PINNED: OLD}, w2={}), web()
    machines.hangs = removed.pending_delete = True
    async with machines.led():
        await until(lambda: machines.fetching)
        async with machines.keeper.paused():
            await until(lambda: not machines.fetching)
        await until(lambda: machines.fetching)
        machines.store.put(removed)
        await until(lambda: not machines.fetching)


@pytest.mark.parametrize("others", [0, 100])
async def test_an_image_is_found_that_is_too_new_or_too_old_for_its_nodes_report(others: int) -> None:
    machines = Machines(web(), w1={pinned_name(f"other{number}", NEW): NEW for number in range(others)}, w2={})
    machines.images["w1"][PINNED] = OLD
    async with machines.led():
        await until(lambda: machines.images["w2"])


@pytest.mark.parametrize("reader", ["m1", "w2"])
async def test_a_spare_stands_in_only_for_a_lost_name_and_only_as_a_workers_word(reader: str) -> None:
    machines = Machines(web(""), m1={SPARE: OLD}, w1={PLAIN: NEW}, w2={})
    assert (await machines.find(reader, PLAIN)).id == NEW
    machines.change("w1", **DOWN)
    assert (await machines.find(reader, PLAIN)).trust == FindImageResponse.TRUST_NONE
    machines.images["m1"][SPARE] = NEW
    found = await machines.find(reader, PLAIN)
    assert (found.id, found.trust) == (NEW, FindImageResponse.TRUST_WORKERS)


async def test_a_task_whose_last_copy_is_lost_names_the_way_out() -> None:
    found = await Machines(web(), m1={PLAIN: NEW}, w1={}).find("w1", PINNED)
    assert "'swarm-cli service update --image web:1 web'" in found.summary


@pytest.mark.parametrize("asked", [{"names": [PLAIN]}, {"services": [{"service": "web", "image": PLAIN}]}])
def test_a_spare_is_removed_with_its_image(asked: dict[str, Any]) -> None:
    held = {"w1": [PLAIN], "w2": [SPARE], "w3": [SPARE, PLAIN]}
    nodes = [NodeImages(node_id=key, images=[Image(id=OLD, names=names)]) for key, names in held.items()]
    (removal,) = plan_removals(RemoveImagesRequest(**asked), nodes, ())
    assert all(set(names) <= set(removal.names[key]) for key, names in held.items())
