"""A release includes how it is reached, and what a deploy removes goes when it has succeeded."""

import asyncio
from contextlib import closing

import pytest
from swarm_api.control_pb2 import RemoveStackRequest, RollbackStackRequest, UpdateServiceRequest
from swarm_api.kinds import NETWORK
from swarm_manager.control.references import users_of
from swarm_manager.core.overview.route_status import route_statuses
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.times import SECOND_NS

from tests.unit.orchestrate.reached_stack import ReachedStack

pytestmark = pytest.mark.rest

OFFICE = "192.0.2.0/24"


@pytest.fixture
def stack(request, tmp_path):
    with closing(asyncio.new_event_loop()) as loop:
        yield ReachedStack(tmp_path, loop, new_leaders=hasattr(request, "param"))


def app(image, *routes, **keys):
    return {"image": image, **({"x-routes": list(routes)} if routes else {}), **keys}


def guarded(host, **keys):
    return {"host": host, "allowed_addresses": [OFFICE], **keys}


def blocked(**services):
    """Let the services wait for one that does not start."""
    return {
        "gate": app("hangs:80"),
        **{name: {**keys, "depends_on": {"gate": {"condition": "service_healthy"}}} for name, keys in services.items()},
    }


def steps(stack):
    """Yield after each plan and each report of half a minute."""
    for _ in range(30):
        yield
        while stack.plan() or stack.step_workers():
            yield
        stack.now_ns += SECOND_NS


FIRST = {"web": app("web:80", "a.test", ports=["8000:80"]), "api": app("old:80", "old.test", ports=["8001:80"])}
SECOND = {"site": app("site:80", "a.test", ports=["8000:80"]), "api": app("new:80", "new.test", ports=["8002:80"])}


def assert_first_serves(stack):
    assert stack.at_host("a.test") == stack.at_port(8000) == {"web"}
    assert stack.at_host("old.test") == stack.at_port(8001) == {"old"}


def assert_only_second_serves(stack):
    assert stack.at_host("a.test") == stack.at_port(8000) == {"site"}
    assert stack.at_host("new.test") == stack.at_port(8002) == {"new"}
    assert stack.at_host("old.test") == stack.at_port(8001) == set()
    assert "s_web" not in stack.names()


@pytest.fixture
def stalled(stack):
    stack.up(FIRST)
    stack.up(blocked(**SECOND))
    return stack


def test_a_stalled_deploy_adds_at_once_and_removes_when_it_succeeds(stalled):
    assert_first_serves(stalled)
    assert stalled.at_host("new.test") == stalled.at_port(8002) == {"old"}
    for task in stalled.tasks_with("web:80") + stalled.tasks_with("old:80"):
        stalled.end_task(task)
    stalled.settle()
    assert_first_serves(stalled)
    stalled.worker.stuck.clear()
    stalled.settle()
    assert_only_second_serves(stalled)


@pytest.mark.parametrize("stack", ["a new leader for each plan"], indirect=True)
def test_further_deploys_keep_it_until_one_succeeds(stalled):
    stalled.up(blocked(**SECOND))
    assert_first_serves(stalled)
    stalled.up(blocked(third=SECOND["site"], api=app("newer:80")))
    assert_first_serves(stalled)
    stalled.deploy(SECOND)
    for _ in steps(stalled):
        assert stalled.at_host("a.test")
        assert stalled.at_port(8000)
        if stalled.has_converged("s_site") and stalled.has_converged("s_api"):
            break
    assert_only_second_serves(stalled)


def test_a_rollback_keeps_the_tasks_of_the_pruned_service(stalled):
    tasks = stalled.tasks_with("web:80")
    stalled.request(RollbackStackRequest(id="s"))
    for _ in steps(stalled):
        assert_first_serves(stalled)
    assert stalled.tasks_with("web:80") == tasks
    assert stalled.names() == {"s_web", "s_api"}
    assert stalled.at_host("new.test") == stalled.at_port(8002) == set()


def test_a_pruned_name_can_come_back_in_another_mode(stalled):
    stalled.up({"web": app("all:80", "a.test", deploy={"mode": "global"})})
    assert stalled.at_host("a.test") == {"all"}


def test_down_takes_the_pruned_service_along(stalled):
    file = {"services": [{"name": f"s_{name}"} for name in blocked(**SECOND)]}
    stalled.request(RemoveStackRequest(id="s", as_project=True, file=file))
    assert stalled.at_host("a.test") == stalled.at_port(8001) == set()
    stalled.settle()
    assert not stalled.snapshot.services
    assert stalled.snapshot.named(NETWORK, "s_default") is None


def test_a_deploy_that_only_removes_acts_at_once(stack):
    stack.up(FIRST)
    stack.deploy({"api": app("old:80")})
    assert stack.names() == {"s_api"}
    assert stack.at_host("old.test") == stack.at_port(8001) == set()


def test_an_automatic_rollback_is_no_success(stack):
    stack.up(FIRST)
    stack.up({"api": app("crashes:80", deploy={"update_config": {"failure_action": "rollback"}})})
    assert_first_serves(stack)


def test_a_renamed_service_serves_until_its_heir_listens(stack):
    stack.up({"web": FIRST["web"]})
    stack.listen("web:80", 80)
    stack.worker.stuck.add("site:80")
    stack.up({"site": SECOND["site"]})
    stack.listen("site:80")
    stack.settle()
    assert stack.at_host("a.test") == stack.at_port(8000) == {"web"}
    assert not stack.has_converged("s_site")
    stack.listen("site:80", 80)
    stack.settle()
    assert stack.at_host("a.test") == stack.at_port(8000) == {"site"}
    assert stack.names() == {"s_site"}


def test_a_lone_update_removes_when_it_has_succeeded(stack):
    stack.up(FIRST)
    for image, answers in (("crashes:80", {"old"}), ("new:80", set())):
        spec = copy_of(stack.service("s_api").spec)
        spec.task.container.image = image
        spec.ClearField("routes")
        spec.ClearField("endpoint")
        stack.request(UpdateServiceRequest(id="s_api", spec=spec))
        stack.settle()
        assert stack.at_host("old.test") == stack.at_port(8001) == answers


@pytest.mark.parametrize("published", ["8000:", ""])
def test_each_task_is_reached_at_the_port_of_its_release(stack, published):
    deploy = {"replicas": 2, "update_config": {"order": "start-first"}}
    stack.up({"web": app("old:80", {"hosts": ["b.test", "a.test"]}, ports=[f"{published}80"], deploy=deploy)})
    number = stack.service("s_web").endpoint.ports[0].published_port
    stack.deploy({"web": app("new:81", "a.test", ports=[f"{published}81"], deploy=deploy)})
    seen = set()
    for _ in steps(stack):
        assert stack.at_host("a.test") == stack.at_port(number)
        seen.add(" ".join(sorted(stack.at_port(number))))
        if "old" in stack.at_port(number):
            assert stack.at_host("b.test") == {"old"}
    assert seen == {"old", "new old", "new"}


def test_a_slot_falls_back_to_its_network_names_port_and_files(stack):
    def release(image, network, port):
        (stack.folder / "app.conf").write_text(network)
        (stack.folder / "pages").mkdir(exist_ok=True)
        (stack.folder / "pages" / "index").write_text(network)
        web = app(image, "a.test", ports=[f"8000:{port}"], networks={network: {"aliases": ["www"]}}, secrets=["key"])
        web["volumes"] = ["./app.conf:/app.conf:ro", "./pages:/pages:ro"]
        stack.deploy({"web": web}, networks={network: {}}, secrets={"key": {"file": "app.conf"}})

    def files():
        items = stack.worker.assignments.values()
        return sorted(filter(None, (item.config.data or item.secret.data for item in items)))

    release("old:80", "first", 80)
    stack.settle()
    names, old_files = stack.at_name("s_first", "www"), files()
    assert list(names.values()) == [{"old"}]
    assert len(old_files) == 3
    for network in ("second", "third", "fourth"):
        (before,) = stack.tasks_with("old:80")
        release("crashes:80", network, 81)
        stack.plan()
        for _ in steps(stack):
            assert users_of(stack.snapshot, stack.snapshot.named(NETWORK, "s_first").id)
        assert stack.tasks_with("old:80")[0].id != before.id
        assert stack.at_host("a.test") == stack.at_port(8000) == {"old"}
        assert stack.at_name("s_first", "www") == stack.at_name("s_first", "web") == names
        assert files() == old_files
    release("new:81", "last", 81)
    stack.settle()
    assert len(stack.service("s_web").endpoint.virtual_ips) == 1


def test_a_task_in_the_hosts_network_serves_until_the_release_without_it_starts(stack):
    stack.allow_everything()
    stack.up({"web": app("old:81", "a.test:81", network_mode="host")})
    stack.up(blocked(web=app("new:80", "a.test")))
    (status,) = route_statuses(stack.snapshot, stack.now_ns)
    assert [target.address for target in status.targets if target.serving] == ["192.168.0.1:81"]


def subnet(name, cidr="10.77.0.0/24"):
    return {"networks": {name: {"ipam": {"config": [{"subnet": cidr}]}}}}


NEEDS = {
    "host port": ({"ports": [{"target": 80, "published": 8000, "mode": "host"}]}, {}),
    "volume": ({"volumes": ["data:/data"]}, {"volumes": {"data": {}}}),
    "room": ({"deploy": {"resources": {"reservations": {"memory": "5g"}}}}, {}),
    "address": ({"networks": {"default": {"ipv4_address": "10.77.0.9"}}}, subnet("default")),
    "free addresses": ({"scale": 6}, subnet("default", "10.77.0.0/28")),
    "name": ({"networks": {"default": {"aliases": ["web"]}}}, {}),
}


@pytest.mark.parametrize("need", NEEDS)
def test_a_pruned_service_gives_up_what_the_new_release_needs(stack, need):
    keys, sections = NEEDS[need]
    stack.up({"web": app("old:80", **keys), "other": app("other:80", network_mode="none")}, **sections)
    assert stack.has_converged("s_web")
    stack.up({"gate": app("hangs:80", network_mode="none"), "site": app("new:80", **keys)}, **sections)
    assert stack.has_converged("s_site")
    assert stack.names() == {"s_gate", "s_site", "s_other"}


def test_a_renamed_network_gets_its_subnet(stack):
    stack.up({name: app("old:80", networks=["one"]) for name in ("web", "api")}, **subnet("one"))
    stack.up({"api": app("new:80", networks=["two"])}, **subnet("two"))
    stack.settle()
    assert stack.has_converged("s_api")


def test_a_task_that_fits_nowhere_displaces_nothing(stack):
    stack.up(FIRST)
    stack.up({"site": SECOND["site"] | {"deploy": {"resources": {"reservations": {"memory": "50g"}}}}})
    assert_first_serves(stack)


def test_routes_and_an_own_router_can_take_each_others_port(stack):
    stack.up({"router": app("router:80", ports=["80:80"])})
    stack.up({"gate": app("hangs:80"), "web": app("web:80", "a.test")})
    assert stack.at_host("a.test") == {"web"}
    assert stack.at_port(80) == set()
    stack.up({"gate": app("hangs:80"), "router": app("router:80", ports=["80:80"])})
    assert stack.at_port(80) == {"router"}


@pytest.mark.parametrize(
    ("before", "name", "after", "answers"),
    [
        ([guarded("a.test")], "web", ["b.test"], {OFFICE}),
        ([guarded("a.test")], "site", ["a.test"], {OFFICE}),
        (["a.test", guarded("a.test", path="/admin")], "site", ["a.test"], {OFFICE}),
        (["a.test"], "web", [guarded("b.test")], {OFFICE}),
        (["a.test"], "site", [guarded("a.test")], {OFFICE}),
        ([guarded("a.test", allowed_addresses=["0.0.0.0/0"])], "site", [guarded("a.test")], {OFFICE}),
        (["a.test/admin", guarded("a.test")], "web", [guarded("a.test")], {OFFICE}),
        (["a.test"], "site", ["a.test", guarded("a.test", path="/admin")], {OFFICE}),
        (["a.test"], "web", ["b.test", guarded("b.test", path="/admin")], set()),
    ],
)
def test_guards_stay_and_new_ones_act_at_once(stack, before, name, after, answers):
    stack.up({"web": app("old:80", *before)})
    stack.deploy(blocked(**{name: app("new:80", *after)}))
    assert stack.at_host("a.test", "/admin") == answers
    stack.settle()
    assert stack.at_host("a.test", "/admin") == answers


def test_a_kept_route_outlives_the_labels_of_its_guard(stack):
    router = {"traefik.http.routers.web.rule": "Host(`a.test`)", "traefik.http.routers.web.middlewares": "office"}
    router |= {"traefik.enable": "true", "traefik.http.routers.web.tls": "true"}
    middleware = {"traefik.enable": "true", "traefik.http.middlewares.office.ipallowlist.sourcerange": OFFICE}
    cluster = copy_of(stack.snapshot.cluster)
    cluster.spec.routing.read_labels = True
    stack.put(cluster)
    stack.up({"web": app("old:80", labels=router), "api": app("api:80", labels=middleware)})
    stack.up(blocked(api=app("api:80")))
    assert stack.at_host("a.test") == {OFFICE}
