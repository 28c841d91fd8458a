"""What is common to all namespaces tells nothing of another one, and no label reaches into it."""

# ruff: noqa: F811 - fixtures are imported

from contextlib import aclosing

import pytest
from swarm_api import control_pb2 as api
from swarm_api.alerts_pb2 import ListAlertsRequest
from swarm_api.events_pb2 import ReadEventsRequest
from swarm_api.naming import STACK_LABEL
from swarm_api.overview_pb2 import WatchOverviewRequest
from swarm_api.specs_pb2 import PRIVILEGE_POLICY_RESTRICTED
from swarm_api.types_pb2 import NODE_STATE_READY, Mount
from swarm_manager.core.alerts.ledger import alerting_of
from swarm_manager.core.state.objects import copy_of
from swarm_manager.rpc.auth import USER, Caller

from tests.unit.manager.in_process_manager import RULES
from tests.unit.manager.test_permitted import NAMESPACES, ask, door, refused, store  # noqa: F401


@pytest.mark.parametrize("noun", ["Network", "Secret", "Config", "Volume", "Service"])
async def test_the_label_of_another_stack_is_refused(ask, noun):
    request = getattr(api, f"Create{noun}Request")()
    request.spec.annotations.name = "shop_new"
    if noun in ("Secret", "Config"):
        request.spec.data = b"x"
    if noun == "Service":
        request.spec.task.container.image = "app:1"
        request.spec.replicated.replicas = 1
    request.spec.annotations.labels[STACK_LABEL] = "blog"
    assert "may not update stack blog" in refused(await ask("bob", f"Create{noun}", request))
    request.spec.annotations.labels[STACK_LABEL] = "shop"
    assert not isinstance(await ask("bob", f"Create{noun}", request), Exception)


@pytest.mark.parametrize("stack", ["blog", "{{.Service.Labels.of}}"])
async def test_a_mount_cannot_give_it_to_a_volume(ask, stack):
    request = api.CreateServiceRequest(spec={"annotations": {"name": "shop_new", "labels": {"of": "blog"}}})
    request.spec.replicated.replicas = 1
    container = request.spec.task.container
    container.image = "app:1"
    container.mounts.add(type=Mount.TYPE_VOLUME, source="shop_data", target="/d", volume_labels={STACK_LABEL: stack})
    assert "may not update stack" in refused(await ask("bob", "CreateService", request))


def leave_traces(store):
    """Mention both namespaces wherever all users read."""
    view = store.snapshot
    node, settings, volume = map(copy_of, (view.nodes["n1"], view.cluster, view.volumes["volume-shop"]))
    node.status.state = NODE_STATE_READY
    machine, alerting = node.description, alerting_of(view)
    machine.images.add(names=["app:1", "blog-same:1"], id=bytes(32))
    machine.images.add(names=["blog-web:latest"], id=bytes([1] * 32))
    volume.data.add(node_id="n1", users=["shop_service/1", "blog_service/1"])
    for name in NAMESPACES:
        problem = f"This node has no interface eth9 for the network {name}_network: correct its option."
        machine.network_problems.append(problem)
        machine.plain_containers.add(network_id=f"network-{name}", names=[f"{name}-tool"])
        machine.leaving_networks.append(f"network-{name}")
        machine.network_faults.network_ids.append(f"network-{name}")
        settings.spec.namespace_policies.add(namespace=name, policy=PRIVILEGE_POLICY_RESTRICTED)
        alerting.open.add(kind="network", reason=problem)
    machine.proxy_problem = " ".join(f"The route for {name}.test is closed: {name} is bad." for name in NAMESPACES)
    service = copy_of(view.services["service-shop"])
    service.spec.routes.add(hosts=["shop.test"], port=80)
    store.put(node, settings, volume, alerting, service)


async def first_answer(door, user, rpc, request):
    (path,) = (path for path in RULES if path.endswith(f"/{rpc}"))
    call = (Caller(USER, user, fingerprint=f"of {user}", proof=b"a certificate"), path, request.SerializeToString())
    if not rpc.startswith(("Watch", "Read")):
        return await door.handle(*call)
    async with aclosing(door.stream(*call)) as answers:
        return await anext(answers)


READS = {
    "GetNode": api.GetRequest(id="n1"),
    "ListNodes": api.ListRequest(),
    "ListVolumes": api.ListRequest(),
    "GetInfo": api.GetInfoRequest(),
    "GetCluster": api.GetClusterRequest(),
    "ListAlerts": ListAlertsRequest(),
    "ReadEvents": ReadEventsRequest(tail=100),
    "WatchOverview": WatchOverviewRequest(),
}


@pytest.mark.parametrize("rpc", READS)
async def test_an_answer_names_only_the_own_namespace(store, door, rpc):
    leave_traces(store)
    limited = await first_answer(door, "vera", rpc, READS[rpc])
    assert b"blog" not in limited
    assert b"shop" in limited
    assert b"blog" in await first_answer(door, "alice", rpc, READS[rpc])


async def test_a_node_shows_the_own_images_and_hosts(store, ask):
    leave_traces(store)
    node = (await ask("vera", "GetNode", api.GetRequest(id="n1"))).node
    assert [list(image.names) for image in node.description.images] == [["app:1"]]
    assert "The route for shop.test is closed" in node.description.proxy_problem


async def test_the_alert_of_a_node_names_only_the_own_services(store, door):
    alerting = alerting_of(store.snapshot)
    alerting.open.add(kind="node_down", down_services=["blog_service", "shop_service"])
    store.put(alerting)
    limited = await first_answer(door, "vera", "ListAlerts", ListAlertsRequest())
    assert b"Down because of it: shop_service." in limited
    assert b"blog" not in limited
