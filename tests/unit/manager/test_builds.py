"""Who may build what and where, and who is sent which login."""

import pytest
from google.protobuf.duration_pb2 import Duration
from google.protobuf.message import Message
from swarm_api.builds_pb2 import BuildOptions, BuildStart
from swarm_api.defaults import BUILD_TIMEOUT_S
from swarm_api.images.registry_logins import login_secret
from swarm_api.naming import BUILDER_LABEL
from swarm_api.objects_pb2 import Secret
from swarm_api.specs_pb2 import PRIVILEGE_POLICY_RESTRICTED
from swarm_api.types_pb2 import NODE_ROLE_MANAGER, RegistrySource
from swarm_manager.core.access.registries import sources_of
from swarm_manager.core.dispatch.affected import affected_nodes
from swarm_manager.core.dispatch.assignments import assignments_for
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import BadRequestError, DeniedError, RefusedError
from swarm_manager.relay.builds import admit
from swarm_manager.rpc.auth import LOCAL_ADMIN, USER, Caller, set_caller

from tests.unit.manager.stores import cluster, furnished, node
from tests.unit.manager.test_containers import task
from tests.unit.manager.test_permitted import person

HOST = "reg.example:5000"
HEX = "a" * 64


def login(namespace: str, password: str, host: str = HOST) -> Secret:
    return Secret(id=password, spec=login_secret(namespace, host, "ann", password))


def for_a_deployer(*objects: Message) -> View:
    settings = cluster()
    settings.spec.namespace_policies.add(namespace="shop_guest", policy=PRIVILEGE_POLICY_RESTRICTED)
    set_caller(Caller(USER, "dora", fingerprint="hers", proof=b"a certificate"), "BuildImage")
    nodes = node("m1", NODE_ROLE_MANAGER), node("w1")
    return furnished(settings, *nodes, person("dora", "deployer@shop"), *objects).snapshot


@pytest.mark.parametrize(
    ("service", "options", "why"),
    [
        ("blog_web", {}, "blog_web"),
        ("shop_web", {"network": "host"}, "--policy privileged"),
        ("shop_web", {"tags": ["nginx"]}, "node"),
        ("shop_guest_web", {}, "does not allow builds"),
    ],
)
def test_what_only_an_admin_may_build(service: str, options: dict[str, object], why: str) -> None:
    view, start = for_a_deployer(), BuildStart(service=service, image="web", options=BuildOptions(**options))
    with pytest.raises(DeniedError, match=why):
        admit(view, start)
    set_caller(LOCAL_ADMIN, "BuildImage")
    assert admit(view, start).id == "w1"
    assert "web" in start.options.tags


def test_a_deployers_build_takes_no_name_and_no_login_of_others() -> None:
    view = for_a_deployer(login("blog", "theirs"), login("shop", "ours", "b.example"))
    hosts = [RegistrySource(host=HOST), RegistrySource(host="b.example")]
    admit(view, start := BuildStart(service="shop_web", image="nginx", registries=hosts))
    assert (list(start.options.tags), [one.password for one in start.registries]) == ([], ["", "ours"])


@pytest.mark.parametrize(
    "name", [f"web:sha256-{HEX}", f"web@sha256:{HEX}", f"sha256:{HEX}", f"docker.io/library/sha256:{HEX}"]
)
def test_no_one_gives_a_build_the_name_of_a_digest(name: str) -> None:
    view = for_a_deployer()
    set_caller(LOCAL_ADMIN, "BuildImage")
    for start in (BuildStart(image=name), BuildStart(image="web", options=BuildOptions(tags=[name]))):
        start.service = "shop_web"
        with pytest.raises(BadRequestError, match="stands for a digest"):
            admit(view, start)


def test_a_deployer_cannot_lift_the_limit_of_a_builds_time() -> None:
    view, start = (
        for_a_deployer(),
        BuildStart(service="shop_web", image="web", timeout=Duration(seconds=BUILD_TIMEOUT_S)),
    )
    admit(view, start)
    start.timeout.seconds += 1
    with pytest.raises(DeniedError, match="at most 60 minutes"):
        admit(view, start)
    set_caller(LOCAL_ADMIN, "BuildImage")
    admit(view, start)


def test_a_login_that_the_caller_may_not_use_goes_only_to_a_trusted_builder() -> None:
    def password(view: View, builder: str) -> str:
        admit(view, start := BuildStart(service="shop_web", image="web", node=builder, registries=[{"host": HOST}]))
        return start.registries[0].password

    labelled = node("w2")
    labelled.spec.annotations.labels[BUILDER_LABEL] = "true"
    assert password(for_a_deployer(login("", "all"), labelled), "w2") == "all"
    view = for_a_deployer(login("", "all"))
    assert (password(view, "w1"), password(view, "m1")) == ("", "all")
    set_caller(LOCAL_ADMIN, "BuildImage")
    assert password(view, "w1") == "all"


def test_nested_namespaces_share_no_cache_mount() -> None:
    view, key = for_a_deployer(), "BUILDKIT_CACHE_MOUNT_NS"
    starts = [BuildStart(service=name, image="web", options={"args": {key: "x"}}) for name in ("shop_eu", "shop_us")]
    for start in starts:
        admit(view, start)
    assert len({"x", *(start.options.args[key] for start in starts)}) == 3


def test_only_labelled_nodes_build_if_there_are_any() -> None:
    builder = node("m2", NODE_ROLE_MANAGER)
    builder.spec.annotations.labels[BUILDER_LABEL] = "true"
    view = for_a_deployer(builder)
    assert admit(view, BuildStart(service="shop_web", image="web")).id == "m2"
    with pytest.raises(RefusedError, match="Node w1 cannot build"):
        admit(view, BuildStart(service="shop_web", image="web", node="w1"))


@pytest.mark.parametrize(
    ("service", "host", "passwords"),
    [("shop_eu_web", HOST, ["", "ours"]), ("shopping", HOST, ["", "all"]), ("shop_web", "reg.example-5000", [""])],
)
def test_a_login_goes_to_its_own_registry_alone(service: str, host: str, passwords: list[str]) -> None:
    settings = cluster()
    settings.spec.registry_mirrors.add(registry=HOST, mirror="mirror.example")
    view = furnished(settings, login("", "all"), login("shop", "ours")).snapshot
    assert [one.password for one in sources_of(view, service, f"{host}/web").sources] == passwords


async def test_a_new_login_reaches_the_nodes_whose_tasks_need_it() -> None:
    private, public = task("web"), task("db", node_id="w2")
    private.spec.container.image, public.spec.container.image = f"{HOST}/web", "postgres"
    store = furnished(cluster(), node("w1"), node("w2"), private, public)
    before = store.snapshot
    store.put(login("", "hush"))
    (batch,) = await anext(store.follow(before.index))
    assert "w1" in affected_nodes(before, store.snapshot, batch.events)
    assert ["hush" in str(dict(assignments_for(store.snapshot, one))) for one in ("w1", "w2")] == [True, False]
