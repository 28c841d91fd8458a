"""The Registries service: adds the logins that the caller may use, and has a node's engine ask the registry."""

import asyncio
from contextlib import suppress

from google.protobuf.message import Message
from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.images.image_names import is_digest, is_registry, listed_name, parse_image, pinned_name
from swarm_api.images_pb2 import ImageOnNode
from swarm_api.kinds import NODE
from swarm_api.naming import name_error
from swarm_api.objects_pb2 import Node
from swarm_api.registries_pb2 import CheckLoginRequest, PublishImageRequest, ResolveImageRequest, ResolveImageResponse
from swarm_api.spec.validation_container import image_problems
from swarm_api.states import has_engine
from swarm_api.types_pb2 import NODE_ROLE_MANAGER, Remedy

from swarm_manager.control.checks.follow_checks import require_own_service
from swarm_manager.control.permitted import find, require
from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.access.pulled_images import noting_services, pulling_service
from swarm_manager.core.access.registries import is_insecure, login_of, source_of, sources_of
from swarm_manager.core.cluster.image_users import nodes_of_service
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, answer_of
from swarm_manager.errors import BadRequestError, RefusedError
from swarm_manager.relay import image_sources
from swarm_manager.relay.use_audit import Record, UseAudit
from swarm_manager.rpc.auth import method
from swarm_manager.rpc.authorization import grants
from swarm_manager.store.interface import Store

_BRING_TIMEOUT_S = 600.0  # for each node; its task resumes the transfer


class RegistryRpcs:
    """The RPCs of registries.proto that a node answers."""

    def __init__(self, store: Store, nodes: NodeCalls, record: Record) -> None:
        self._store = store
        self._nodes = nodes
        self._audit = UseAudit(store, record)

    async def CheckLogin(self, request: CheckLoginRequest) -> bytes:
        """Whether a registry accepts a login."""
        view, login = await self._store.catch_up(), request.login
        if not is_registry(login.host):
            raise BadRequestError(f"{login.host!r} is not a registry: write HOST[:PORT], such as registry.example.com")
        login.insecure = is_insecure(view, login.host)
        return await self._recorded(self._trusted_node(view), request, "check login from", login.host)

    async def ResolveImage(self, request: ResolveImageRequest) -> bytes:
        """The digest that an image has in its registry."""
        view = await self._store.catch_up()
        added = ResolveImageResponse()
        users = nodes_of_service(view, request.service) if request.pull and request.service else []
        if not request.service:
            request.service = pulling_service(view, grants(view), request.image)
            added.note_for.extend(noting_services(grants(view), request.image))
        require_image_for(view, request.service, request.image)
        request.sources.CopyFrom(sources_of(view, request.service, request.image))
        for source in request.sources.sources:
            if request.login.password and source.host == parse_image(request.image).registry:
                source.username, source.password = request.login.username, request.login.password
        if request.pull:
            answer = await self._recorded(self._trusted_node(view), request, "pull image to", request.image)
        else:
            answer = await answer_of(self._nodes, self._trusted_node(view).id, method(), request)
        added.MergeFromString(answer)
        if users and is_digest(added.digest):
            added.warnings.extend(await self._bring(view, users, request, added.digest))
        return added.SerializeToString()

    async def _bring(self, view: View, users: list[Node], pulled: ResolveImageRequest, digest: str) -> list[str]:
        """Pass a pulled image on from the manager to these nodes. Return a warning for each that lacks it."""
        holder, name = self._trusted_node(view), listed_name(pinned_name(pulled.image, digest))
        image_id = (await image_sources.survey(self._nodes, [holder.id], name)).get(holder.id)
        by_digest = ResolveImageRequest(image=name, pull=True, sources=sources_of(view, pulled.service, pulled.image))
        turns = asyncio.Semaphore(image_sources.READERS_OF_HOLDER)

        async def fetch(node: Node) -> None:
            if image_id and node.description.platform == holder.description.platform:
                with suppress(*image_sources.NODE_ERRORS):  # some layers come only from a registry
                    wanted = ImageOnNode(node_id=node.id, name=name, id=image_id)
                    await image_sources.bring(view, self._nodes, [holder.id], wanted)
                    return
            await answer_of(self._nodes, node.id, "ResolveImage", by_digest)

        async def warnings_of(node: Node) -> list[str]:
            try:
                async with turns, asyncio.timeout(_BRING_TIMEOUT_S):
                    await fetch(node)
            except image_sources.NODE_ERRORS as error:
                why = str(error)[:MAX_PROBLEM_LENGTH] or image_sources.NO_ANSWER
                return [f"Node {view.name_of_node(node.id)} gets {pulled.image} only when a task needs it. {why}"]
            return []

        outcomes = await asyncio.gather(*(warnings_of(node) for node in users if node.id != holder.id))
        return [warning for warnings in outcomes for warning in warnings]

    async def PublishImage(self, request: PublishImageRequest) -> bytes:
        """Send an image from a node to its registry."""
        view = await self._store.catch_up()
        require_image_for(view, request.service, request.image)
        node, host = find(view, NODE, request.node_id), parse_image(request.image).registry
        require(view, ["update"], "node", permission_name(node))
        if (login := login_of(view, request.service, host)) is not None:
            require(view, ["use"], "secret", permission_name(login))  # services are given it for reading only
        request.registry.CopyFrom(source_of(view, request.service, host))
        return await self._recorded(node, request, "push image from", request.image)

    async def _recorded(self, node: Node, request: Message, verb: str, what: str) -> bytes:
        async with self._audit.recorded(node, verb=verb, program=what):
            return await answer_of(self._nodes, node.id, method(), request)

    def _trusted_node(self, view: View) -> Node:
        return trusted_node(view, self._store.raft.node_id)


def trusted_node(view: View, own_id: str) -> Node:
    """A manager's node, at best this one: it has all logins already, and a worker could lie about a digest."""
    found = [node for node in working_nodes(view) if node.role == NODE_ROLE_MANAGER]
    if not found:
        raise RefusedError(
            "No manager has an engine that could ask the registry",
            Remedy(
                action="Check the state of the managers' nodes.", cli="'swarm-cli node ls' says why", rpc="ListNodes"
            ),
        )
    return min(found, key=lambda node: (node.id != own_id, node.id))


def require_image_for(view: View, service: str, *images: str) -> None:
    """Raise a ManagerError unless the names are valid, and the caller may choose the image of this service."""
    require(view, ["update", "create"], "service", service)
    require_own_service(view, service)
    problems = (
        problem.replace("task.container.image", "The image") for one in images for problem in image_problems(one)
    )
    if problem := name_error(service, "service") or next(problems, ""):
        raise BadRequestError(problem)


def working_nodes(view: View) -> list[Node]:
    """The nodes that are ready and have an engine."""
    return list(filter(has_engine, view.nodes.values()))
