"""Which images a caller who is limited to namespaces gets."""

from collections.abc import AsyncIterator, Sequence

import pytest
from google.protobuf.message import Message
from swarm_api.builds_pb2 import BuildImageRequest, BuildImageResponse, BuildStart, NoteImageRequest
from swarm_api.control_pb2 import (
    CreateConfigRequest,
    CreateServiceRequest,
    DeployStackRequest,
    DeployStackResponse,
    ServiceBuild,
    UpdateServiceRequest,
)
from swarm_api.images.image_names import digest_of, local_name, make_pin, pinned_name
from swarm_api.images.notes import note_spec
from swarm_api.images.registry_logins import login_secret
from swarm_api.images_pb2 import InspectImageRequest
from swarm_api.kinds import SERVICE
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Config, Secret
from swarm_api.specs_pb2 import ContainerSpec, ServiceSpec
from swarm_api.types_pb2 import NODE_ROLE_MANAGER, NODE_STATE_READY, Mount, RegistrySource
from swarm_manager.dispatcher.reports import Reports
from swarm_manager.dispatcher.sessions import Sessions
from swarm_manager.rpc.auth import USER, Caller
from swarm_manager.rpc.status import StatusError

from tests.unit.cli.image_nodes import BASE, Nodes, id_behind
from tests.unit.manager.in_process_manager import door_to, handlers_of
from tests.unit.manager.stores import cluster, furnished, node
from tests.unit.manager.test_permitted import person

CODE, MANIFEST, PUBLIC = (digest_of(text) for text in (b"code", b"manifest", b"public"))
HOST = "reg.example"
PRIVATE = f"{HOST}/private"
REFUSAL = "is not available to shop_look"


class Cluster:
    """Two nodes with a build of the blog, a private image of its registry, and debian, which an admin has pushed."""

    def __init__(self, version: str = "0.8") -> None:
        settings, machines = cluster(), [node("n1", NODE_ROLE_MANAGER), node("n2")]
        settings.version = version
        for machine in machines:
            machine.status.state, machine.description.engine.version = NODE_STATE_READY, "28"
        note = Config(id="note", spec=note_spec("blog_web", "blog-web", CODE))
        self.store = furnished(settings, *machines, note, person("bob", "deployer@shop"), person("alice", "admin"))
        self.nodes = Nodes()
        self.nodes.images["n2"] |= {"blog-web:latest": CODE, pinned_name(PRIVATE, MANIFEST): id_behind(MANIFEST)}
        self.nodes.registry |= {f"{PRIVATE}:1": MANIFEST, f"{PRIVATE}@{MANIFEST}": MANIFEST}
        self.nodes.passwords[PRIVATE] = "hush"
        sessions = Sessions(lambda: 0.0)
        sessions.begin(1)
        self.door = door_to(handlers_of(self.store, sessions, Reports(self.store), self.nodes))

    async def ask(self, rpc: str, request: Message, who: str = "bob") -> bytes:
        return await self.door.handle(caller_of(who), f"/swarm.v1.{rpc}", request.SerializeToString())

    async def create(self, spec: ServiceSpec, who: str = "bob") -> str:
        """Return what nodes call the image of the new service."""
        await self.ask("Control/CreateService", CreateServiceRequest(spec=spec), who)
        service = self.store.snapshot.named(SERVICE, spec.annotations.name)
        assert service is not None
        return local_name(service.spec.task.container)

    async def build(self, service: str, *bases: str, who: str = "bob", caches: Sequence[str] = ()) -> str:
        async def requests() -> AsyncIterator[bytes]:
            start = BuildStart(service=service, image="app", base_images=bases, options={"cache_from": caches})
            yield BuildImageRequest(start=start).SerializeToString()
            yield BuildImageRequest(context=b"").SerializeToString()

        answers = self.door.stream(caller_of(who), "/swarm.v1.Builds/BuildImage", requests())
        return [BuildImageResponse.FromString(answer) async for answer in answers][-1].digest


def caller_of(who: str) -> Caller:
    return Caller(USER, who, fingerprint=f"of {who}", proof=b"a certificate")


def look(image: str, digest: str = "", name: str = "shop_look") -> ServiceSpec:
    spec = ServiceSpec(annotations={"name": name}, replicated={"replicas": 1})
    spec.task.container.image, spec.task.container.image_pin = image, make_pin(image, digest)
    return spec


def mounting(image: str) -> ServiceSpec:
    spec = look("debian")
    spec.task.container.mounts.add(type=Mount.TYPE_IMAGE, source=image, target="/i", read_only=True)
    return spec


FOREIGN = {
    "a build by name": look("blog-web"),
    "a build by id": look(CODE),
    "a build as the pin of a pushed name": look("debian", CODE),
    "a build in a pinned name": look(pinned_name("debian", CODE)),
    "a mounted build": mounting("blog-web"),
    "a private image by tag": look(f"{PRIVATE}:1"),
    "a private image by digest": look(f"{PRIVATE}@{MANIFEST}"),
    "a private image as a pin": look(f"{PRIVATE}:1", MANIFEST),
    "a private image by id": look(id_behind(MANIFEST)),
    "a name that another may build later": look("bank-web"),
}


@pytest.mark.parametrize("what", FOREIGN)
async def test_a_team_gets_no_image_of_another(what: str) -> None:
    made = Cluster()
    with pytest.raises(StatusError, match=REFUSAL):
        await made.create(FOREIGN[what])
    assert not made.store.snapshot.services
    await made.create(FOREIGN[what], "alice")
    await Cluster("0.7").create(FOREIGN[what])


async def test_neither_an_update_nor_a_one_off_task_gets_one() -> None:
    made, one_off = Cluster(), look("blog-web")
    one_off.task.one_off = True
    with pytest.raises(StatusError, match=REFUSAL):
        await made.create(one_off)
    assert await made.create(look("debian")) == pinned_name("debian", BASE)
    with pytest.raises(StatusError, match=REFUSAL):
        await made.ask("Control/UpdateService", UpdateServiceRequest(id="shop_look", spec=mounting("blog-web")))


@pytest.mark.parametrize("what", [what for what in FOREIGN if "private" in what])
async def test_a_login_gives_a_private_image(what: str) -> None:
    made = Cluster()
    made.store.put(Secret(id="login", spec=login_secret("shop", HOST, "bob", "hush")))
    assert await made.create(FOREIGN[what])


async def test_what_a_namespace_has_run_stays_its_own() -> None:
    made = Cluster()
    await made.create(look("blog-web", CODE, "shop_lent"), "alice")
    assert await made.create(look("blog-web", CODE)) == pinned_name("blog-web", CODE)


async def test_a_name_that_another_has_built_stands_for_the_registrys_image() -> None:
    made = Cluster()
    made.nodes.images["n1"]["blog-web:latest"], made.nodes.registry["blog-web"] = CODE, PUBLIC
    assert await made.create(look("blog-web")) == pinned_name("blog-web", PUBLIC)


async def test_a_team_builds_notes_and_runs_its_own() -> None:
    made, spec = Cluster(), look("app")
    spec.annotations.labels[STACK_LABEL] = "shop"
    spec.task.container.pull_policy = ContainerSpec.PULL_POLICY_NEVER
    request = DeployStackRequest(name="shop", services=[spec], builds=[ServiceBuild(service="shop_look")], dry_run=True)
    assert DeployStackResponse.FromString(await made.ask("Control/DeployStack", request)).missing_images == [
        "shop_look"
    ]
    digest = await made.build("shop_look", "debian")
    await made.ask("Builds/NoteImage", NoteImageRequest(service="shop_look", image="app", digest=digest))
    request.dry_run = False
    await made.ask("Control/DeployStack", request)
    (service,) = made.store.snapshot.services.values()
    assert local_name(service.spec.task.container) == pinned_name("app", digest)


async def test_a_build_stays_closed_when_nothing_in_the_state_names_it() -> None:
    made = Cluster()
    await made.build("bank_web", who="alice")
    with pytest.raises(StatusError, match=REFUSAL):
        await made.create(look("app"))


@pytest.mark.parametrize("base", ["blog-web", pinned_name("blog-web", CODE), f"{PRIVATE}@{MANIFEST}"])
async def test_a_teams_build_reads_no_image_of_another(base: str) -> None:
    made = Cluster()
    with pytest.raises(StatusError, match=REFUSAL):
        await made.build("shop_look", base)
    assert not made.nodes.builds


async def test_a_teams_build_does_without_the_cache_of_another() -> None:
    made = Cluster()
    await made.build("shop_look", "debian", caches=["blog-web", "debian", f"{PRIVATE}@{MANIFEST}"])
    assert made.nodes.build_starts[0].options.cache_from == ["debian"]


async def test_a_team_cannot_claim_an_image_by_a_note() -> None:
    made = Cluster()
    for digest in (CODE, BASE):
        with pytest.raises(StatusError, match=REFUSAL):
            await made.ask("Builds/NoteImage", NoteImageRequest(service="shop_look", image="app", digest=digest))
    with pytest.raises(StatusError, match="only builds and pulls"):
        await made.ask("Control/CreateConfig", CreateConfigRequest(spec=note_spec("shop_look", "app", CODE)))
    assert list(made.store.snapshot.configs) == ["note"]


async def test_a_team_inspects_only_what_it_gets_and_a_pull_with_a_login_counts() -> None:
    made, pulled = Cluster(), NoteImageRequest(service="shop_pulled", image=f"{PRIVATE}:1", digest=MANIFEST)
    await made.ask("Images/InspectImage", InspectImageRequest(name="debian"))
    for name in ("blog-web", CODE, id_behind(MANIFEST), pinned_name(PRIVATE, MANIFEST)):
        await made.ask("Images/InspectImage", InspectImageRequest(name=name), "alice")
        with pytest.raises(StatusError, match="No node has the image"):
            await made.ask("Images/InspectImage", InspectImageRequest(name=name))
    with pytest.raises(StatusError, match="is not available"):
        await made.ask("Builds/NoteImage", pulled)
    pulled.login.CopyFrom(RegistrySource(host=HOST, username="bob", password="hush"))
    await made.ask("Builds/NoteImage", pulled)
    await made.ask("Images/InspectImage", InspectImageRequest(name=id_behind(MANIFEST)))
    assert await made.create(look(id_behind(MANIFEST)))
