"""Who may pause which routes, what a pause outlasts, and what the proxies are sent."""

import asyncio
import json

import grpc
import pytest
from swarm_api import control_pb2 as api
from swarm_api import routes_pb2
from swarm_api.events_pb2 import ClusterEvent
from swarm_api.routing._pages import MAX_PAGE_BYTES
from swarm_api.spec import modes
from swarm_api.text.event_text import describe
from swarm_manager.core.dispatch.affected import affected_nodes
from swarm_manager.core.dispatch.assignments import Assignments
from swarm_manager.core.state import codec
from swarm_manager.core.state.objects import copy_of
from swarm_manager.dispatcher.notifier import AssignmentNotifier
from swarm_manager.dispatcher.sessions import Sessions
from swarm_manager.rpc import auth
from swarm_manager.rpc.status import StatusError

from tests.unit.core.test_route_authentication import defining, member, using
from tests.unit.core.test_routes import HOST, routed
from tests.unit.manager import test_permitted
from tests.unit.manager.checks.test_route_writes import DENIED, REFUSED, configure, create
from tests.unit.manager.test_permitted import refused

store, door, ask = test_permitted.store, test_permitted.door, test_permitted.ask
NOT_FOUND, INVALID = grpc.StatusCode.NOT_FOUND, grpc.StatusCode.INVALID_ARGUMENT


@pytest.fixture
def routes(door):
    """Call Pause, Resume or List as a person. Return the answer, or the StatusError."""

    async def call(who, verb, **fields):
        caller = auth.Caller(auth.USER, who, fingerprint=f"of {who}", proof=b"a certificate")
        request = getattr(routes_pb2, f"{verb}RoutesRequest")(**fields)
        try:
            raw = await door.handle(caller, f"/swarm.v1.Routes/{verb}Routes", request.SerializeToString())
        except StatusError as error:
            return error
        return getattr(routes_pb2, f"{verb}RoutesResponse").FromString(raw)

    return call


def sent(view):
    return {item.route.service: item.route for item in Assignments(view).for_node("n1").values() if item.route.id}


def paused(view):
    return {name: [rule.host for rule in route.pauses] for name, route in sent(view).items() if route.pauses}


async def deploy(ask, *specs):
    answer = await ask("bob", "DeployStack", api.DeployStackRequest(name="shop", services=specs))
    assert not isinstance(answer, StatusError), answer


async def test_a_pause_outlasts_deploys_a_rollback_a_restore_and_down(ask, routes, store):
    await deploy(ask, routed("shop_web"))
    await create(ask, routed("blog_web", "blog.test"))
    before = store.snapshot
    assert (await routes("bob", "Pause", target="shop", page=b"\xff%")).urls == [f"https://{HOST}"]
    assert affected_nodes(before, store.snapshot, []) == {"n1"}
    await deploy(ask, routed("shop_web"), routed("shop_api", "api.test"))
    assert paused(store.snapshot) == {"shop_web": [""], "shop_api": [""]}
    await ask("bob", "RollbackStack", api.RollbackStackRequest(id="shop", revision=2))
    assert sent(codec.load(b"".join(codec.dump(store.snapshot))))["shop_web"].pauses[0].page == b"\xff%"
    removal = await ask("bob", "RemoveStack", api.RemoveStackRequest(id="shop"))
    assert "stay paused" in str(removal.warnings)
    assert [pause.stack for pause in (await routes("vera", "List")).pauses] == ["shop"]
    await deploy(ask, routed("shop_next", "next.test"))
    assert paused(store.snapshot)["shop_next"] == [""]
    assert (await routes("bob", "Resume", target="shop")).was_paused
    assert not paused(store.snapshot)
    assert not (await routes("bob", "Resume", target="shop")).was_paused


async def test_a_pause_wakes_the_sessions_of_the_routing_nodes(ask, routes, store):
    await create(ask, routed("shop_web"))
    sessions = Sessions(lambda: 0.0)
    sessions.begin(1)
    session = sessions.open("n1", 1)
    notifier = asyncio.create_task(AssignmentNotifier(store, sessions).run(1))
    await asyncio.sleep(0)
    session.wake.clear()
    await routes("bob", "Pause", target="shop")
    try:
        await asyncio.wait_for(session.wake.wait(), 30)
    finally:
        notifier.cancel()


async def test_a_team_pauses_and_sees_only_its_own(ask, routes, store):
    await configure(ask, web_host="swarm.test")
    await create(ask, routed("shop_web"))
    await create(ask, routed("blog_web", "blog.test"))
    for target in ("blog", "blog.test", "swarm.test", "", "not a name"):
        refused(await routes("bob", "Pause", target=target), NOT_FOUND)
    refused(await routes("alice", "Pause", target="swarm.test"), NOT_FOUND)
    refused(await routes("vera", "Pause", target="shop"), DENIED)
    await routes("alice", "Pause", target="blog.test")
    for target in ("blog", "blog.test"):
        refused(await routes("bob", "Resume", target=target), NOT_FOUND)
    assert not (await routes("bob", "List")).pauses
    assert paused(store.snapshot) == {"blog_web": ["blog.test"]}


async def test_a_shared_host_needs_the_right_to_all_of_its_stacks(ask, routes, store):
    await configure(ask, read_labels=True)
    await ask("alice", "CreateNetwork", api.CreateNetworkRequest(spec={"annotations": {"name": "shop_net"}}))
    await create(ask, member(defining(routed("sso_server", path="/oauth2")), "shop_net"))
    await create(ask, member(using(), "shop_net"))
    assert "sso" not in refused(await routes("bob", "Pause", target=HOST), DENIED)
    await routes("bob", "Pause", target="shop")
    assert paused(store.snapshot) == {"shop_web": [""]}
    await routes("alice", "Pause", target=HOST)
    assert paused(store.snapshot) == {"shop_web": [HOST, ""], "sso_server": [HOST]}


async def test_a_pause_does_not_reach_the_next_owner_of_its_host(ask, routes, store):
    await create(ask, routed("shop_web"))
    await routes("bob", "Pause", target=HOST)
    await ask("bob", "RemoveService", api.RemoveRequest(id="shop_web"))
    await create(ask, routed("blog_web"))
    assert not paused(store.snapshot)
    assert (await routes("bob", "Resume", target=HOST)).was_paused


async def test_a_host_that_would_stay_paused_is_not_resumed(ask, routes):
    spec = routed("shop_web")
    spec.routes[0].hosts.append("b.test")
    spec.routes[0].schemes = spec.routes[0].SCHEMES_HTTP
    await create(ask, spec)
    await routes("bob", "Pause", target="B.test")
    await routes("bob", "Pause", target="shop", allowed_addresses=["10.0.0.0/8"])
    assert "route resume shop" in refused(await routes("bob", "Resume", target="b.test"), REFUSED)
    listed = await routes("bob", "List")
    assert listed.routes[0].judgement.state == "paused"
    assert [(pause.host, pause.allowed_addresses) for pause in listed.pauses] == [("b.test", []), ("", ["10.0.0.0/8"])]


@pytest.mark.parametrize(
    "fields", [{"page": b"x" * (MAX_PAGE_BYTES + 1)}, {"page": b"<\0"}, {"allowed_addresses": ["office"]}]
)
async def test_a_wrong_pause_changes_nothing(ask, routes, store, fields):
    await create(ask, routed("shop_web"))
    refused(await routes("bob", "Pause", target="shop", **fields), INVALID)
    assert not store.snapshot.route_pauses


async def test_nodes_of_the_previous_release_are_sent_no_pause(ask, routes, store):
    await create(ask, routed("shop_web"))
    earlier = copy_of(store.snapshot.cluster)
    earlier.version = "0.7"
    store.put(earlier)
    assert "cluster finalize" in refused(await routes("bob", "Pause", target="shop"), REFUSED)


async def test_events_and_the_audit_log_name_the_stack(ask, routes, store):
    await create(ask, routed("shop_web"))
    await routes("bob", "Pause", target=HOST)
    await routes("bob", "Resume", target="shop")
    events = [ClusterEvent.FromString(line) for entry in store.proposed[-2:] for line in entry.events]
    for event in events:
        describe(event)
    assert [event.message for event in events] == [
        f"the routes of shop were {verb}: {HOST}" for verb in ("paused", "resumed")
    ]
    record = json.loads(b"{%s}" % store.proposed[-2].audit[0])
    assert (record["user"], record["method"], record["objects"][0]["name"]) == ("bob", "PauseRoutes", "shop")


async def test_only_a_stopped_service_holds_no_request(ask, store):
    spec = routed("shop_web")
    await create(ask, spec)
    for change, holds in ((modes.start, True), (modes.stop, False), (modes.start, True)):
        change(spec)
        await ask("bob", "UpdateService", api.UpdateServiceRequest(id="shop_web", spec=spec))
        route = sent(store.snapshot)["shop_web"].route
        assert (not route.HasField("hold")) is holds


@pytest.mark.parametrize("content", [b"", b"x" * (MAX_PAGE_BYTES + 1)], ids=["empty", "large"])
async def test_an_error_page_must_fit_the_proxy(ask, content):
    spec = routed("shop_web")
    spec.routes[0].error_page.file, spec.routes[0].error_page.content = "down.html", content
    assert "error_page" in refused(await create(ask, spec), INVALID)
