"""The Images service: relays images from clients to nodes, and from node to node.

Nothing is kept on the way: a manager passes on as much as the slower side takes.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, asynccontextmanager

from swarm_api.images_pb2 import (
    CopyImageRequest,
    CopyImageResponse,
    ImageOnNode,
    LoadImageRequest,
    LoadImageResponse,
    RemoveImageRequest,
    SaveImageRequest,
    SaveImageResponse,
)
from swarm_api.kinds import NODE
from swarm_api.objects_pb2 import Node
from swarm_api.types_pb2 import NodeState

from swarm_manager.containers.fan_out import FanOut
from swarm_manager.containers.use_audit import Record, UseAudit
from swarm_manager.control.permitted import described, find, require
from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, answer_of, serialized
from swarm_manager.errors import BadRequestError, ManagerError, RefusedError
from swarm_manager.store.interface import Store
from swarm_manager.store.lookup import shown_name

AT_ONCE = 3  # nodes that an image is copied to: they share the line of the one that has it


class ImageRpcs:
    """Every RPC of images.proto."""

    def __init__(self, store: Store, nodes: NodeCalls, record: Record) -> None:
        self._store = store
        self._nodes = nodes
        self._audit = UseAudit(store, record)

    async def LoadImage(self, requests: AsyncIterator[LoadImageRequest]) -> AsyncIterator[bytes]:
        """Put an image into a node's engine."""
        first = await anext(requests, LoadImageRequest())
        if not first.image.name:
            raise BadRequestError("which image? the first request names it")
        async with (
            self._recorded_node(first.image, "load image into") as node,
            aclosing(self._nodes.call(node.id, "LoadImage", serialized(first, requests))) as answers,
        ):
            async for answer in answers:
                yield answer

    async def SaveImage(self, request: SaveImageRequest) -> AsyncIterator[bytes]:
        """What the node's engine writes for the image."""
        async with (
            self._recorded_node(request.image, "save image from") as node,
            aclosing(self._nodes.call(node.id, "SaveImage", serialized(request))) as answers,
        ):
            async for answer in answers:
                yield answer

    async def CopyImage(self, request: CopyImageRequest) -> AsyncIterator[CopyImageResponse]:
        """Copy an image from one node to others."""
        async with self._recorded_node(request.image, "copy image from") as source:
            view = self._store.snapshot
            if request.node_ids:
                targets = [_ready_node(view, node_id).id for node_id in request.node_ids]
            else:
                targets = [node.id for node in view.nodes.values() if _is_ready(node)]
            image = ImageOnNode(node_id=source.id, name=request.image.name, id=request.image.id)
            others = [node_id for node_id in targets if node_id != source.id]
            async with aclosing(self._copies(image, others)) as copies:
                async for copied in copies:
                    yield copied

    async def RemoveImage(self, request: RemoveImageRequest) -> bytes:
        """Remove an image from a node, unless a service has it: without a registry, the node could not get it back."""
        name = request.image.name.removesuffix(":latest")
        if not name:
            raise BadRequestError("which image? the request names it")
        async with self._recorded_node(request.image, "remove image from") as node:
            view = self._store.snapshot
            for service in view.services.values():
                if not service.pending_delete and service.spec.task.container.image.removesuffix(":latest") == name:
                    raise RefusedError(f"The image {name} is in use by {described(view, service)}.")
            return await answer_of(self._nodes, node.id, "RemoveImage", request)

    def _copies(self, image: ImageOnNode, node_ids: list[str]) -> AsyncGenerator[CopyImageResponse]:
        """Copy an image to several nodes; an answer as each is done."""
        turns = asyncio.Semaphore(AT_ONCE)
        parts: FanOut[CopyImageResponse] = FanOut(self._store, self._nodes)

        async def copy_to(node_id: str) -> None:
            async with turns:
                error = await _copy(parts, image, node_id)
            await parts.send(CopyImageResponse(node_id=node_id, error=error))

        for node_id in node_ids:
            parts.start(copy_to, node_id)
        return parts.answers()

    @asynccontextmanager
    async def _recorded_node(self, image: ImageOnNode, verb: str) -> AsyncIterator[Node]:
        """The node that the image is about; the audit log has who uses it."""
        node = _ready_node(await self._store.catch_up(), image.node_id)
        async with self._audit.recorded(node, verb=verb, program=image.name):
            yield node


async def _copy(parts: FanOut[CopyImageResponse], image: ImageOnNode, node_id: str) -> str:
    """Copy an image to one node; why that failed, or nothing."""
    is_lacking = asyncio.Event()

    async def data() -> AsyncIterator[LoadImageRequest]:
        await is_lacking.wait()
        async with parts.call(image.node_id, "SaveImage", SaveImageRequest(image=image)) as saved:
            async for part in saved:
                yield LoadImageRequest(data=SaveImageResponse.FromString(part).data)

    wanted = LoadImageRequest(image=ImageOnNode(node_id=node_id, name=image.name, id=image.id))
    try:
        async with parts.call(node_id, "LoadImage", wanted, data()) as answers:
            async for answer in answers:
                if LoadImageResponse.FromString(answer).is_there:
                    return ""
                is_lacking.set()
    except ManagerError as error:
        return str(error)
    return "The node did not say whether it has the image."


def _ready_node(view: View, text: str) -> Node:
    """The node that the text names, if the caller may update it and it can be asked."""
    node = find(view, NODE, text)
    require(view, ["update"], "node", permission_name(node))
    if not _is_ready(node):
        raise RefusedError(f"Node {shown_name(node)} is not ready.")
    return node


def _is_ready(node: Node) -> bool:
    return node.status.state == NodeState.NODE_STATE_READY
