"""A host name that passes from one namespace to another."""

import pytest
from swarm_api import control_pb2 as api
from swarm_api.routing_pb2 import Route
from swarm_manager.core.access.changes import state_after
from swarm_manager.core.certificates.needs import ACME, needs_of
from swarm_manager.core.overview.route_status import route_statuses
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.objects import AUTOMATIC_ROLLBACK, copy_of
from swarm_manager.store.change_sets import ChangeSetBuilder

from tests.unit.core import test_routes
from tests.unit.core.test_routes import HOST, labelled
from tests.unit.manager import test_permitted
from tests.unit.manager.checks.test_route_writes import DENIED, REFUSED, configure, create, served
from tests.unit.manager.test_permitted import refused

store, door, ask = test_permitted.store, test_permitted.door, test_permitted.ask


def routed(name, host=HOST, **settings):
    spec = test_routes.routed(name, host)
    spec.routes[0].MergeFrom(Route(**settings))
    return spec


async def update(ask, spec, who="alice"):
    return await ask(who, "UpdateService", api.UpdateServiceRequest(id=spec.annotations.name, spec=spec))


async def test_a_higher_priority_takes_all_paths_until_it_goes(ask, store):
    await configure(ask, read_labels=True)
    await create(ask, labelled("blue_web"))
    await create(ask, routed("blue_api", path="/api", priority=9))
    assert "blue_api for it stand by" in str((await create(ask, routed("green_web", priority=1))).warnings)
    assert (served(store), needs_of(store.snapshot)[HOST].origin) == (["green_web"], ACME)
    assert [status.judgement.state for status in route_statuses(store.snapshot, 0)].count("standby") == 2
    await ask("alice", "RemoveService", api.RemoveRequest(id="green_web"))
    assert served(store) == ["blue_api", "blue_web"]


async def test_only_who_may_update_the_holder_takes_its_host(ask, store):
    await create(ask, routed("blog_web"))
    assert "may not update" in refused(await create(ask, routed("shop_web", priority=1), "bob"), DENIED)
    await create(ask, routed("shop_web", priority=1))
    await update(ask, routed("blog_web", priority=2))
    refused(await update(ask, routed("shop_web", priority=3), "bob"), DENIED)
    assert (await update(ask, routed("shop_web"), "bob")).service.id
    assert served(store) == ["blog_web"]


@pytest.mark.parametrize(
    "spec",
    [
        routed("green_web"),
        routed("green_web", priority=1),
        routed("green_web", path="/api", priority=2),
        routed("green_web", "*.example.com", priority=2),
    ],
)
async def test_nothing_else_takes_a_host(ask, spec):
    await create(ask, routed("blue_web", priority=1))
    refused(await create(ask, spec), REFUSED)


async def test_the_web_page_keeps_its_host(ask):
    await configure(ask, web_host=HOST)
    assert "belongs to the web page" in refused(await create(ask, routed("green_web", priority=1)), REFUSED)


async def test_an_automatic_rollback_takes_no_host_back(ask, store):
    created = (await create(ask, routed("blue_web", priority=1))).service
    await create(ask, routed("green_web", priority=2))
    blue = copy_of(store.snapshot.services[created.id])
    blue.previous_spec.CopyFrom(blue.spec)
    blue.spec.routes[0].priority, blue.spec_changed_by = 3, AUTOMATIC_ROLLBACK
    changes = ChangeSetBuilder()
    changes.update(blue)
    table = route_table(state_after(store.snapshot, changes.change_set))
    assert [route.service for route in table.routes.values()] == ["green_web"]


async def test_a_lost_certificate_or_guard_is_announced(ask):
    await create(ask, routed("blue_web", allowed_addresses=["192.0.2.0/24"]))
    warnings = str((await create(ask, routed("green_web", priority=1, cluster_certificate=True))).warnings)
    assert "does not keep its certificate" in warnings
    assert "addresses" in warnings
