"""`x-routes` on top of labels, and what replies say when a path loses a guard."""

import pytest
from swarm_api import control_pb2 as api
from swarm_api.kinds import SERVICE
from swarm_api.routing_pb2 import Route
from swarm_api.syntax.routes import parse_route
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.objects import copy_of

from tests.unit.core.simulated import service_spec
from tests.unit.core.test_routes import HOST, USER
from tests.unit.manager import test_permitted
from tests.unit.manager.checks.test_route_writes import configure, create

store, door, ask = test_permitted.store, test_permitted.door, test_permitted.ask
SLOW = "response_timeout=10m"
DEFINITIONS = {
    "middlewares.staff.basicauth.users": USER,
    "middlewares.office.ipallowlist.sourcerange": "192.0.2.0/24",
    "middlewares.strip.stripprefix.prefixes": "/a",
    "middlewares.add.addprefix.prefix": "/v1",
    "middlewares.frames.headers.framedeny": "true",
    "middlewares.frames.headers.referrerpolicy": "origin",
    "services.web.loadbalancer.server.port": "3000",
}


@pytest.fixture(autouse=True)
async def with_labels(ask):
    await configure(ask, read_labels=True)


def site(routers, *entries, name="app_web"):
    """`routers` has middlewares by path, and each entry is what follows the host in a route's short form."""
    spec, labels = service_spec(name), dict(DEFINITIONS)
    for number, (path, middlewares) in enumerate(routers.items()):
        labels[f"routers.{name}{number}.rule"] = f"Host(`{HOST}`) && PathPrefix(`{path}`)"
        labels[f"routers.{name}{number}.middlewares"] = middlewares
    spec.task.container.labels.update({f"traefik.http.{key}": value for key, value in labels.items()})
    spec.routes.extend(parse_route(HOST + entry) for entry in entries)
    return spec


def served(store):
    """Return each route's path, port and settings."""
    shown = {"basic_auth": "staff", "allowed_addresses": "office", "add_prefix": "add"}
    lines = []
    for effective in route_table(store.snapshot).routes.values():
        route = effective.route
        words = [str(route.port), *(shown[field.name] for field, _ in route.ListFields() if field.name in shown)]
        if route.response_timeout.seconds == 600:
            words.append("slow")
        lines.append(f"{route.path or '/'} {'closed' if effective.closed else ' '.join(words)}")
    return "; ".join(sorted(lines))


async def deploy(ask, *specs, **options):
    return await ask("alice", "DeployStack", api.DeployStackRequest(name="app", services=specs, prune=True, **options))


def losses(reply):
    return [warning.split(":")[0].replace(HOST, "@") for warning in reply.warnings if warning.startswith(HOST)]


@pytest.mark.parametrize(
    ("routers", "entries", "routes"),
    [
        ({"/": "staff,add"}, [f",{SLOW}"], "/ 3000 add staff slow"),
        ({"/": "staff,add"}, [":3000,allowed_addresses=::1"], "/ 3000 add staff office"),
        ({"/": "staff,add"}, [f"/up,{SLOW}"], "/ 3000 add staff; /up 3000 add staff slow"),
        ({"/": "", "/a": "staff"}, [f",{SLOW}"], "/ 3000 slow; /a 3000 staff slow"),
        ({"/": "", "/a": "staff"}, [f"/a/b,{SLOW}"], "/ 3000; /a 3000 staff; /a/b 3000 staff slow"),
        ({"/": ""}, ["/admin,allowed_addresses=::1"], "/ 3000; /admin 3000 office"),
        ({"/a": "staff,strip"}, [f",{SLOW}"], "/a 3000 staff slow"),
        ({"/a": "add"}, [":3000,allowed_addresses=::1"], "/ 3000 office; /a 3000 add office"),
        ({"/": "add"}, [":9000/other"], "/ 3000 add; /other 9000"),
        ({"/": "add", "/a": ""}, [""], "/ 80"),
        ({"/": "staff,add"}, [f":9000,{SLOW}"], "/ 9000 staff slow"),
        ({"/": "staff", "/hook": ""}, ["", ":9000/b"], "/ 80 staff; /b 9000 staff; /hook 80"),
        ({"/": "login@file"}, [f",{SLOW}"], "/ closed"),
        ({"/": "login@file"}, [",allowed_addresses=::1"], "/ 80 office"),
        ({"/": "login@file"}, [""], "/ 80"),
        ({"/": "login@file"}, [f"/upload,{SLOW}"], "/ closed"),
        ({"/": "login@file"}, [f",{SLOW}", "/admin,allowed_addresses=::1"], "/ closed"),
        ({"/": "login@file"}, ["", "/admin,allowed_addresses=::1"], "/ 80; /admin 80 office"),
        ({"/": "login@file"}, ["/a", "/a/b,allowed_addresses=::1"], "/ closed; /a 80; /a/b 80 office"),
        ({"/": "gone"}, [",allowed_addresses=::1"], "/ closed"),
        ({"/": "gone@docker"}, [""], "/ closed"),
        ({"/": "gone"}, [":9000/b"], "/ closed; /b closed"),
        ({"/": "gone"}, ["", "/admin,allowed_addresses=::1"], "/ closed; /admin closed"),
        ({"/": "", "/a": "gone"}, ["/a,allowed_addresses=::1"], "/ 3000; /a closed"),
        ({"/": "gone", "/a": ""}, [":9000/a/b,allowed_addresses=::1"], "/ closed; /a 3000; /a/b 9000 office"),
        ({"/": "gone", "/hook": ""}, [f"/hook,{SLOW}"], "/ closed; /hook 3000 slow"),
    ],
)
async def test_entries_join_labels(ask, store, routers, entries, routes):
    await create(ask, site(routers, *entries))
    assert served(store) == routes


@pytest.mark.parametrize(("middleware", "route"), [("staff", "/ 3000 staff slow"), ("gone", "/ closed")])
async def test_the_entries_of_several_hosts_all_join_their_label(ask, store, middleware, route):
    spec, hosts = site({"/": middleware}), [f"{name}.example.com" for name in "abcdef"]
    spec.task.container.labels["traefik.http.routers.app_web0.rule"] = "||".join(f"Host(`{host}`)" for host in hosts)
    spec.routes.extend(parse_route(f"{host},{SLOW}") for host in hosts)
    await create(ask, spec)
    assert served(store).split("; ") == [route] * len(hosts)


async def test_a_closed_route_keeps_the_certificate_of_its_entry(ask, store):
    await create(ask, site({"/": "gone"}, ",cluster_certificate"))
    (effective,) = route_table(store.snapshot).routes.values()
    assert effective.closed
    assert effective.route.cluster_certificate


async def test_an_entry_replaces_lists_whole_and_headers_by_name(ask, store):
    await create(
        ask, site({"/": "office,frames"}, ",allowed_addresses=::1,response_headers.X-Frame-Options=SAMEORIGIN")
    )
    (route,) = (effective.route for effective in route_table(store.snapshot).routes.values())
    assert (route.allowed_addresses, route.schemes) == (["::1"], Route.SCHEMES_BOTH)
    assert dict(route.response_headers) == {"X-Frame-Options": "SAMEORIGIN", "referrer-policy": "origin"}


async def test_entries_of_an_earlier_release_take_only_guards_until_they_change(ask, store):
    spec = site({"/": "staff,add"}, f",{SLOW}")
    await deploy(ask, spec)
    stored = copy_of(store.snapshot.named(SERVICE, "app_web"))
    stored.ClearField("routes_add_to_labels")
    store.put(stored)
    spec.task.container.image = "app:2"
    await deploy(ask, spec)
    assert served(store) == "/ 80 staff slow"
    spec.routes[0].compress = True
    await deploy(ask, spec)
    assert served(store) == "/ 3000 add staff slow"


@pytest.mark.parametrize(
    ("specs", "lost"),
    [
        ([site({"/": "", "/admin": "staff,office"}, f",{SLOW}")], []),
        ([site({"/": "staff,office"})], []),
        ([site({"/other": ""})], []),
        ([site({"/": "", "/admin": "login@file"})], []),
        ([site({"/": "", "/admin": "office"})], ["@/admin loses its password"]),
        ([site({"/": "staff"})], ["@/admin loses its list of allowed addresses"]),
        ([site({}, "")], ["@/admin loses its password and its list of allowed addresses"]),
        (
            [site({"/admin": "staff,office"}), site({}, "/admin/x,allowed_addresses=::1", name="app_api")],
            ["@/admin/x loses its password"],
        ),
    ],
)
async def test_a_plan_names_the_paths_that_lose_a_guard(ask, specs, lost):
    await deploy(ask, site({"/": "", "/admin": "staff,office"}))
    assert losses(await deploy(ask, *specs, dry_run=True)) == lost
    assert losses(await deploy(ask, *specs)) == lost
    assert losses(await deploy(ask, *specs)) == []


async def test_a_plan_says_that_an_entry_is_wider_than_a_guard(ask):
    reply = await deploy(ask, site({"/a": "staff"}, f",{SLOW}"))
    assert f"guards /a; x-routes admit everyone to the rest of {HOST}." in str(reply.warnings)


@pytest.mark.parametrize(("middleware", "is_closed"), [("login", True), ("login@file", False)])
async def test_a_plan_calls_a_route_closed_only_if_no_entry_replaces_it(ask, middleware, is_closed):
    reply = await deploy(ask, site({"/": middleware}, ""))
    assert (f"{HOST} is closed" in str(reply.warnings)) == is_closed


async def test_a_plan_says_that_a_closed_route_opens(ask):
    await deploy(ask, site({"/": "login@file"}))
    assert losses(await deploy(ask, site({"/": "login@file"}, ""))) == ["@ is no longer closed"]


@pytest.mark.parametrize(
    ("method", "message"),
    [
        ("UpdateService", api.UpdateServiceRequest(id="app_web", rollback=True)),
        ("RollbackStack", api.RollbackStackRequest(id="app")),
        ("RemoveService", api.RemoveRequest(id="app_web")),
        ("PreviewServiceChange", api.PreviewServiceChangeRequest(id="app_web", remove=True)),
    ],
)
async def test_every_way_to_lose_a_guard_says_so(ask, method, message):
    for middleware in ("", "staff"):
        await deploy(ask, site({"/admin": middleware}), site({}, "", name="app_front"))
    assert losses(await ask("alice", method, message)) == ["@/admin loses its password"]


async def test_turning_labels_off_names_the_guards_that_they_gave(ask):
    await deploy(ask, site({"/": "staff"}, f",{SLOW}"))
    assert losses(await configure(ask, read_labels=False)) == ["@ loses its password"]
