"""Which route answers where labels and `x-routes` share a host, from the specs to the proxy's map."""

from typing import Any

import pytest
from swarm_api.routing_pb2 import Route, RoutingConfig
from swarm_api.specs_pb2 import ServiceSpec
from swarm_manager.core.routes.table import EffectiveRoute, route_table
from swarm_worker.core.proxy.matching import map_files

from tests.unit.core.simulated import service_spec
from tests.unit.core.test_routes import HOST, configure, running, sent

GUARDED = {"allowed_addresses": ["10.0.0.0/8"]}


def with_labels(path: str, middleware: str) -> ServiceSpec:
    spec = service_spec("shop_labels")
    labels = spec.annotations.labels
    labels["traefik.http.routers.site.rule"] = f"Host(`{HOST}`) && PathPrefix(`{path}`)"
    labels["traefik.http.middlewares.office.ipallowlist.sourcerange"] = "192.168.0.0/16"
    if middleware:
        labels["traefik.http.routers.site.middlewares"] = middleware
    return spec


def answering(path: str, *specs: ServiceSpec) -> EffectiveRoute:
    swarm = running(*specs)
    configure(swarm, RoutingConfig(read_labels=True))
    backends = dict(line.split() for line in map_files(sent(swarm))["routes.map"].splitlines())
    key = max(filter(f"https:{HOST}{path}?".startswith, backends), key=len)
    return route_table(swarm.snapshot).routes[backends[key]]


@pytest.mark.parametrize(
    ("path", "middleware", "entry", "winner"),
    [
        ("/", "", {"path": "/admin", **GUARDED}, "shop_entry"),
        ("/", "office", {"path": "/admin", **GUARDED}, "shop_entry"),
        ("/", "", {"path": "/admin"}, "shop_entry"),
        ("/admin", "", GUARDED, "shop_entry"),
        ("/admin", "", {"basic_auth": {"secret": "missing"}}, "shop_entry"),
        ("/admin", "", {"max_body_bytes": 1000}, "shop_labels"),
        ("/admin", "office", {"priority": 1000}, "shop_labels"),
        ("/admin", "login@file", {"priority": 1000, **GUARDED}, "shop_labels"),
        ("/", "login@file", {"path": "/admin"}, "shop_labels"),
    ],
)
def test_neither_kind_uncovers_the_other(path: str, middleware: str, entry: dict[str, Any], winner: str) -> None:
    spec = service_spec("shop_entry")
    spec.routes.add(hosts=[HOST], **entry)
    assert answering("/admin/users", spec, with_labels(path, middleware)).service == winner


def test_an_exact_entry_leaves_the_guard_of_the_paths_below() -> None:
    spec = with_labels("/admin", "office")
    spec.routes.add(hosts=[HOST])
    spec.routes.add(hosts=[HOST], path="/admin", path_match=Route.PATH_MATCH_EXACT)
    assert answering("/admin/users", spec).route.allowed_addresses
