"""Which routes people may declare and see, through the real door."""

import asyncio
from typing import Any

import grpc
import pytest
from swarm_api import control_pb2 as api
from swarm_api.routes_pb2 import ListRoutesRequest, ListRoutesResponse
from swarm_api.routing_pb2 import RoutingConfig
from swarm_api.specs_pb2 import ServiceSpec
from swarm_manager.core.overview.route_problems import route_problems
from swarm_manager.core.routes.table import route_table
from swarm_manager.rpc import auth
from swarm_manager.rpc.door import Door
from swarm_manager.rpc.status import StatusError

from tests.unit.core.simulated import service_spec
from tests.unit.core.test_route_authentication import defining, member, using
from tests.unit.core.test_routes import HOST, USER, labelled, routed, router
from tests.unit.manager import test_permitted
from tests.unit.manager.stores import MemoryStore
from tests.unit.manager.test_permitted import Ask, person, refused, role

store, door, ask = test_permitted.store, test_permitted.door, test_permitted.ask
REFUSED, DENIED = grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.PERMISSION_DENIED


async def create(ask: Ask, spec: ServiceSpec, who: str = "alice") -> Any:
    return await ask(who, "CreateService", api.CreateServiceRequest(spec=spec))


async def configure(ask: Ask, **settings: Any) -> Any:
    spec = (await ask("alice", "GetCluster", api.GetClusterRequest())).cluster.spec
    spec.routing.CopyFrom(RoutingConfig(**settings))
    return await ask("alice", "UpdateCluster", api.UpdateClusterRequest(spec=spec))


def served(store: MemoryStore) -> list[str]:
    return sorted(route.service for route in route_table(store.snapshot).routes.values())


async def test_a_host_name_belongs_to_one_namespace(ask: Ask, store: MemoryStore) -> None:
    await configure(ask, read_labels=True)
    await create(ask, labelled("blog_web"))
    for spec in (routed("shop_web", path="/api"), routed("shop_web", "*.example.com"), labelled("shop_web")):
        assert "a service that you may not see, and only" in refused(await create(ask, spec, "bob"), REFUSED)
    assert "of the web page belongs to" in refused(await configure(ask, read_labels=True, web_host=HOST), REFUSED)
    assert "already a route of service blog_web" in refused(await create(ask, routed("blog_api")), REFUSED)
    await create(ask, routed("blog_api", path="/api"))
    assert served(store) == ["blog_api", "blog_web"]


async def test_a_namespace_cannot_begin_to_authenticate_the_visitors_of_others(ask: Ask) -> None:
    await configure(ask, read_labels=True)
    await ask("alice", "CreateNetwork", api.CreateNetworkRequest(spec={"annotations": {"name": "shop_net"}}))
    await create(ask, member(using("blog_web"), "shop_net"))
    rival = member(defining(service_spec("shop_server")), "shop_net")
    assert "authenticates the visitors" in refused(await create(ask, rival, "bob"), DENIED)
    assert (await create(ask, member(defining(service_spec("sso_server")), "shop_net"))).service.id
    assert "authenticates the visitors" in refused(await create(ask, rival, "bob"), DENIED)


async def test_asking_a_service_gives_no_right_to_its_hosts(ask: Ask, store: MemoryStore) -> None:
    await configure(ask, read_labels=True)
    await ask("alice", "CreateNetwork", api.CreateNetworkRequest(spec={"annotations": {"name": "shop_net"}}))
    await create(ask, member(defining(routed("sso_server", path="/oauth2")), "shop_net"))
    assert "share its host name" in refused(await create(ask, member(using(), "shop_net"), "bob"), DENIED)
    await create(ask, member(using(), "shop_net"))
    assert served(store) == ["shop_web", "sso_server"]


async def test_a_removal_does_not_leave_visitors_to_a_namesake(ask: Ask) -> None:
    await configure(ask, read_labels=True)
    await ask("alice", "CreateNetwork", api.CreateNetworkRequest(spec={"annotations": {"name": "shop_net"}}))
    for spec in (defining(service_spec("shop_server")), using(), defining(service_spec("blog_server"))):
        await create(ask, member(spec, "shop_net"))
    assert "a namesake" in refused(await ask("alice", "RemoveService", api.RemoveRequest(id="shop_server")), REFUSED)


async def test_one_of_simultaneous_claims_wins(ask: Ask) -> None:
    answers = await asyncio.gather(*(create(ask, routed(f"site{number}")) for number in range(4)))
    assert sum(isinstance(answer, StatusError) for answer in answers) == 3


async def test_a_rollback_takes_no_host_name_back(ask: Ask) -> None:
    await create(ask, routed("first"))
    await ask("alice", "UpdateService", api.UpdateServiceRequest(id="first", spec=routed("first", "new.example.com")))
    await create(ask, routed("second"))
    answer = await ask("alice", "UpdateService", api.UpdateServiceRequest(id="first", rollback=True))
    assert "of service first belongs to service second" in refused(answer, REFUSED)


async def test_a_deploy_replaces_a_router_and_moves_a_host_name(ask: Ask, store: MemoryStore) -> None:
    for spec in (router("app_traefik"), routed("app_old"), routed("app_new")):
        await ask("alice", "DeployStack", api.DeployStackRequest(name="app", services=[spec], prune=True))
    assert served(store) == ["app_new"]


@pytest.mark.parametrize("specs", [(routed("web"), router("traefik")), (router("traefik"), routed("web"))])
async def test_routes_and_their_published_port_refuse_each_other(ask: Ask, specs: tuple[ServiceSpec, ...]) -> None:
    await create(ask, specs[0])
    assert "Port 443 cannot both be published by service traefik" in refused(await create(ask, specs[1]), REFUSED)


async def test_replies_say_when_labels_make_no_open_route(ask: Ask, store: MemoryStore) -> None:
    spec = labelled("app_web")
    spec.annotations.labels["traefik.http.routers.site.middlewares"] = "login@file"
    plan = api.DeployStackRequest(name="app", services=[spec], dry_run=True)
    assert "labels are off" in str((await ask("alice", "DeployStack", plan)).warnings)
    await configure(ask, read_labels=True)
    assert sum("closed" in warning for warning in (await create(ask, spec)).warnings) == 1
    assert "proxy stops" in str((await create(ask, router("traefik"))).warnings)
    assert "left to service traefik" in str((await create(ask, labelled("other"))).warnings)
    await ask("alice", "RemoveService", api.RemoveRequest(id="traefik"))
    assert served(store) == ["app_web"]


async def test_a_route_keeps_its_secret_and_follows_its_versions(ask: Ask, store: MemoryStore) -> None:
    def users() -> list[str]:
        return [user for route in route_table(store.snapshot).routes.values() for user in route.route.basic_auth.users]

    request = api.DeployStackRequest(name="shop", services=[routed("shop_web")])
    request.services[0].routes[0].basic_auth.secret = "blog_secret"
    refused(await ask("bob", "DeployStack", request), grpc.StatusCode.NOT_FOUND)
    request.services[0].routes[0].basic_auth.secret = request.secrets.add().annotations.name = "shop_users"
    request.prune = True
    for line in (USER, f"jo{USER}"):
        request.secrets[0].data = line.encode()
        assert (await ask("bob", "DeployStack", request)).changes
        assert users() == [line]
    previous = (await ask("bob", "GetStackHistory", api.GetRequest(id="shop"))).revisions[1].number
    assert (await ask("bob", "RollbackStack", api.RollbackStackRequest(id="shop", revision=previous))).changes
    assert users() == [USER]
    assert "in use by shop_web" in refused(
        await ask("bob", "RemoveSecret", api.RemoveRequest(id="shop_users")), REFUSED
    )


async def test_tasks_outside_the_overlays_cannot_be_routed(ask: Ask) -> None:
    spec = routed("web")
    spec.task.networks.add(target="none")
    assert "use an overlay network" in refused(await create(ask, spec), REFUSED)


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        ({"http_port": 443}, "both HTTP and HTTPS"),
        ({"http_port": 22}, "for ssh"),
        ({"https_port": 70_000}, "ports are from"),
        ({"trusted_proxies": ["fe80::1%a\nb"]}, "cannot be a proxy"),
        ({"constraints": ["edge"]}, "not of the form"),
        ({"web_host": "*.example.com"}, "wildcard"),
    ],
)
async def test_bad_settings_are_refused(ask: Ask, settings: dict[str, Any], words: str) -> None:
    assert words in str(await configure(ask, **settings))


async def test_people_list_the_routes_of_their_services(ask: Ask, door: Door) -> None:
    async def urls(who: str, *names: str) -> list[str]:
        caller, request = auth.Caller(auth.USER, who), ListRoutesRequest(names=names)
        raw = await door.handle(caller, "/swarm.v1.Routes/ListRoutes", request.SerializeToString())
        return [url for route in ListRoutesResponse.FromString(raw).routes for url in route.urls]

    await configure(ask, https_port=4443, web_host="swarm.example.com")
    await create(ask, routed("shop_web", path="/api"))
    await create(ask, routed("blog_web", "blog.example.com"))
    url = f"https://{HOST}:4443/api"
    assert len(await urls("alice")) == 3
    assert await urls("vera") == await urls("alice", url) == await urls("alice", "shop_web", "unknown") == [url]


async def test_a_router_stops_only_routes_that_its_deployer_may_change(ask: Ask, store: MemoryStore) -> None:
    await configure(ask, read_labels=True)
    await create(ask, labelled("shop_web"))
    await create(ask, labelled("blog_web", "blog.example.com"))
    refusal = refused(await create(ask, router("shop_traefik"), "bob"), DENIED)
    assert "would stop the routes of a service that you may not see" in refusal
    assert served(store) == ["blog_web", "shop_web"]
    await ask("alice", "RemoveService", api.RemoveRequest(id="blog_web"))
    assert "proxy stops" in str((await create(ask, router("shop_traefik"), "bob")).warnings)


async def test_routing_settings_need_the_permission_for_the_policy(ask: Ask, store: MemoryStore) -> None:
    store.put(role("tuner", "get,update cluster"), role("warden", "update policy"))
    store.put(person("tom", "tuner"), person("wanda", "tuner", "warden"))
    request = api.UpdateClusterRequest(spec=(await configure(ask)).cluster.spec)
    request.spec.routing.trusted_proxies.append("10.0.0.0/8")
    assert "policy" in refused(await ask("tom", "UpdateCluster", request), DENIED)
    assert (await ask("wanda", "UpdateCluster", request)).cluster.spec.routing == request.spec.routing


@pytest.mark.parametrize("option", [{"certificate_secret": "blog_secret"}, {"basic_auth": {"secret": "blog_secret"}}])
async def test_a_route_needs_the_use_of_its_secret(ask: Ask, store: MemoryStore, option: dict[str, Any]) -> None:
    store.put(person("rita", "deployer@shop", "viewer@blog"), person("dora", "deployer@shop", "deployer@blog"))
    spec = routed("shop_web")
    spec.routes.add(hosts=["admin.example.com"], **option)
    refusal = refused(await create(ask, spec, "rita"), DENIED)
    assert "may not use" in refusal
    assert "blog_secret" in refusal
    assert (await create(ask, spec, "dora")).service.id


@pytest.mark.parametrize("host", [HOST, "*.example.com"])
async def test_an_inner_namespace_cannot_share_a_host_of_the_outer(ask: Ask, store: MemoryStore, host: str) -> None:
    store.put(person("erik", "deployer@shop_eu"))
    await create(ask, routed("shop_web"))
    inner = routed("shop_eu", host, path="/login")
    assert "may not update" in refused(await create(ask, inner, "erik"), DENIED)
    assert (await create(ask, inner, "bob")).service.id


@pytest.mark.parametrize("enable", [{}, {"Traefik.Enable": "true"}])
async def test_the_first_route_of_a_rule_warns_unless_it_is_enabled(ask: Ask, enable: dict[str, str]) -> None:
    await configure(ask, read_labels=True)
    spec = service_spec("web")
    spec.annotations.labels.update({"traefik.http.routers.web.rule": f"Host(`{HOST}`)", **enable})
    created = await create(ask, spec)
    assert (f"make {HOST} public" in str(created.warnings)) == (not enable)
    spec.task.container.image = "app:2"
    updated = await ask("alice", "UpdateService", api.UpdateServiceRequest(id="web", spec=spec))
    assert "public" not in str(updated.warnings)


def enabled(name: str, value: str = "true") -> ServiceSpec:
    spec = labelled(name, f"{name.replace('_', '-')}.example.com")
    spec.annotations.labels["traefik.enable"] = value
    return spec


def unenabled_titles(store: MemoryStore) -> list[str]:
    problems = (finding.problem for finding in route_problems(store.snapshot, 0))
    return [problem.title for problem in problems if problem.kind == "route_unenabled"]


async def test_a_rule_needs_its_label_once_another_service_is_enabled(ask: Ask, store: MemoryStore) -> None:
    await configure(ask, read_labels=True)
    await create(ask, enabled("blog_web"))
    said = refused(await create(ask, labelled("shop_tool"), "bob"), REFUSED)
    assert 'traefik.enable: "false"' in said
    assert "blog_web" not in said
    await create(ask, enabled("shop_tool", "false"), "bob")
    opening = api.UpdateServiceRequest(id="shop_tool", spec=labelled("shop_tool"))
    assert "traefik.enable" in refused(await ask("bob", "UpdateService", opening), REFUSED)
    assert served(store) == ["blog_web"]


async def test_a_rule_that_serves_stays_and_scales_until_its_next_deploy(ask: Ask, store: MemoryStore) -> None:
    await configure(ask, read_labels=True)
    spec = labelled("tool")
    await create(ask, spec)
    assert unenabled_titles(store) == []
    await create(ask, enabled("site"))
    assert served(store) == ["site", "tool"]
    assert unenabled_titles(store) == [f"{HOST} may not be meant to be public"]
    spec.replicated.replicas = 3
    assert (await ask("alice", "UpdateService", api.UpdateServiceRequest(id="tool", spec=spec))).service.id
    spec.task.container.image = "app:2"
    refused(await ask("alice", "UpdateService", api.UpdateServiceRequest(id="tool", spec=spec)), REFUSED)
    spec.annotations.labels["traefik.enable"] = "true"
    assert (await ask("alice", "UpdateService", api.UpdateServiceRequest(id="tool", spec=spec))).service.id
    assert unenabled_titles(store) == []


async def test_removing_the_old_router_opens_no_rule_that_it_has_ignored(ask: Ask, store: MemoryStore) -> None:
    await configure(ask, read_labels=True)
    for spec in (router("traefik"), enabled("site"), labelled("tool")):
        assert (await create(ask, spec)).service.id
    said = refused(await ask("alice", "RemoveService", api.RemoveRequest(id="traefik")), REFUSED)
    assert "rule of service tool" in said
    assert served(store) == []
