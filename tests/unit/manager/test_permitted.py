"""What people may do and see, by every RPC, through the real door."""

import asyncio
import re
from collections.abc import Callable
from typing import Any, cast

import grpc
import pytest
from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api import control_pb2 as api
from swarm_api.ca_pb2 import (
    CreateJoinTokenRequest,
    CreateJoinTokenResponse,
    IssueUserCertificateRequest,
    RemoveJoinTokenRequest,
    RenewUserCertificateRequest,
    RevokeUserCertificateRequest,
    RotateCaRequest,
)
from swarm_api.events_pb2 import ReadEventsRequest, ReadEventsResponse
from swarm_api.kinds import CONFIG, KINDS, NETWORK, SECRET, SERVICE, USER
from swarm_api.namespaces import is_in
from swarm_api.objects_pb2 import (
    Config,
    Group,
    Network,
    Role,
    Secret,
    Service,
    Stack,
    Task,
    User,
    UserCertificate,
    Volume,
)
from swarm_api.security.identity import new_key_and_csr
from swarm_api.spec.permissions import NAMESPACED, parse_permission
from swarm_api.specs_pb2 import ContainerSpec, Hook, PrivilegePolicy, ServiceSpec
from swarm_api.store_pb2 import ChangeSet
from swarm_api.types_pb2 import Mount, NodeRole, TaskState
from swarm_manager.control.references import references
from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.state.machine import Outcome
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.reports import Reports
from swarm_manager.dispatcher.sessions import Sessions
from swarm_manager.rpc import auth
from swarm_manager.rpc.auth import LOCAL_ADMIN, Caller
from swarm_manager.rpc.door import Door
from swarm_manager.rpc.status import StatusError

from tests.sampling import sampled
from tests.unit.manager.in_process_manager import CA, RULES, door_to, handlers_of
from tests.unit.manager.malicious_requests import MaliciousRequests
from tests.unit.manager.stores import MemoryStore, cluster, furnished, node
from tests.unit.mangled import ROUNDS

NAMESPACES = ("shop", "blog")
PATH = "/swarm.v1.Control/ReadEvents"
STACK_LABEL = "com.docker.stack.namespace"


def person(name: str, *roles: str, groups: tuple[str, ...] = ()) -> User:
    """A user with roles written as ROLE or ROLE@NAMESPACE."""
    user = User(id=f"id-of-{name}")
    user.spec.annotations.name = name
    user.spec.groups.extend(groups)
    for role in roles:
        user.spec.roles.add(role=role.partition("@")[0], namespace=role.partition("@")[2])
    return user


def role(name: str, *permissions: str) -> Role:
    made = Role(id=f"id-of-{name}")
    made.spec.annotations.name = name
    made.spec.permissions.extend(map(parse_permission, permissions))
    return made


def stack_of(namespace: str) -> list[Any]:
    """One of everything that belongs to a namespace; the service uses the network and the secret, and runs."""
    made: list[Any] = []
    for message in (Network, Secret, Config, Volume, Service):
        obj = message(id=f"{message.__name__.lower()}-{namespace}")
        obj.spec.annotations.name = f"{namespace}_{message.__name__.lower()}"
        obj.spec.annotations.labels[STACK_LABEL] = namespace
        made.append(obj)
    service = made[-1]
    service.spec.task.container.image = "app:1"
    service.spec.replicated.replicas = 1
    service.spec.task.networks.add(target=f"network-{namespace}")
    service.spec.task.container.secrets.add(secret_id=f"secret-{namespace}", secret_name=f"{namespace}_secret")
    service.spec.endpoint.ports.add(target_port=80, published_port=8000 + NAMESPACES.index(namespace))
    task = Task(id=f"task-{namespace}", service_id=service.id, slot=1, node_id="n1")
    task.service_annotations.CopyFrom(service.spec.annotations)
    task.status.state = TaskState.TASK_STATE_RUNNING
    stack = Stack(id=f"stack-{namespace}")
    stack.annotations.name = namespace
    return [*made, task, stack]


@pytest.fixture
def store() -> MemoryStore:
    """The namespaces shop and blog; alice may do everything, bob deploys to shop, vera views it, nina has no role."""
    found = cluster()
    found.root_ca.certificate_pem, found.root_ca.key_pem = CA.certificate_pem, CA.key_pem
    return furnished(
        found,
        node("n1", NodeRole.NODE_ROLE_MANAGER),
        *(obj for namespace in NAMESPACES for obj in stack_of(namespace)),
        person("alice", "admin"),
        person("bob", "deployer@shop"),
        person("vera", "viewer@shop"),
        person("nina"),
    )


@pytest.fixture
def door(store: MemoryStore) -> Door:
    sessions = Sessions(lambda: 0.0)
    sessions.begin(1)
    return door_to(handlers_of(store, sessions, Reports(store)))


Ask = Callable[..., Any]


@pytest.fixture
def ask(door: Door) -> Ask:
    """Call a Control RPC as a person: `await ask("bob", "GetService", request)`; the answer, or the StatusError."""

    async def call(who: str, rpc: str, request: Message) -> Any:
        path = f"/swarm.v1.Control/{rpc}"
        caller = Caller(auth.USER, who, fingerprint=f"of {who}", proof=b"a certificate") if who else LOCAL_ADMIN

        async def run() -> Any:
            try:
                raw = await door.handle(caller, path, request.SerializeToString())
            except StatusError as error:
                return error
            answered_as = rpc.replace("Rollback", "Deploy").replace("FinalizeUpgrade", "UpdateCluster")
            return getattr(api, f"{answered_as}Response", api.RemoveResponse).FromString(raw)

        return await asyncio.create_task(run())

    return call


def refused(answer: Any, code: grpc.StatusCode = grpc.StatusCode.PERMISSION_DENIED) -> str:
    """The sentence of a refusal."""
    assert isinstance(answer, StatusError), answer
    assert answer.code is code, str(answer)
    return str(answer)


# Seeing


async def test_lists_and_counts_end_at_the_namespace(ask: Ask) -> None:
    for noun in ("Service", "Task", "Network", "Secret", "Config", "Volume", "Stack"):
        request = api.ListTasksRequest() if noun == "Task" else api.ListRequest()
        assert b"blog" in (await ask("alice", f"List{noun}s", request)).SerializeToString()
        for who in ("bob", "vera"):
            answer = (await ask(who, f"List{noun}s", request)).SerializeToString()
            assert (b"shop" in answer, b"blog" in answer) == (True, False), noun
    info = await ask("bob", "GetInfo", api.GetInfoRequest())
    assert (info.services, info.tasks, info.tasks_running, info.nodes) == (1, 1, 1, 1)


async def test_what_one_may_not_see_is_answered_like_what_does_not_exist(ask: Ask) -> None:
    """Every RPC that takes the name or the id of an object in a namespace."""
    asked = set()
    for path, rule in RULES.items():
        rpc = path.rpartition("/")[2]
        noun, request_type = (
            re.sub("^(Get|Update|Remove|Rollback)|(History|Diff|Source)$", "", rpc).lower(),
            cast("Any", rule.request_type),
        )
        if noun not in NAMESPACED or "id" not in request_type.DESCRIPTOR.fields_by_name:
            continue
        for name in ("blog" if noun == "stack" else f"blog_{noun}", f"{noun}-blog", f"{noun}-bl"):
            other = name.replace("blog", "bloq")  # as similar to the names that bob sees, and may be meant to be
            hidden, missing = [await ask("bob", rpc, request_type(id=text)) for text in (name, other)]
            assert refused(hidden, missing.code).replace(name, other) == str(missing)
        asked.add(rpc)
    assert len(asked) == 10 + 4 + 6, "get, update and remove what can be"


@pytest.mark.parametrize("rpc", sorted(path.rpartition("/")[2] for path in RULES if "Control" in path))
async def test_no_answer_says_anything_of_what_one_may_not_see(ask: Ask, rpc: str) -> None:
    """Also not when the text is the beginning of several ids, one's own and others'."""
    rule = RULES[f"/swarm.v1.Control/{rpc}"]
    if rule.response_streams:
        return  # Watch has a test of its own, and a backup is for admins
    for text in ("", *"scnt"):
        request: Any = rule.request_type()
        if text and "id" in request.DESCRIPTOR.fields_by_name:
            request.id = text
        answer = await ask("bob", rpc, request)
        said = str(answer) if isinstance(answer, StatusError) else answer.SerializeToString().decode(errors="replace")
        assert "blog" not in said


async def test_a_watch_shows_only_what_the_caller_may_see(door: Door, store: MemoryStore) -> None:
    before = store.snapshot.index
    for obj in (*stack_of("blog"), *stack_of("shop"), person("carl")):
        store.put(obj)
    request = api.WatchRequest(resume_from=before).SerializeToString()
    seen: list[api.WatchEvent] = []
    caller = Caller(auth.USER, "bob", proof=b"a certificate")
    async for raw in door.stream(caller, "/swarm.v1.Control/Watch", request):
        seen.extend(api.WatchMessage.FromString(raw).events)
        if len(seen) == len(stack_of("shop")):
            break
    assert not any(b"blog" in event.SerializeToString() or event.object.HasField("user") for event in seen)


async def test_events_are_those_of_objects_that_the_caller_may_see(door: Door, store: MemoryStore) -> None:
    stopped = copy_of(store.snapshot.tasks["task-shop"])
    stopped.status.state = TaskState.TASK_STATE_SHUTDOWN
    store.put(role("blind", "get cluster", "get task"), person("carl", "blind"), stopped)
    until = Timestamp()
    until.GetCurrentTime()
    request = ReadEventsRequest(since=Timestamp(), until=until, stale=True).SerializeToString()

    async def event_texts(who: str) -> list[str]:
        caller = Caller(auth.USER, who, fingerprint=f"of {who}", proof=b"a certificate")
        messages = [ReadEventsResponse.FromString(raw) async for raw in door.stream(caller, PATH, request)]
        return [event.message for message in messages for event in message.events]

    assert {"service shop_service was created", "service blog_service was created"} <= set(await event_texts("alice"))
    seen = await event_texts("bob")
    assert {"service shop_service was created", "node host-n1 joined", "task shop_service.1 on host-n1 stopped"} <= set(
        seen
    )
    assert not any("blog" in message or "user" in message for message in seen)
    assert await event_texts("carl") == ["cluster default was created", "task shop_service.1 on n1 stopped"]


async def test_refusals_do_not_name_what_one_may_not_see(ask: Ask, store: MemoryStore) -> None:
    taken = api.CreateServiceRequest()
    taken.spec.CopyFrom(store.snapshot.services["service-shop"].spec)
    taken.spec.annotations.name = "shop_new"
    taken.spec.endpoint.ports[0].published_port = 8001
    assert "published by a service that you may not see" in refused(
        await ask("bob", "CreateService", taken), grpc.StatusCode.FAILED_PRECONDITION
    )
    for name in ("blog_service", "blog_new"):  # whether it exists or not
        taken.spec.annotations.name = name
        assert refused(await ask("bob", "CreateService", taken)).startswith(f"User bob may not create service {name}")


# Changing


async def test_who_has_no_role_may_only_ask_what_it_may_do(ask: Ask) -> None:
    for path, rule in RULES.items():
        if "Control" in path and not rule.response_streams and auth.USER in rule.roles:
            rpc = path.rpartition("/")[2]
            answer = await ask("nina", rpc, rule.request_type())
            assert isinstance(answer, StatusError) is (rpc != "GetAccess"), rpc
    assert (await ask("nobody-knows", "GetAccess", api.GetAccessRequest())).permissions == []


async def test_a_refusal_says_what_is_missing_and_who_can_grant_it(ask: Ask) -> None:
    assert refused(await ask("vera", "RemoveService", api.RemoveRequest(id="shop_service"))) == (
        "User vera may not remove service shop_service: it needs the permission 'remove service' in namespace shop; an "
        "admin can grant it with 'swarm-cli user update vera --role-add deployer --namespace shop'."
    )
    by_id = refused(await ask("vera", "RemoveService", api.RemoveRequest(id="service-shop")))
    assert "may not remove service shop_service:" in by_id


async def test_a_refusal_of_what_only_admins_may_do_names_their_role(ask: Ask, store: MemoryStore) -> None:
    store.put(person("olga", "operator"))
    said = refused(await ask("olga", "RemoveCompromisedNode", api.RemoveCompromisedNodeRequest(id="n1")))
    assert said.startswith("User olga may not remove compromised node:")
    assert said.endswith("an admin can grant it with 'swarm-cli user update olga --role-add admin'.")


async def test_a_service_uses_only_what_its_author_may_use(ask: Ask, store: MemoryStore) -> None:
    def request(network: str, secret: str) -> api.UpdateServiceRequest:
        spec = api.UpdateServiceRequest(id="shop_service")
        spec.spec.CopyFrom(store.snapshot.services["service-shop"].spec)
        spec.spec.task.networks[0].target = network
        spec.spec.task.container.secrets[0].secret_id = ""
        spec.spec.task.container.secrets[0].secret_name = secret
        return spec

    for network, secret in (("blog_network", "shop_secret"), ("shop_network", "blog_secret")):
        answer = await ask("bob", "UpdateService", request(network, secret))
        assert "does not exist" in refused(answer, grpc.StatusCode.NOT_FOUND)
    sees_all = person("bob", "deployer@shop", "viewer")
    store.put(sees_all)
    answer = await ask("bob", "UpdateService", request("shop_network", "blog_secret"))
    assert refused(answer).startswith(
        "User bob may not use secret blog_secret: it needs the permission 'use secret' in na"
    )
    store.put(role("guest", "use secret blog_secret"))
    sees_all.spec.roles.add(role="guest")
    store.put(sees_all)
    assert isinstance(
        await ask("bob", "UpdateService", request("shop_network", "blog_secret")), api.UpdateServiceResponse
    )


@pytest.mark.parametrize(
    ("volume", "allowed"),
    [("shop_data", True), ("shop_{{.Task.Slot}}", True), ("", True), ("blog_data", False), ("{{.Task.Slot}}", False)],
)
async def test_a_service_mounts_only_volumes_of_its_namespace(
    ask: Ask, store: MemoryStore, volume: str, allowed: bool
) -> None:
    request = api.CreateServiceRequest(spec=store.snapshot.services["service-shop"].spec)
    request.spec.annotations.name = "shop_new"
    del request.spec.endpoint.ports[:]
    request.spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source=volume, target="/data")
    answer = await ask("bob", "CreateService", request)
    assert isinstance(answer, api.CreateServiceResponse) or "'use volume'" in refused(answer)
    assert isinstance(answer, api.CreateServiceResponse) is allowed


@pytest.mark.parametrize(
    "setting",
    [
        {"backups": [{"path": "/data", "policy": {"disabled": True}}]},
        {"backups": [{"path": "/data", "policy": {"keep": {"last": 1}}}]},
        {"recreations": [{"path": "/data", "after": {"seconds": 60}}]},
    ],
)
async def test_who_may_only_use_a_volume_does_not_decide_how_it_is_kept(
    ask: Ask, store: MemoryStore, setting: dict[str, Any]
) -> None:
    store.put(role("sharer", "get,use volume blog_volume"), person("sam", "deployer@shop", "sharer"))

    async def update(who: str, image: str, **fields: Any) -> Any:
        service = store.snapshot.services["service-shop"]
        spec = ServiceSpec(annotations=service.spec.annotations, replicated={"replicas": 1}, **fields)
        spec.task.container.image = image
        spec.task.container.healthcheck.test.extend(["CMD", "true"])
        spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source="blog_volume", target="/data")
        request = api.UpdateServiceRequest(id=service.id, version=service.meta.version, spec=spec)
        return await ask(who, "UpdateService", request)

    assert isinstance(await update("sam", "app:1"), api.UpdateServiceResponse)
    assert "'update volume'" in refused(await update("sam", "app:1", **setting))
    assert isinstance(await update("alice", "app:1", **setting), api.UpdateServiceResponse)
    assert isinstance(await update("sam", "app:2", **setting), api.UpdateServiceResponse)


async def test_a_deploy_does_not_tell_which_volumes_another_namespace_has(ask: Ask) -> None:
    def naming(volume: str) -> api.DeployStackRequest:
        return api.DeployStackRequest(name="shop", external_volumes=[volume], dry_run=True)

    assert "does not know" in refused(
        await ask("bob", "DeployStack", naming("shop_none")), grpc.StatusCode.FAILED_PRECONDITION
    )
    assert isinstance(await ask("bob", "DeployStack", naming("blog_none")), api.DeployStackResponse)


@pytest.mark.parametrize(("partner", "allowed"), [("shop_service", True), ("blog_service", False)])
async def test_a_service_shares_the_network_of_what_its_author_may_change(
    ask: Ask, store: MemoryStore, partner: str, allowed: bool
) -> None:
    request = api.CreateServiceRequest(spec=store.snapshot.services["service-shop"].spec)
    request.spec.annotations.name = "shop_side"
    del request.spec.endpoint.ports[:]
    request.spec.task.networks[0].target = f"service:{partner}"
    if allowed:
        assert isinstance(await ask("bob", "CreateService", request), api.CreateServiceResponse)
        return
    assert "does not exist" in refused(await ask("bob", "CreateService", request), grpc.StatusCode.NOT_FOUND)
    store.put(person("bob", "deployer@shop", "viewer"))
    assert "may not update service blog_service" in refused(await ask("bob", "CreateService", request))


async def test_what_an_admin_attached_stays_when_others_scale(ask: Ask, store: MemoryStore) -> None:
    attached = Service()
    attached.CopyFrom(store.snapshot.services["service-shop"])
    attached.spec.task.networks.add(target="network-blog")
    store.put(attached)
    request = api.UpdateServiceRequest(id="shop_service", spec=attached.spec)
    request.spec.replicated.replicas = 5
    assert (await ask("bob", "UpdateService", request)).service.spec.replicated.replicas == 5


@pytest.mark.parametrize("own", [ContainerSpec(post_start=[Hook(command=["sh"])]), ContainerSpec(image="evil:1")])
async def test_privileges_from_before_the_policy_are_not_for_other_programs(
    ask: Ask, store: MemoryStore, own: ContainerSpec
) -> None:
    older = copy_of(store.snapshot.services["service-shop"])
    older.spec.task.container.privileged = True
    store.put(older)
    request = api.UpdateServiceRequest(id="shop_service", spec=older.spec)
    request.spec.replicated.replicas, request.spec.task.force_update = 5, 1
    assert isinstance(await ask("bob", "UpdateService", request), api.UpdateServiceResponse)
    request.spec.task.container.MergeFrom(own)
    deploy = api.DeployStackRequest(name="shop", services=[request.spec])
    for answer in (await ask("bob", "UpdateService", request), await ask("bob", "DeployStack", deploy)):
        assert "asks for privileged" in refused(answer, grpc.StatusCode.FAILED_PRECONDITION)
    assert isinstance(await ask("alice", "UpdateService", request), api.UpdateServiceResponse)


async def test_a_secrets_users_follow_its_update_and_stay_unnamed(ask: Ask, store: MemoryStore) -> None:
    user = Service()
    user.CopyFrom(store.snapshot.services["service-blog"])
    user.spec.task.container.secrets.add(secret_id="secret-shop", secret_name="shop_secret")
    store.put(user)
    request = api.UpdateSecretRequest(id="shop_secret")
    request.spec.data = b"new"
    assert list((await ask("bob", "UpdateSecret", request)).service_ids) == ["service-shop"]
    assert store.snapshot.services["service-blog"].spec.task.container.secrets[1].secret_id != "secret-shop"


async def test_to_update_a_secret_needs_no_permission_to_create_one(ask: Ask, store: MemoryStore) -> None:
    """Although other data makes a new object, and renames the old one."""
    store.put(role("rotates", "get,update secret"), person("bob", "rotates@shop"))
    request = api.UpdateSecretRequest(id="shop_secret")
    request.spec.data = b"new"
    for data in (b"new", b"newer"):
        request.spec.data = data
        assert isinstance(await ask("bob", "UpdateSecret", request), api.UpdateSecretResponse)
    refused(await ask("bob", "RemoveSecret", api.RemoveRequest(id="shop_secret")))


@pytest.mark.parametrize("guess", [b"right", b"wrong"])
async def test_who_may_not_update_a_secret_cannot_test_a_guess(ask: Ask, store: MemoryStore, guess: bytes) -> None:
    secret = copy_of(store.snapshot.secrets["secret-blog"])
    secret.spec.data = b"right"
    store.put(secret, role("adder", "create secret", "create stack", "update stack"))
    store.put(person("eve", "viewer", "adder", "deployer@shop"))
    spec = copy_of(secret.spec)
    spec.data = guess
    refused(await ask("eve", "UpdateSecret", api.UpdateSecretRequest(id="blog_secret", spec=spec)))
    refused(await ask("eve", "DeployStack", api.DeployStackRequest(name="blog", secrets=[spec], dry_run=True)))


async def test_a_repeated_request_shows_nothing_that_its_caller_may_no_longer_see(ask: Ask, store: MemoryStore) -> None:
    store.put(person("eve", "deployer@shop", "deployer@blog"))
    spec = {"annotations": {"name": "blog_x"}, "data": b"text"}
    request = api.CreateConfigRequest(spec=spec, request_id="r1")
    created = (await ask("eve", "CreateConfig", request)).config
    assert (await ask("eve", "CreateConfig", request)).config == created
    store.put(person("eve", "deployer@shop"))
    assert (await ask("eve", "CreateConfig", request)).config == Config(id=created.id)


@pytest.mark.parametrize(
    ("subnet", "is_refused"),
    [("8.8.8.0/24", True), ("10.0.0.0/8", True), ("fd00:1::/64", True), ("10.130.0.0/24", False)],
)
async def test_a_restricted_user_leads_no_traffic_of_nodes_into_a_network(
    ask: Ask, store: MemoryStore, subnet: str, is_refused: bool
) -> None:
    strict = copy_of(store.snapshot.cluster)
    strict.spec.policy = PrivilegePolicy.PRIVILEGE_POLICY_RESTRICTED
    store.put(strict)
    spec = {"annotations": {"name": "shop_x"}, "ipam": [{"subnet": subnet}], "ipv6": ":" in subnet}
    answer = await ask("bob", "CreateNetwork", api.CreateNetworkRequest(spec=spec))
    if is_refused:
        assert "policy restricted" in refused(answer, grpc.StatusCode.FAILED_PRECONDITION)
        answer = await ask("alice", "CreateNetwork", api.CreateNetworkRequest(spec=spec))
    assert answer.network.id


async def test_no_one_adds_to_the_stack_of_others(ask: Ask, store: MemoryStore) -> None:
    """Who removes a stack or prunes it would need a permission for the alien object, and be refused."""
    store.put(person("bea", "deployer@blog"))
    planted = api.CreateConfigRequest()
    planted.spec.annotations.name, planted.spec.data = "shop_trap", b"x"
    planted.spec.annotations.labels[STACK_LABEL] = "blog"
    assert "'update stack' in namespace blog" in refused(await ask("bob", "CreateConfig", planted))
    moved = api.UpdateServiceRequest(id="shop_service", spec=store.snapshot.services["service-shop"].spec)
    moved.spec.annotations.labels[STACK_LABEL] = "blog"
    assert "'update stack' in namespace blog" in refused(await ask("bob", "UpdateService", moved))
    assert isinstance(await ask("bea", "RemoveStack", api.RemoveStackRequest(id="blog")), api.RemoveStackResponse)


OTHER_SERVICE = {"annotations": {"name": "shop_other"}, "task": {"container": {"image": "app:1"}}, "replicated": {}}


async def test_a_rollback_needs_the_permissions_of_its_changes(ask: Ask, store: MemoryStore) -> None:
    """The stack is from before there were revisions."""
    store.put(role("stacks", "get *", "update stack"), person("sam", "stacks@shop"))
    await ask("bob", "DeployStack", api.DeployStackRequest(name="shop", prune=True, services=[OTHER_SERVICE]))
    history = await ask("vera", "GetStackHistory", api.GetRequest(id="shop"))
    assert [(one.number, one.changed_by) for one in history.revisions] == [(2, "bob"), (1, "")]
    for who in ("vera", "sam"):
        for dry_run in (True, False):
            refused(await ask(who, "RollbackStack", api.RollbackStackRequest(id="shop", dry_run=dry_run)))
    done = await ask("bob", "RollbackStack", api.RollbackStackRequest(id="shop"))
    assert store.snapshot.named(SERVICE, "shop_service"), done


async def test_edits_and_diffs_of_a_stack_show_nothing_hidden(ask: Ask, store: MemoryStore) -> None:
    store.put(role("stacks", "get,update stack"), person("sam", "stacks@shop"))
    for who in ("vera", "sam"):
        refused(await ask(who, "GetStackSource", api.GetRequest(id="shop")))
    edit = api.DeployStackRequest(name="shop", source="{}", compose=api.ComposeInput(keep_deployed=True), dry_run=True)
    refused(await ask("sam", "DeployStack", edit))
    first = api.GetStackDiffRequest(id="shop", revision=1)
    assert (await ask("vera", "GetStackDiff", first)).changes
    assert not (await ask("sam", "GetStackDiff", first)).changes


async def test_each_object_of_a_stack_is_checked(ask: Ask, store: MemoryStore) -> None:
    def deploy(stack: str, *names: str, **options: bool) -> api.DeployStackRequest:
        request = api.DeployStackRequest(name=stack, **options)  # type: ignore[arg-type]
        request.keep_services.append(f"{stack}_of_another_profile")
        for name in names:
            request.configs.add(data=b"x").annotations.name = name
        return request

    answer = await ask("bob", "DeployStack", deploy("shop", "shop_new"))
    assert [change.name for change in answer.changes] == ["shop_new"]
    for dry_run in (False, True):
        for request in (
            deploy("shop", "blog_new", dry_run=dry_run),
            deploy("shop", "blog_config", dry_run=dry_run),
            deploy("blog", "blog_new", dry_run=dry_run),
            deploy("blog", prune=True, dry_run=dry_run),
        ):
            assert "blog" in refused(await ask("bob", "DeployStack", request))
    store.put(role("deploys", "update,get stack", "create config", "create service"), person("bob", "deploys@shop"))
    pruning = deploy("shop", "shop_newer", prune=True)
    pruning.services.add(**OTHER_SERVICE)
    assert "User bob may not remove service shop_service" in refused(await ask("bob", "DeployStack", pruning))
    assert isinstance(await ask("bob", "DeployStack", deploy("shop", "shop_newer")), api.DeployStackResponse)


async def test_a_rebalance_of_everything_is_of_what_one_may_change(ask: Ask, store: MemoryStore) -> None:
    answer = await ask("bob", "Rebalance", api.RebalanceRequest(all=True))
    assert {one.service_name for one in answer.unmoved} <= {"shop_service"}
    assert not store.snapshot.services["service-blog"].HasField("rebalance_asked_at")


async def test_an_operator_has_no_way_to_the_keys(ask: Ask, store: MemoryStore) -> None:
    store.put(person("olga", "operator"), node("n2"))
    for rpc, request in {
        "GetJoinTokens": api.GetJoinTokensRequest(),
        "GetUnlockKey": api.GetUnlockKeyRequest(),
        "UpdateCluster": api.UpdateClusterRequest(rotate_worker_token=True),
        "CreateUser": api.CreateUserRequest(spec=person("eve", "admin").spec),
    }.items():
        refused(await ask("olga", rpc, request))
    assert store.snapshot.cluster is not None
    settings = api.UpdateClusterRequest(spec=store.snapshot.cluster.spec)
    settings.spec.policy = PrivilegePolicy.PRIVILEGE_POLICY_PRIVILEGED
    assert "'update policy'" in refused(await ask("olga", "UpdateCluster", settings))
    settings.spec.ClearField("policy")
    settings.spec.task_history_limit = 3
    assert (await ask("olga", "UpdateCluster", settings)).cluster.spec.task_history_limit == 3
    promotion = api.UpdateNodeRequest(id="n2", spec=node("n2", NodeRole.NODE_ROLE_MANAGER).spec)
    assert "'get join-token'" in refused(await ask("olga", "UpdateNode", promotion))
    promotion.spec.role = NodeRole.NODE_ROLE_WORKER
    promotion.spec.annotations.labels["zone"] = "a"
    assert (await ask("olga", "UpdateNode", promotion)).node.spec.annotations.labels == {"zone": "a"}


async def test_a_role_may_be_about_join_tokens_alone(door: Door, store: MemoryStore) -> None:
    store.put(role("inviter", "create,remove join-token"), person("ida", "inviter"))

    async def call(rpc: str, request: Message) -> bytes:
        caller = Caller(auth.USER, "ida", proof=b"certificate")
        return await asyncio.create_task(door.handle(caller, f"/swarm.v1.Ca/{rpc}", request.SerializeToString()))

    request = CreateJoinTokenRequest(role=NodeRole.NODE_ROLE_WORKER, uses=1)
    request.valid_for.FromSeconds(60)
    token = CreateJoinTokenResponse.FromString(await call("CreateJoinToken", request)).token
    await call("RemoveJoinToken", RemoveJoinTokenRequest(id=token.id))
    with pytest.raises(StatusError, match="'update ca'"):
        await call("RotateCa", RotateCaRequest())


async def test_one_may_renew_ones_own_certificate_which_is_revoked_with_the_first(
    door: Door, store: MemoryStore
) -> None:
    async def call(who: Caller, rpc: str, request: Message) -> bytes:
        return await asyncio.create_task(door.handle(who, f"/swarm.v1.Ca/{rpc}", request.SerializeToString()))

    def certificates() -> list[UserCertificate]:
        return list(store.snapshot.users["id-of-bob"].certificates)

    csr = new_key_and_csr()[1]
    await call(LOCAL_ADMIN, "IssueUserCertificate", IssueUserCertificateRequest(csr_pem=csr, name="bob"))
    for _ in range(2):
        bob = Caller(auth.USER, "bob", fingerprint=certificates()[-1].fingerprint, proof=b"certificate")
        await call(bob, "RenewUserCertificate", RenewUserCertificateRequest(csr_pem=csr))
    lost = RevokeUserCertificateRequest(fingerprint=certificates()[1].fingerprint)
    await call(LOCAL_ADMIN, "RevokeUserCertificate", lost)
    assert [one.HasField("revoked_at") for one in certificates()] == [True] * 3


# Users


def update(user: User) -> api.UpdateUserRequest:
    return api.UpdateUserRequest(id=user.spec.annotations.name, spec=user.spec)


async def test_no_one_gives_or_takes_more_than_they_have(ask: Ask, store: MemoryStore) -> None:
    store.put(role("leads", "* user", "* group", "* role"), person("lea", "deployer@shop", "leads"))
    created = await ask("lea", "CreateUser", api.CreateUserRequest(spec=person("tom", "deployer@shop").spec))
    assert created.user.spec.annotations.name == "tom"
    group = Group(id="g")
    group.spec.annotations.name = "all"
    group.spec.roles.add(role="deployer")
    for rpc, request in (
        ("CreateUser", api.CreateUserRequest(spec=person("eve", "admin").spec)),
        ("UpdateUser", update(person("tom", "deployer"))),
        ("UpdateUser", update(person("alice", "admin", "viewer"))),
        ("RemoveUser", api.RemoveRequest(id="alice")),
        ("CreateGroup", api.CreateGroupRequest(spec=group.spec)),
        ("CreateRole", api.CreateRoleRequest(spec=role("all", "* *").spec)),
    ):
        assert "which has permissions that lea does not have" in refused(await ask("lea", rpc, request))


async def test_a_disabled_admin_is_an_admin_to_those_who_may_change_users(door: Door, store: MemoryStore) -> None:
    """Else one could get a certificate for it now, and use it when it is enabled again."""
    disabled = person("zoe", "admin")
    disabled.spec.disabled = True
    store.put(role("leads", "* user"), person("lea", "leads"), disabled)
    request = IssueUserCertificateRequest(csr_pem=new_key_and_csr()[1], name="zoe")
    with pytest.raises(StatusError, match="which has permissions that lea does not have"):
        await door.handle(
            Caller(auth.USER, "lea", proof=b"certificate"),
            "/swarm.v1.Ca/IssueUserCertificate",
            request.SerializeToString(),
        )


async def test_one_user_who_may_do_everything_stays(ask: Ask, store: MemoryStore) -> None:
    disabled = person("alice", "admin")
    disabled.spec.disabled = True
    for rpc, request in (
        ("RemoveUser", api.RemoveRequest(id="alice")),
        ("UpdateUser", update(person("alice", "operator"))),
        ("UpdateUser", update(disabled)),
    ):
        assert "no user who may do everything" in refused(
            await ask("alice", rpc, request), grpc.StatusCode.FAILED_PRECONDITION
        )
    group = Group(id="g")
    group.spec.annotations.name = "admins"
    group.spec.roles.add(role="admin")
    store.put(group, person("zoe", groups=("admins",)))
    assert isinstance(await ask("alice", "RemoveUser", api.RemoveRequest(id="alice")), api.RemoveResponse)
    emptied = api.UpdateGroupRequest(id="admins")
    emptied.spec.annotations.name = "admins"
    assert "no user who may do" in refused(
        await ask("zoe", "UpdateGroup", emptied), grpc.StatusCode.FAILED_PRECONDITION
    )
    assert isinstance(await ask("", "UpdateGroup", emptied), api.UpdateGroupResponse), "root on a manager can undo it"


async def test_the_last_user_stays_because_a_cluster_without_users_admits_all_certificates(
    ask: Ask, store: MemoryStore
) -> None:
    for name in ("nina", "vera", "bob", "alice"):
        last = await ask("", "RemoveUser", api.RemoveRequest(id=name))
    assert "is the last one" in refused(last, grpc.StatusCode.FAILED_PRECONDITION)


async def test_roles_and_groups_in_use_are_not_removed(ask: Ask, store: MemoryStore) -> None:
    store.put(role("deploys", "update stack"), person("tom", "deploys"))
    for rpc, name, why in (("RemoveRole", "deploys", "in use by tom"), ("RemoveRole", "admin", "does not change")):
        assert why in refused(await ask("alice", rpc, api.RemoveRequest(id=name)), grpc.StatusCode.FAILED_PRECONDITION)
    answer = await ask("alice", "CreateUser", api.CreateUserRequest(spec=person("kim", "deploy").spec))
    assert "no role 'deploy'" in refused(answer, grpc.StatusCode.NOT_FOUND)
    roles = (await ask("alice", "ListRoles", api.ListRequest())).roles
    assert [one.spec.annotations.name for one in roles] == ["admin", "deployer", "operator", "viewer", "deploys"]


async def test_a_write_does_not_outrun_the_removal_of_its_permission(
    ask: Ask, store: MemoryStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    propose = store.propose

    async def slowly(change_set: ChangeSet, term: int | None = None) -> Outcome:
        await asyncio.sleep(0.001)
        return await propose(change_set, term)

    monkeypatch.setattr(store, "propose", slowly)
    creations = []
    for number in range(20):
        request = api.CreateConfigRequest(request_id=f"r{number}")
        request.spec.annotations.name, request.spec.data = f"shop_{number}", b"x"
        creations.append(ask("bob", "CreateConfig", request))
    creations.insert(10, ask("alice", "UpdateUser", update(person("bob"))))
    answers = await asyncio.gather(*creations)
    kinds = [KINDS[change.kind] for entry in store.proposed[1:] for change in entry.changes]
    assert kinds.index(USER) == len(kinds) - 1, "no write of bob's is committed after it"
    assert sum(isinstance(answer, StatusError) for answer in answers) == 21 - len(kinds) > 0


async def test_a_write_that_was_admitted_does_not_outrun_the_revocation_of_its_certificate(
    ask: Ask, store: MemoryStore
) -> None:
    """The door saw a valid certificate; the write is decided when it no longer is."""
    bob = person("bob", "deployer@shop")
    bob.certificates.add(fingerprint="of bob")
    store.put(bob)
    assert isinstance(await ask("bob", "RemoveConfig", api.RemoveRequest(id="shop_config")), api.RemoveResponse)
    bob.certificates[0].revoked_at.GetCurrentTime()
    store.put(bob)
    refused(await ask("bob", "RemoveService", api.RemoveRequest(id="shop_service")))


async def test_one_can_ask_what_one_may_do(ask: Ask) -> None:
    answer = await ask("bob", "GetAccess", api.GetAccessRequest(verb="update", kind="service", name="shop_web"))
    assert (answer.user, answer.allowed, [role.role for role in answer.roles]) == ("bob", True, ["deployer"])
    answer = await ask("bob", "GetAccess", api.GetAccessRequest(verb="update", kind="service"))
    assert (answer.allowed, answer.refusal) == (
        False,
        "user bob may update some services, but not all; name one, or see 'swarm-cli auth can-i --list'",
    )
    answer = await ask("alice", "GetAccess", api.GetAccessRequest(user="bob", verb="get", kind="user"))
    assert not answer.allowed
    refused(await ask("bob", "GetAccess", api.GetAccessRequest(user="alice")))
    for who, verb, kind, allowed in (
        ("alice", "*", "*", True),
        ("vera", "get", "*", False),
        ("bob", "*", "service", True),
        ("vera", "*", "service", False),
    ):
        answer = await ask(who, "GetAccess", api.GetAccessRequest(verb=verb, kind=kind, name="shop_web"))
        assert answer.allowed is allowed, (who, verb, kind)
    assert (await ask("", "GetAccess", api.GetAccessRequest(verb="remove", kind="ca"))).allowed


async def test_the_state_that_refuses_is_the_latest(
    ask: Ask, store: MemoryStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    """What was granted a moment ago is not denied by a manager that has not applied it yet."""
    latest = store.snapshot
    behind = furnished(*latest.users.values(), person("nina"))
    store.put(person("nina", "viewer"))
    current = store.snapshot
    monkeypatch.setattr(MemoryStore, "snapshot", property(lambda _: behind._snapshot))

    async def read(_: MemoryStore) -> Any:
        return current

    monkeypatch.setattr(MemoryStore, "read", read)
    monkeypatch.setattr(MemoryStore, "catch_up", read)
    answer = await ask("nina", "GetService", api.GetRequest(id="shop_service"))
    assert answer.service.id == SERVICE.noun + "-shop"


def outside(view: View) -> dict[str, Message]:
    """What is not in the namespace shop, by id."""
    found: dict[str, Message] = {}
    for kind in KINDS.values():
        for obj in view.all_of(kind.number):
            if kind.noun not in NAMESPACED or not is_in("shop", permission_name(obj)):
                found[obj.id] = obj
    return found


@pytest.mark.long
@pytest.mark.parametrize("seed", sampled(range(ROUNDS), short=1))
async def test_whatever_a_deployer_sends_nothing_changes_outside_of_its_namespace(
    ask: Ask, store: MemoryStore, seed: int
) -> None:
    before = outside(store.snapshot)
    known = [text for obj in before.values() for text in (obj.id, permission_name(obj))]  # type: ignore[attr-defined]
    own = [obj for kind in (NETWORK, SECRET, CONFIG, SERVICE) for obj in store.snapshot.all_of(kind.number)]
    specs: dict[str, Any] = {type(obj).__name__: obj.spec for obj in own if obj.id.endswith("shop")}  # type: ignore[union-attr]
    deploy = api.DeployStackRequest(name="shop", prune=True, services=[specs["Service"]], configs=[specs["Config"]])
    models: list[tuple[str, Message]] = [("DeployStack", deploy), ("RemoveStack", api.RemoveStackRequest(id="shop"))]
    for noun, spec in specs.items():
        models.append((f"Create{noun}", getattr(api, f"Create{noun}Request")(spec=spec)))
        models.append((f"Remove{noun}", api.RemoveRequest(id=f"shop_{noun.lower()}")))
        if noun != "Network":
            update = getattr(api, f"Update{noun}Request")(id=f"shop_{noun.lower()}", spec=spec)
            models.append((f"Update{noun}", update))
    malicious = MaliciousRequests(f"deployer {seed}", (*known, *store.snapshot.tasks, "shop_new"))
    done = 0
    for rpc, model in models * 10:
        done += not isinstance(await ask("bob", rpc, malicious.corrupt(model)), StatusError)
        assert outside(store.snapshot) == before, rpc
        for service in store.snapshot.services.values():
            if service.id not in before:
                assert not set(references(service.spec.task)) & before.keys(), rpc
    assert done


async def test_an_anonymous_volume_is_in_the_namespace_of_its_service(ask: Ask, store: MemoryStore) -> None:
    own, foreign = "a" * 64, "b" * 64
    for name, service in ((own, "shop_service"), (foreign, "blog_service")):
        store.put(Volume(id=service, spec={"annotations": {"name": name}}, anonymous={"service": service}))
    listed = str(await ask("bob", "ListVolumes", api.ListRequest()))
    assert (own in listed, foreign in listed) == (True, False)

    async def mount(name: str, *, inherited: bool = False) -> Any:
        request = api.CreateServiceRequest(spec={"annotations": {"name": "shop_new"}, "replicated": {}})
        request.spec.task.container.image = "app"
        request.spec.task.container.mounts.add(type="TYPE_VOLUME", source=name, target="/d", inherited=inherited)
        return await ask("bob", "CreateService", request)

    assert "blog" not in refused(await mount(foreign))
    assert "inherited" in refused(await mount(own, inherited=True), grpc.StatusCode.INVALID_ARGUMENT)
    assert isinstance(await mount(own), api.CreateServiceResponse)
    deleted = await ask("bob", "DeleteVolumes", api.DeleteVolumesRequest(volumes=[own]))
    assert deleted.volume_ids == ["shop_service"]
