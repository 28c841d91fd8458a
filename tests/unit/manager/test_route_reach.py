"""What Traefik's labels do to other services: guards without a host, and names with two definitions."""

import pytest
from swarm_api import control_pb2 as api
from swarm_api.kinds import SERVICE
from swarm_manager.core.certificates.needs import needs_of
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.objects import copy_of

from tests.unit.core.simulated import service_spec
from tests.unit.core.test_routes import USER
from tests.unit.manager import test_permitted
from tests.unit.manager.checks.test_route_writes import configure, create

store, door, ask = test_permitted.store, test_permitted.door, test_permitted.ask
STAFF = {"middlewares.staff.basicauth.users": USER}


def labelled(name, router="", definitions=STAFF, **options):
    spec = service_spec(name)
    labels = definitions | {f"routers.{router or name}.{key}": value for key, value in options.items()}
    spec.task.container.labels.update({f"traefik.http.{key}": value for key, value in labels.items()})
    return spec


def gate(name="shop_gate", **options):
    return labelled(name, **{"rule": "PathPrefix(`/admin`)", "middlewares": "staff", "priority": "99"} | options)


async def deploy(ask, who, *specs, **options):
    reply = await ask(who, "DeployStack", api.DeployStackRequest(name="shop", services=specs, **options))
    return " ".join(reply.warnings)


def on_host(store, host="blog.test"):
    """Return the services by falling priority."""
    routes = [route for route in route_table(store.snapshot).routes.values() if host in route.route.hosts]
    routes.sort(key=lambda route: -route.route.priority)
    return ["closed" if route.closed else route.service for route in routes]


@pytest.fixture(autouse=True)
async def blog(ask):
    await configure(ask, read_labels=True)
    await create(ask, labelled("blog_site", rule="Host(`blog.test`)"))


async def test_an_admins_guard_applies_to_all_stacks_until_a_lesser_user_changes_it(ask, store):
    assert "guards /admin on the hosts of other stacks: blog." in await deploy(ask, "alice", gate(), dry_run=True)
    await deploy(ask, "alice", gate())
    await deploy(ask, "bob", gate())
    assert on_host(store) == ["shop_gate", "blog_site"]
    assert needs_of(store.snapshot)["blog.test"].owner == "blog_site"
    warnings = await deploy(ask, "bob", gate(priority="100"))
    assert "loses a guard" in warnings
    assert "no effect on the hosts of other stacks" in warnings
    assert on_host(store) == ["blog_site"]


async def test_an_unchanged_deploy_grants_the_reach_and_scaling_does_not(ask, store):
    spec = gate()
    await deploy(ask, "bob", spec)
    stored = copy_of(store.snapshot.named(SERVICE, "shop_gate"))
    stored.spec.replicated.replicas = spec.replicated.replicas = 4
    await ask("alice", "UpdateService", api.UpdateServiceRequest(id=stored.id, spec=stored.spec))
    assert on_host(store) == ["blog_site"]
    await deploy(ask, "alice", spec)
    assert on_host(store) == ["shop_gate", "blog_site"]


@pytest.mark.parametrize(
    "options",
    [
        {"rule": "PathPrefix(/admin"},
        {"rule": "Unknown(`a`)"},
        {"rule": "HostRegexp(`.+`)", "middlewares": "secure@file"},
        {"entrypoints": "internal"},
        {"middlewares": ""},
        {"priority": "1"},
    ],
)
async def test_other_routers_leave_other_stacks_alone(ask, store, options):
    await deploy(ask, "alice", gate(**options))
    assert on_host(store) == ["blog_site"]


async def test_a_lesser_user_still_adds_routes_under_the_guard(ask, store):
    await create(ask, gate("edge_gate"))
    await deploy(ask, "bob", labelled("shop_a", rule="Host(`shop.test`)"))
    warnings = await deploy(ask, "bob", labelled("shop_b", rule="Host(`shop.test`) && Path(`/b`)"))
    assert "takes requests for shop.test/admin" in warnings
    assert on_host(store, "shop.test") == ["edge_gate", "shop_b", "shop_a"]


async def test_a_lesser_user_cannot_close_the_guard_with_a_namesake(ask):
    await deploy(ask, "alice", gate())
    refusal = await create(ask, labelled("shop_a", "shop_gate", rule="Host(`shop.test`)"), "bob")
    assert "applies to all stacks" in str(refusal)


@pytest.mark.parametrize(("who", "first"), [("alice", "blog_gate"), ("bob", "blog_site")])
async def test_a_router_with_two_definitions_is_served_behind_guards(ask, store, who, first):
    await create(ask, gate("blog_gate", priority="1"))
    assert "Traefik would drop" in await deploy(ask, who, labelled("shop_a", "blog_site", rule="Host(`shop.test`)"))
    assert on_host(store)[0] == first
    assert "shop_a" in on_host(store, "shop.test")


async def test_a_guard_with_two_definitions_closes_only_within_a_stack(ask, store):
    office = {"middlewares.staff.ipallowlist.sourcerange": "192.0.2.0/24"}
    await deploy(ask, "alice", gate(rule="Host(`shop.test`)", definitions=office))
    assert on_host(store, "shop.test") == ["shop_gate"]
    assert "define the middleware staff differently" in await deploy(ask, "alice", labelled("shop_a"))
    assert on_host(store, "shop.test") == ["closed"]


async def test_a_router_with_two_definitions_does_not_replace_a_guard_of_its_service(ask, store):
    spec = labelled("shop_a", "blog_site", rule="Host(`shop.test`)", priority="100")
    spec.task.container.labels.update(gate(rule="Host(`shop.test`)").task.container.labels)
    await deploy(ask, "alice", spec)
    assert on_host(store, "shop.test") == ["closed"]
