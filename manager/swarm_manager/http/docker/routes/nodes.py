"""Swarm mode's nodes."""

from http import HTTPStatus

from swarm_api.control_pb2 import (
    GetRequest,
    ListRequest,
    RemoveNodeRequest,
    UpdateNodeRequest,
)
from swarm_api.ids import new_id
from swarm_api.objects_pb2 import Node

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.answers import Response, empty_answer, json_answer, list_answer
from swarm_manager.http.docker.call import Call, not_found_as
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import CONTROL
from swarm_manager.http.docker.swarm_lookups import (
    based_on,
    conflicts_out_of_sequence,
)
from swarm_manager.http.docker.translate.swarm_objects import (
    NODE_SPEC,
    node_json,
)
from swarm_manager.http.docker.translate.tables import read

routes = Routes()


@routes.get("/nodes")
async def list_nodes(call: Call) -> Response:
    """List the nodes that pass the filters."""
    filters = call.filters("id", "name", "label", "node.label", "role", "membership")
    nodes = call.in_turns(map(node_json, (await call.ask(CONTROL.ListNodes, ListRequest())).nodes))
    return await list_answer(
        call,
        [
            node
            async for node in nodes
            if filters.begins("id", node["ID"])
            and filters.begins("name", node["Description"]["Hostname"], node["Spec"].get("Name", ""))
            and filters.labels(node["Description"]["Engine"].get("Labels", {}))
            and filters.labels(node["Spec"]["Labels"], "node.label")
            and filters.equals("role", node["Spec"]["Role"])
            and filters.equals("membership", "accepted")
        ],
    )


@routes.get("/nodes/{id}", differs="A node in maintenance shows as paused. Has no `TLSInfo` or plugins.")
async def inspect_node(call: Call) -> Response:
    """Describe a node."""
    return json_answer(node_json(await _find(call)))


@routes.post("/nodes/{id}/update")
async def update_node(call: Call) -> Response:
    """Change a node's name, labels, role or availability."""
    body, node = await call.body(), await _find(call)
    if not (body.text("Role") and body.text("Availability")):
        raise BadRequestError("A node's spec needs both Role and Availability")
    read(NODE_SPEC, body, node.spec)
    request = UpdateNodeRequest(id=node.id, version=based_on(call), spec=node.spec, request_id=new_id())
    with conflicts_out_of_sequence():
        await call.ask(CONTROL.UpdateNode, request)
    return empty_answer(HTTPStatus.OK)


@routes.delete("/nodes/{id}")
async def remove_node(call: Call) -> Response:
    """Remove a node."""
    node = await _find(call)
    await call.ask(CONTROL.RemoveNode, RemoveNodeRequest(id=node.id, force=call.flag("force"), request_id=new_id()))
    return empty_answer(HTTPStatus.OK)


async def _find(call: Call) -> Node:
    with not_found_as(f"node {call.path('id')} not found"):
        return (await call.ask(CONTROL.GetNode, GetRequest(id=call.path("id")))).node
