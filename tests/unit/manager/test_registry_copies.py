"""Managers keep a copy of each registry's image, and no worker's word names it."""

import pytest
from swarm_api.control_pb2 import GetInfoRequest
from swarm_api.images.image_names import pinned_name
from swarm_api.images.registry_logins import login_secret
from swarm_api.images_pb2 import FindImageResponse, ImageNames, ImageOnNode
from swarm_api.node_images_pb2 import ConfirmImageRequest, ConfirmImageResponse, KeepImageRequest
from swarm_api.objects_pb2 import Secret
from swarm_api.overview_pb2 import OverviewChange
from swarm_api.registries_pb2 import ResolveImageRequest
from swarm_api.types_pb2 import NODE_ROLE_MANAGER
from swarm_manager.control.all_rpcs import ControlRpcs
from swarm_manager.core.cluster.image_copies import all_needs, all_shortages, receivers, to_confirm
from swarm_manager.core.cluster.stored_images import holders_of
from swarm_manager.core.overview.picture import Moment, Picture, next_picture
from swarm_manager.errors import RefusedError
from swarm_manager.leader.image_keeper import ImageKeeper
from swarm_manager.rpc.auth import LOCAL_ADMIN, set_caller

from tests.unit.manager.test_image_copies import DOWN, DRAINED, NEW, OLD, PINNED, PLAIN, SPARE, Machines, web
from tests.unit.manager.test_images import task
from tests.unit.worker.waiting import until

GIB = 2**30


class WithRegistry(Machines):
    """Nodes named m... are managers with room. The registry has the image NEW for the digest OLD."""

    def __init__(self, service, **images):
        super().__init__(service, **images)
        self.password = ""
        self.pulls = []
        self.readers = []
        self.is_readable = False
        self.busy_answers = 0
        self.confirmed = {}
        for name in (name for name in images if name.startswith("m")):
            machine = {"takes_registry_copies": True, "disk": {"size_bytes": 100 * GIB, "free_bytes": 50 * GIB}}
            self.change(name, role=NODE_ROLE_MANAGER, spec={"role": NODE_ROLE_MANAGER}, description=machine)

    def log_in(self, namespace, password):
        self.store.put(Secret(id=f"login-{namespace}", spec=login_secret(namespace, "docker.io", "ann", password)))

    def receivers(self):
        view = self.store.snapshot
        return sorted(node.id for short in all_shortages(view, all_needs(view)) for node in receivers(view, short))

    async def call(self, node_id, method, requests, over=None):
        if method == "ResolveImage":
            self.calls.append((node_id, method))
            self._admit(ResolveImageRequest.FromString(await anext(requests)).sources)
            yield b""
        elif method == "ConfirmImage":
            yield self._confirm(node_id, ConfirmImageRequest.FromString(await anext(requests))).SerializeToString()
        elif method == "KeepImage":
            self.calls.append((node_id, method))
            self._keep(node_id, KeepImageRequest.FromString(await anext(requests)))
            yield ImageOnNode().SerializeToString()
        else:
            async for answer in super().call(node_id, method, requests, over):
                yield answer

    def _admit(self, registry):
        if registry.sources[-1].password != self.password:
            raise RefusedError("unauthorized")

    def _confirm(self, node_id, request):
        if request.ids:
            self.confirmed[node_id] = request.ids
        if request.registry.sources and node_id not in self.confirmed:
            if self.busy_answers:
                self.busy_answers -= 1
                raise RefusedError("it answers with status 503")
            if not self.is_readable or request.registry.sources[-1].password != self.password:
                return ConfirmImageResponse(refusal="unknown certificate, or unauthorized")
            self.readers.append(node_id)
            self.confirmed[node_id] = [NEW]
        return ConfirmImageResponse(is_known=node_id in self.confirmed, ids=self.confirmed.get(node_id))

    def _keep(self, node_id, request):
        assert request.found.sources
        image_id = request.found.id
        if request.name == PINNED and request.found.trust != FindImageResponse.TRUST_FULL:
            self._admit(request.registry)
            self.pulls.append(node_id)
            image_id = NEW
        self.images[node_id][request.name] = image_id
        self.report(node_id)


@pytest.mark.parametrize(
    ("change", "receives"),
    [
        ({}, True),
        (DRAINED, True),
        (DOWN, False),
        ({"description": {"disk": {"free_bytes": 9 * GIB}}}, False),
        ({"description": {"platform": {"architecture": "other"}}}, False),
    ],
)
def test_which_manager_takes_a_copy(change, receives):
    machines = WithRegistry(web(), m1={}, w1={PINNED: NEW}, w2={})
    machines.change("m1", **change)
    assert machines.receivers() == ["m1"] * receives


def test_a_manager_that_does_not_offer_it_gets_no_copy():
    machines = Machines(web(), m1={}, w1={PINNED: NEW})
    machines.change("m1", description={"disk": {"free_bytes": 50 * GIB}})
    assert not list(all_shortages(machines.store.snapshot, all_needs(machines.store.snapshot)))


def test_a_built_image_needs_no_manager():
    assert not WithRegistry(web(), m1={}, w1={PINNED: OLD}, w2={PINNED: OLD}).receivers()


async def test_a_missing_copy_is_no_warning_and_goes_to_no_target():
    machines = WithRegistry(web(), m1={}, w1={PINNED: NEW})
    set_caller(LOCAL_ADMIN, "GetInfo")
    info = await ControlRpcs(machines.store).GetInfo(GetInfoRequest())
    assert not info.services_awaiting_spare and not any("spare" in warning for warning in info.warnings)
    machines.images["m1"][PINNED] = NEW
    machines.report("m1")
    assert not holders_of(machines.store.snapshot, all_needs(machines.store.snapshot), {})


def test_a_copy_that_stays_missing_is_a_notice_until_a_manager_has_one():
    machines = WithRegistry(web(), m1={}, m2={}, w1={PINNED: NEW})
    (service,) = machines.store.snapshot.services.values()
    picture = Picture()

    def notices_after(seconds):
        nonlocal picture
        now_ns = service.meta.updated_at.ToNanoseconds() + seconds * 10**9
        picture = next_picture(picture, Moment(machines.store.snapshot, now_ns=now_ns))
        return [notice.kind for notice in OverviewChange.FromString(picture.cluster).cluster.notices]

    assert not notices_after(10)
    assert notices_after(400) == ["registry_copy"]
    assert "registry_copy" not in {problem.kind for problem, _ in picture.findings}
    machines.images["m1"][PINNED] = NEW
    machines.report("m1")
    assert not notices_after(406)


async def test_two_managers_get_what_the_registry_confirms_once():
    machines = WithRegistry(web(), m1={}, m2={}, m3={}, w1={PINNED: f"sha256:{'e' * 64}"}, w2={})
    async with machines.led():
        await until(lambda: not machines.receivers())
    assert sorted(machines.images[name].get(PINNED, "") for name in ("m1", "m2", "m3")) == ["", NEW, NEW]
    assert len(set(machines.pulls)) == 1  # with pauses of a millisecond, it may retry before its report has counted
    machines.change("w1", **DOWN)
    found = await machines.find("w2", PINNED)
    assert (found.id, found.trust) == (NEW, FindImageResponse.TRUST_FULL)


async def test_the_registry_is_asked_before_any_node_has_the_image_and_never_again():
    machines = WithRegistry(web(), m1={}, m2={}, m3={}, w1={}, w2={}, w3={})
    machines.is_readable = True
    async with machines.led():
        await until(lambda: machines.readers)
    machines.password, machines.keeper = "expired", ImageKeeper(machines.store, machines, pause_s=0.001)
    lie = f"sha256:{'e' * 64}"
    for name, image_id in {"w1": lie, "w2": lie, "w3": NEW}.items():
        machines.images[name][PINNED] = image_id
        machines.report(name)
    async with machines.led():
        await until(lambda: not machines.receivers())
    assert sorted(machines.images[name].get(PINNED, "") for name in ("m1", "m2", "m3")) == ["", NEW, NEW]
    assert machines.readers == ["m1"] and not machines.pulls


async def test_a_busy_registry_is_asked_again_and_the_answer_outlives_the_manager_that_got_it():
    machines = WithRegistry(web(), m1={}, m2={}, m3={}, w1={})
    machines.is_readable, machines.busy_answers = True, 4
    async with machines.led():
        await until(lambda: len(machines.confirmed) == 3)
        (reader,) = machines.readers
        machines.password = "expired"
        machines.change(reader, **DOWN)
        machines.images["w1"][PINNED] = NEW
        machines.report("w1")
        await until(lambda: not machines.receivers())
    assert [machines.images[name] for name in ("m1", "m2", "m3") if name != reader] == [{PINNED: NEW}] * 2


async def test_the_registry_is_asked_about_the_image_of_a_later_service():
    machines = WithRegistry(web(NEW), m1={pinned_name("web", NEW): NEW}, w1={})
    machines.is_readable = True
    async with machines.led():
        await until(lambda: machines.keeper._confirmer._judged)
        later = web()
        later.id, later.spec.annotations.name = "s2", "later"
        machines.store.put(later)
        await until(lambda: machines.readers)


async def test_an_id_that_the_registry_did_not_confirm_is_not_believed():
    machines = WithRegistry(web(), m1={}, w1={PINNED: f"sha256:{'e' * 64}"})
    machines.is_readable = True
    async with machines.led():
        await until(lambda: machines.images["m1"])
    assert machines.images["m1"] == {PINNED: NEW}


@pytest.mark.parametrize(
    ("images", "task_on", "is_asked"),
    [
        ({"m1": {}, "w1": {}}, "w1", True),
        ({"m1": {}, "w1": {}}, "m1", False),
        ({"m1": {}, "m2": {}}, "", False),
        ({"m1": {}, "m2": {PINNED: NEW}, "w1": {}}, "w1", False),
        ({"m1": {}, "w1": {PLAIN: OLD}}, "w1", False),
    ],
)
def test_the_registry_is_asked_only_about_its_images_that_no_manager_gets_anyway(images, task_on, is_asked):
    machines = WithRegistry(web(), **images)
    if task_on:
        placed = task(task_on, PINNED)
        placed.service_id = "s1"
        machines.store.put(placed)
    view = machines.store.snapshot
    assert bool(list(to_confirm(view, all_needs(view)))) == is_asked


async def test_a_managers_image_reaches_another_manager_without_a_login():
    machines = WithRegistry(web(), m1={PINNED: NEW}, m2={})
    machines.password = "unknown"
    async with machines.led():
        await until(lambda: machines.images["m2"] == {PINNED: NEW})


async def test_no_layers_travel_again_until_a_login_of_the_service_works():
    machines = WithRegistry(web(), m1={}, w1={PINNED: NEW})
    machines.password = "right"
    machines.log_in("others", "right")
    async with machines.led():
        await until(lambda: machines.calls.count(("m1", "ResolveImage")) > 1)
        assert machines.calls.count(("w1", "OfferImage")) == 1 and not machines.images["m1"]
        machines.log_in("", "right")
        await until(lambda: machines.images["m1"])


async def test_an_unpinned_image_moves_no_tag():
    machines = WithRegistry(web(""), m1={}, w1={}, w2={})
    machines.images["w1"][PLAIN] = OLD
    machines.change("w1", description={"images": [{"names": [PLAIN], "id": b"\xaa" * 32, "has_registry": True}]})
    async with machines.led():
        await until(lambda: not machines.receivers())
    assert machines.images["m1"] == {SPARE: OLD} and not machines.images["w2"]
    assert (await machines.rpcs.ListKeptImages(ImageNames(names=[SPARE, PINNED]))).needed == [SPARE]
