"""Changes of a container in place: its name, its limits, its networks."""

from contextlib import suppress
from http import HTTPStatus

from swarm_api.defaults import ENGINE_NETWORKS
from swarm_api.ids import hex_id
from swarm_api.standalone_pb2 import UpdateContainerRequest

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.answers import Response, empty_answer, json_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.containers import (
    find_container,
    known_to_nodes,
    named_container,
    networks_applied,
    settled,
)
from swarm_manager.http.docker.routes.networks import named_network
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import STANDALONE
from swarm_manager.http.docker.translate.container_endpoints import notes_after_connect
from swarm_manager.http.docker.translate.container_networks import attachment, link_aliases
from swarm_manager.http.docker.translate.container_settings import update_request
from swarm_manager.http.docker.translate.containers import spec_of
from swarm_manager.rpc.status import StatusError

routes = Routes()

_UNSUPPORTED = ("MacAddress", "DriverOpts", "LinkLocalIPs", "GwPriority")


def _engine_network(call: Call) -> str:
    """Return the name of the path's network if it is one of the engines' own, or nothing."""
    return next((name for name in ENGINE_NETWORKS if call.path("id") in (name, hex_id(name))), "")


async def _update(call: Call, request: UpdateContainerRequest, undo: UpdateContainerRequest | None = None) -> list[str]:
    """Make a change, and undo it if the node refuses: left in the spec, it would fail all later changes."""
    change = await call.ask(STANDALONE.UpdateContainer, request)
    try:
        container = await settled(call, change.id)
    except StatusError:
        if undo is not None:
            with suppress(StatusError):
                await _update(call, undo)
        raise
    if container.state == container.STATE_RUNNING:
        if request.disconnect:
            await networks_applied(call, [request.disconnect])
        else:
            await known_to_nodes(call, container)
    return list(change.warnings)


@routes.post("/containers/{id}/rename", differs="Not for the tasks of services.")
async def rename_container(call: Call) -> Response:
    """Give a container another name."""
    if not (name := call.text("name").removeprefix("/")):
        raise BadRequestError("The parameter 'name' must have the container's new name")
    await _update(call, UpdateContainerRequest(container=(await named_container(call)).id, name=name))
    return empty_answer()


@routes.post("/containers/{id}/update", differs="Changes memory, processors, processes and the restart policy.")
async def update_container(call: Call) -> Response:
    """Change a container's limits or its restart policy."""
    body, container = await call.body(), await named_container(call)
    before = spec_of(container)
    request = update_request(body, before)
    request.container = container.id
    undo = UpdateContainerRequest(
        container=container.id,
        resources=before.resources,
        restart=before.restart,
        cpu_shares=before.container.cpu_shares,
        cpuset_cpus=before.container.cpuset_cpus,
        memory_swap_bytes=before.container.memory_swap_bytes,
        client_data=before.standalone.client_data,
    )
    return json_answer({"Warnings": [*body.warnings(), *await _update(call, request, undo)]})


@routes.post(
    "/networks/{id}/connect",
    differs="`bridge` and `none` only before the first start. Links hold in all of the container's networks, and stay.",
)
async def connect_container(call: Call) -> Response:
    """Have a container join a network."""
    body = await call.body()
    container, endpoint = await find_container(call, body.text("Container")), body.child("EndpointConfig")
    if target := _engine_network(call):
        request = UpdateContainerRequest(container=container.id, connect=attachment(target, endpoint))
        body.refuse_unread("Links", *_UNSUPPORTED)
        await _update(call, request)
        return empty_answer(HTTPStatus.OK)
    network = await named_network(call)
    joined = attachment(network.id, endpoint)
    notes = notes_after_connect(spec_of(container), network, endpoint, joined)
    request = UpdateContainerRequest(container=container.id, connect=joined, client_data=notes)
    linked = spec_of(container).container.dns_config.aliases  # compose repeats the links for each network
    for alias, name in link_aliases(endpoint).items():
        if linked.get(alias) != name:
            request.dns_aliases[alias] = name
    body.refuse_unread(*_UNSUPPORTED)
    was_connected = any(known.target == network.id for known in spec_of(container).networks)
    undo = None if was_connected else UpdateContainerRequest(container=container.id, disconnect=network.id)
    await _update(call, request, undo)
    return empty_answer(HTTPStatus.OK)


@routes.post(
    "/networks/{id}/disconnect",
    differs="`bridge` and `none` only before the first start, which is refused until it is connected to that again.",
)
async def disconnect_container(call: Call) -> Response:
    """Have a container leave a network."""
    body = await call.body()
    container = await find_container(call, body.text("Container"))
    target = _engine_network(call) or (await named_network(call)).id
    await _update(call, UpdateContainerRequest(container=container.id, disconnect=target))
    return empty_answer(HTTPStatus.OK)
