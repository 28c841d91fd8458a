"""Networks: list, inspect, create, remove."""

from http import HTTPStatus

from swarm_api.control_pb2 import CreateNetworkRequest, GetRequest, ListRequest, RemoveRequest
from swarm_api.objects_pb2 import Network
from swarm_api.standalone_pb2 import ListContainersRequest
from swarm_api.states import is_standalone

from swarm_manager.http.docker.answers import Response, empty_answer, json_answer, list_answer
from swarm_manager.http.docker.call import Call, not_found_as
from swarm_manager.http.docker.containers import networks_applied
from swarm_manager.http.docker.errors import DockerError
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import CONTROL, STANDALONE
from swarm_manager.http.docker.translate.container_networks import members_json
from swarm_manager.http.docker.translate.networks import FILTERS, engine_networks, network_json, network_spec, passes

routes = Routes()


async def cluster_networks(call: Call) -> list[Network]:
    """Return the networks that are not being removed."""
    listed = await call.ask(CONTROL.ListNetworks, ListRequest())
    return [network for network in listed.networks if not network.pending_delete]


async def named_network(call: Call) -> Network:
    """Return the network of the route's path."""
    missing = f"network {call.path('id')} not found"
    with not_found_as(missing):
        network = (await call.ask(CONTROL.GetNetwork, GetRequest(id=call.path("id")))).network
    if network.pending_delete or call.text("scope") not in ("", network_json(network)["Scope"]):
        raise DockerError(HTTPStatus.NOT_FOUND, missing)
    return network


async def _used_ids(call: Call) -> set[str]:
    """Return the ids of the engines' own networks, and of those with a service or a running container."""
    containers = (await call.ask(STANDALONE.ListContainers, ListContainersRequest())).containers
    services = (await call.ask(CONTROL.ListServices, ListRequest())).services
    specs = [container.task.spec for container in containers]
    specs += [service.spec.task for service in services if not is_standalone(service)]
    joined = {attachment.target for spec in specs for attachment in spec.networks}
    return joined | {network["Id"] for network in engine_networks()}


@routes.get("/networks", differs="Lists the cluster's networks, and `bridge`, `host` and `none` once.")
async def list_networks(call: Call) -> Response:
    """List the networks that pass the filters."""
    filters = call.filters(*FILTERS)
    networks = [network_json(network) async for network in call.in_turns(await cluster_networks(call))]
    networks += engine_networks()
    if (wants_dangling := filters.flag("dangling")) is not None:
        used = await _used_ids(call)
        networks = [network for network in networks if wants_dangling != (network["Id"] in used or network["Ingress"])]
    return await list_answer(call, (network for network in networks if passes(network, filters)))


@routes.get("/networks/{id}", differs="Has the containers of all nodes. Settings without effect read back, too.")
async def inspect_network(call: Call) -> Response:
    """Describe a network."""
    for builtin in engine_networks():
        if call.path("id") in (builtin["Name"], builtin["Id"], builtin["Id"][:12]):
            return json_answer(builtin)
    network = await named_network(call)
    members = {}
    if network.endpoints:
        members = members_json(network, (await call.ask(STANDALONE.ListContainers, ListContainersRequest())).containers)
    return json_answer(network_json(network) | {"Containers": members})


@routes.post("/networks/create", differs="A bridge becomes an overlay. A name is never given twice.")
async def create_network(call: Call) -> Response:
    """Create a network."""
    spec, warnings = network_spec(await call.body())
    network = (await call.ask(CONTROL.CreateNetwork, CreateNetworkRequest(spec=spec, needs_subnet=True))).network
    await networks_applied(call, [network.id])
    return json_answer({"Id": network.id, "Warning": " ".join(warnings)}, HTTPStatus.CREATED)


@routes.delete("/networks/{id}", differs="A stopped container keeps its networks from being removed.")
async def remove_network(call: Call) -> Response:
    """Remove a network that nothing uses."""
    await call.ask(CONTROL.RemoveNetwork, RemoveRequest(id=(await named_network(call)).id))
    return empty_answer()
