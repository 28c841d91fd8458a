"""Values are shown only to those who may update their object, by every RPC and every route of Docker's API."""

import asyncio
import json
import re
import time
from collections.abc import AsyncIterator
from contextlib import aclosing, suppress
from typing import Any

import pytest
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass
from swarm_api import control_pb2 as api
from swarm_api.ids import hex_id
from swarm_api.kinds import CONFIG, SERVICE
from swarm_api.objects_pb2 import Config, Network, Volume
from swarm_api.releases import PREVIOUS_RELEASE
from swarm_api.spec.values import VALUE_FIELDS, WITHHELD, fields_towards_values, value_fields, without_values
from swarm_api.specs_pb2 import PRIVILEGE_POLICY_PRIVILEGED
from swarm_api.standalone_pb2 import CreateContainerRequest, SetContainerRunRequest
from swarm_api.text.plain_data import to_data
from swarm_api.web_socket_pb2 import RequestFrame, ResponseFrame
from swarm_manager.core.access.values import owner_of
from swarm_manager.core.state.objects import copy_of
from swarm_manager.http.docker.app import ROUTES
from swarm_manager.rpc.auth import LOCAL_ADMIN, USER, Caller
from swarm_manager.rpc.permissions import SERVED
from swarm_manager.rpc.status import StatusError

from tests.unit.manager.docker_api.obeying_nodes import Nodes
from tests.unit.manager.docker_api.served import Api, serving
from tests.unit.manager.gateway.loopback import TOKEN, running_gateway
from tests.unit.manager.in_process_manager import RULES, handlers_of
from tests.unit.manager.marked_stack import (
    CONTAINER,
    IMAGE,
    NETWORK,
    TellingNodes,
    marked_files,
    marked_stack,
    marks_in,
    requests_for,
)
from tests.unit.manager.test_permitted import person, role

OWNER = "olga"
USERS = {
    OWNER: ["deployer@shop"],
    "viewer": ["viewer"],
    "team": ["deployer@blog"],
    "neighbour": ["viewer", "deployer@blog"],  # sees the stack, and gets past the door of every write
    "creator": ["viewer", "creator"],
}
MADE = {"type": "nfs", "device": ":/share", "o": "hush.made"}
OTHERS = ["viewer", "team", "neighbour"]
ANSWERS = {
    f"/{service.full_name}/{method.name}": method.output_type
    for file in SERVED
    for service in file.services_by_name.values()
    for method in service.methods
}
OF_PEOPLE = {path: rule for path, rule in RULES.items() if USER in rule.roles and rule.permission}
READS = {path for path, rule in OF_PEOPLE.items() if rule.permission.startswith("get ")}
#: Their answers have values as plain texts, so their handlers withhold them.
WITH_TEXTS = {"GetServiceHistory", "GetStackDiff", "ListProcesses"}
#: They have room for commands of backups, and always leave them out or have none in this cluster.
WITHOUT_MARKS = {"GetCluster", "ListBackups"}
#: How many messages of a stream are read. Others are read until they end or fall silent.
MESSAGES = {"Watch": 2, "WaitContainer": 1, "WatchOverview": 1, "ReadEvents": 1}
SILENCE_S = 0.05


def short(path: str) -> str:
    return path.rpartition("/")[2]


def caller(user: str) -> Caller:
    return Caller(USER, user, fingerprint=f"of {user}", proof=b"a certificate")


class Shop:
    """A cluster with the marked stack in its second release."""

    def __init__(self, docker: Api) -> None:
        self.docker, self.store, self.nodes = docker, docker.store, Nodes(docker)

    async def furnish(self) -> None:
        settings = copy_of(self.store.snapshot.cluster)
        settings.spec.namespace_policies.add(namespace="shop", policy=PRIVILEGE_POLICY_PRIVILEGED)
        creator = role("creator", "create service,config,stack", "update service,config,stack other")
        self.store.put(settings, creator, *(person(name, *roles) for name, roles in USERS.items()))
        for release in ("first", "second"):
            await self.ask(None, "DeployStack", marked_stack(release))
            self.settle()
        await self.ask(
            None,
            "CreateContainer",
            CreateContainerRequest(spec={"annotations": {"name": "shop_tool"}, "task": CONTAINER}),
        )
        await self.ask(None, "SetContainerRun", SetContainerRunRequest(container="shop_tool", action="ACTION_START"))
        await self.ask(None, "CreateNetwork", api.CreateNetworkRequest(spec=NETWORK))
        old = Network(id="old", spec={"annotations": {"name": "shop_old"}, "driver_opts": {"key": "hush.network"}})
        made = Volume(id="made", spec={"annotations": {"name": "shop_made"}, "driver_opts": MADE})
        self.store.put(Config(id="files", spec=marked_files()), old, made)
        self.settle()
        manager = self.docker.manager
        self.docker.handlers.update(handlers_of(self.store, manager.sessions, manager.reports, TellingNodes()))

    def settle(self) -> None:
        for _ in range(8):
            self.nodes.step()

    @property
    def names(self) -> list[str]:
        view = self.store.snapshot
        tasks = [task.id for task in view.tasks.values() if task.service_annotations.name.startswith("shop_")]
        objects = ["shop_web", "shop_tool", "shop_settings", "shop_files-1", "shop_share", "shop_made", "shop_old"]
        return ["shop", *objects, "shop_written", IMAGE, *tasks, *map(hex_id, tasks)]

    async def ask(self, user: str | None, rpc: str, request: Message) -> Any:
        (path,) = (path for path in RULES if short(path) == rpc)
        raw = await self.docker.door.handle(caller(user) if user else LOCAL_ADMIN, path, request.SerializeToString())
        return GetMessageClass(ANSWERS[path]).FromString(raw)

    async def told(self, user: str, path: str, request: Message) -> bytes:
        """Return all that a call tells the user, also in its error."""
        rule, door, said = RULES[path], self.docker.door, []
        raw: Any = _only(request) if rule.request_streams else request.SerializeToString()
        try:
            if not rule.response_streams:
                return await door.handle(caller(user), path, raw)
            async with aclosing(door.stream(caller(user), path, raw)) as answers:
                await _read(answers, said, short(path))
        except StatusError as error:
            said.append(f"{error} {error.trailing}".encode())
        return b" ".join(said)

    async def marks_by_rpc(self, user: str, paths: Any) -> dict[str, set[str]]:
        found = {}
        for path in paths:
            calls = (self.told(user, path, request) for request in requests_for(RULES[path], self.names))
            found[short(path)] = marks_in(b" ".join(await asyncio.gather(*calls)))
        return {rpc: marks for rpc, marks in found.items() if marks}

    async def marks_by_route(self, user: str) -> dict[str, set[str]]:
        self.docker.caller, found = caller(user), {}
        for route in (route for route in ROUTES if route.method == "GET"):
            query = {"all": "1", "stdout": "1", "stream": "0", "names": IMAGE}
            if route.path == "/events":
                query = {"since": "1", "until": str(int(time.time()))}
            urls = {re.sub("{[^}]*}", name, route.path) for name in self.names}
            answers = await asyncio.gather(*(self._get(url, query) for url in urls))
            found[route.name] = marks_in(b" ".join(answers))
        return {name: marks for name, marks in found.items() if marks}

    async def _get(self, url: str, query: dict[str, str]) -> bytes:
        async with self.docker.client.get(url, params=query) as response:
            return await response.read()


async def _only(request: Message) -> AsyncIterator[bytes]:
    yield request.SerializeToString()


async def _read(answers: AsyncIterator[bytes], said: list[bytes], rpc: str) -> None:
    with suppress(TimeoutError, StopAsyncIteration):
        for number in range(200):
            async with asyncio.timeout(None if number < MESSAGES.get(rpc, 0) else SILENCE_S):
                said.append(await anext(answers))


@pytest.fixture
async def shop() -> AsyncIterator[Shop]:
    async with serving() as docker:
        cluster = Shop(docker)
        await cluster.furnish()
        yield cluster


async def test_every_field_for_values_has_a_mark(shop: Shop) -> None:
    view = shop.store.snapshot
    kinds = (view.services, view.stacks, view.configs, view.networks, view.volumes)
    places = (place for objects in kinds for stored in objects.values() for place in value_fields(stored))
    assert {field for holder, field in places if "hush." in str(getattr(holder, field.name))} == VALUE_FIELDS


def test_every_value_in_an_answer_belongs_to_an_object() -> None:
    def ownerless(kind: Any) -> bool:
        if owner_of(GetMessageClass(kind)()) is not None:
            return False
        return any(field in VALUE_FIELDS or ownerless(field.message_type) for field in fields_towards_values(kind))

    # A series of backups has room for commands. It is listed without them, and never watched.
    assert {short(path) for path in OF_PEOPLE if ownerless(ANSWERS[path])} == {"ListBackups", "Watch"}


async def test_who_may_update_gets_the_values_from_every_rpc_that_has_room_for_them(shop: Shop) -> None:
    found = await shop.marks_by_rpc(OWNER, READS)
    with_room = {short(path) for path in READS if fields_towards_values(ANSWERS[path])}
    assert set(found) == (with_room | WITH_TEXTS) - WITHOUT_MARKS
    view = shop.store.snapshot
    kinds = (view.services, view.configs, view.networks, view.volumes)
    stored = b" ".join(one.SerializeToString() for objects in kinds for one in objects.values())
    assert set().union(*found.values()) == marks_in(stored) | {"source", "process"}


@pytest.mark.parametrize("user", OTHERS)
async def test_no_rpc_shows_a_value_to_others(shop: Shop, user: str) -> None:
    assert await shop.marks_by_rpc(user, OF_PEOPLE) == {}


async def test_who_may_update_gets_the_values_from_dockers_api(shop: Shop) -> None:
    nouns = ("containers/json", "containers/ID/json", "containers/ID/top", "images/ID/json", "images/ID/history")
    listed = (f"{noun}{end}" for noun in ("services", "tasks", "configs", "networks", "volumes") for end in ("", "/ID"))
    assert set(await shop.marks_by_route(OWNER)) == {f"GET /{path}" for path in (*nouns, *listed, "system/df")}


@pytest.mark.parametrize("user", OTHERS)
async def test_no_route_of_dockers_api_shows_a_value_to_others(shop: Shop, user: str) -> None:
    await shop.marks_by_route(OWNER)  # whatever is cached now must not reach the next caller
    assert await shop.marks_by_route(user) == {}


@pytest.mark.long
@pytest.mark.parametrize(("user", "is_shown"), [(OWNER, True), ("viewer", False)])
async def test_the_json_api_and_the_pages_socket_pass_the_same_door(shop: Shop, tmp_path, user, is_shown) -> None:
    async with running_gateway(tmp_path) as gateway:
        gateway.handlers.update(shop.docker.handlers)
        gateway.logins.holder = caller(user)
        socket = await gateway.client.ws_connect(f"{gateway.url}/socket", headers=TOKEN)
        for number, rpc in enumerate(("ListServices", "ListTasks", "ListStacks", "ListConfigs", "ListVolumes"), 1):
            status, answer = await gateway.call(f"Control/{rpc}", {})
            frame = RequestFrame(call=number, method=f"/swarm.v1.Control/{rpc}", request=b"", last=True, credit=1)
            await socket.send_bytes(frame.SerializeToString())
            frames = [await socket.receive_bytes()]
            while not ResponseFrame.FromString(frames[-1]).HasField("status"):
                frames.append(await socket.receive_bytes())
            for text in (json.dumps(answer).encode(), b" ".join(frames)):
                assert (status, b"shop" in text, bool(marks_in(text))) == (200, True, is_shown)


async def test_names_and_labels_stay_and_a_withheld_value_is_marked(shop: Shop) -> None:
    service = (await shop.ask("viewer", "GetService", api.GetRequest(id="shop_web"))).service
    container = to_data(service.spec.task.container)
    assert container["env"] == [f"DB={WITHHELD}", "EMPTY=", "UNSET"]
    assert (container["args"], container["healthcheck"]["test"]) == ([WITHHELD], ["CMD-SHELL", WITHHELD])
    assert container["mounts"][0]["volume_driver_opts"] == {"type": "cifs", "o": WITHHELD, "device": WITHHELD}
    assert container["labels"]["team"] == "label-of-shop"
    config = (await shop.ask("viewer", "GetConfig", api.GetRequest(id="shop_files-1"))).config
    assert config.spec.data == WITHHELD.encode()
    history = await shop.ask("viewer", "GetServiceHistory", api.GetRequest(id="shop_web"))
    hidden = [f"DB={WITHHELD}"]
    assert to_data(list(history.rollback)) == [{"key": "environment", "removed": hidden, "added": hidden}]


@pytest.mark.parametrize(("logs", "lines"), [("shop_web", "a line"), ("other", "")])
async def test_the_last_lines_of_a_task_need_the_permission_for_its_log(shop: Shop, logs: str, lines: str) -> None:
    view = shop.store.snapshot
    task = copy_of(next(iter(view.tasks_of_service(view.named(SERVICE, "shop_web").id).values())))
    task.status.container.last_output = "a line"
    shop.store.put(task, role("monitor", "get service,task", f"get log {logs}"), person("mona", "monitor"))
    one = await shop.ask("mona", "GetTask", api.GetRequest(id=task.id))
    listed = await shop.ask("mona", "ListTasks", api.ListTasksRequest())
    assert one.task.status.container.last_output == lines
    assert "".join(found.status.container.last_output for found in listed.tasks) == lines
    assert shop.store.snapshot.tasks[task.id].status.container.last_output == "a line"


async def test_the_digest_of_a_release_is_withheld(shop: Shop) -> None:
    service = copy_of(shop.store.snapshot.named(SERVICE, "shop_web"))
    service.rollout.held.add(id=b"hush.held")
    service.rollout.waiting.add(id=b"hush.waiting", superseded=[b"hush.superseded"])
    service.skipped_run.release = service.file_overwrite.release = b"hush.release"
    service.newer_writers.add(release=b"hush.writer")
    task = copy_of(next(iter(shop.store.snapshot.tasks_of_service(service.id).values())))
    task.fallback.release = task.folders.overwrite.release = b"hush.task"
    shop.store.put(service, task)
    assert await shop.marks_by_rpc("viewer", ["/swarm.v1.Control/ListServices", "/swarm.v1.Control/ListTasks"]) == {}


@pytest.mark.parametrize("rpc", ["DeployStack", "RollbackStack"])
async def test_a_plan_has_values_only_on_request(shop: Shop, rpc: str) -> None:
    request = marked_stack("third") if rpc == "DeployStack" else api.RollbackStackRequest(id="shop", revision=1)
    request.dry_run = True
    plan = await shop.ask(OWNER, rpc, request)
    assert not marks_in(plan.SerializeToString())
    assert "environment" in [field.key for change in plan.changes for field in change.fields]
    request.show_values = True
    assert {"second", "args"} < marks_in((await shop.ask(OWNER, rpc, request)).SerializeToString())


async def test_a_right_guess_gets_the_same_answer_as_a_wrong_one(shop: Shop) -> None:
    def guesses(is_right: bool) -> list[tuple[str, Message]]:
        view = shop.store.snapshot
        spec, data = copy_of(view.named(SERVICE, "shop_web").spec), copy_of(view.named(CONFIG, "shop_settings").spec)
        deploy = marked_stack("second" if is_right else "wrong")
        if not is_right:
            spec.task.container.env[0], data.data = "DB=wrong", b"wrong"
        plan = {"name": "shop", "dry_run": True}
        return [
            ("UpdateService", api.UpdateServiceRequest(id="shop_web", spec=spec)),
            ("UpdateConfig", api.UpdateConfigRequest(id="shop_settings", spec=data)),
            ("DeployStack", api.DeployStackRequest(**plan, services=deploy.services)),
            ("DeployStack", api.DeployStackRequest(**plan, configs=[data])),
        ]

    for user in ("neighbour", "creator"):
        for (rpc, right), (_, wrong) in zip(guesses(is_right=True), guesses(is_right=False), strict=True):
            told = [await shop.told(user, f"/swarm.v1.Control/{rpc}", guess) for guess in (right, wrong)]
            assert told[0] == told[1], (user, rpc)
            assert b"may not" in told[0]


async def test_a_withheld_value_is_never_stored(shop: Shop) -> None:
    view = shop.store.snapshot
    spec = copy_of(view.named(SERVICE, "shop_web").spec)
    spec.task.container.env[0] = f"DB={WITHHELD}"
    config = without_values(view.named(CONFIG, "shop_settings").spec)
    volume = without_values(view.volumes["made"].spec)
    volume.annotations.name = "shop_copy"
    deploy = marked_stack("second")
    deploy.source = WITHHELD
    for rpc, request in (
        ("UpdateService", api.UpdateServiceRequest(id="shop_web", spec=spec)),
        ("UpdateConfig", api.UpdateConfigRequest(id="shop_settings", spec=config)),
        ("CreateVolume", api.CreateVolumeRequest(spec=volume)),
        ("DeployStack", deploy),
    ):
        with pytest.raises(StatusError, match=r"has \(withheld\) in place of a value"):
            await shop.ask(OWNER, rpc, request)
    assert shop.store.snapshot.index == view.index


async def test_nothing_is_withheld_while_a_manager_of_0_7_could_store_the_mark(shop: Shop) -> None:
    settings = copy_of(shop.store.snapshot.cluster)
    settings.version = str(PREVIOUS_RELEASE)
    shop.store.put(settings)
    found = await shop.marks_by_rpc("viewer", ["/swarm.v1.Control/GetService", "/swarm.v1.Control/GetConfig"])
    assert "second" in found["GetService"]
    assert found["GetConfig"] == {"config"}  # mounted files were never shown
