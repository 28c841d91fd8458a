"""The Images service: decides which node gets which image from where. The layers go from node to node."""

import asyncio
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import AbstractAsyncContextManager, aclosing, asynccontextmanager, nullcontext
from itertools import chain
from math import inf
from weakref import WeakValueDictionary

from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.images.checks import present_check
from swarm_api.images.image_names import (
    SPARE_PREFIX,
    all_names,
    digest_in,
    is_digest,
    listed_name,
    local_name,
    needed_images,
    pinned_name,
)
from swarm_api.images.listing import ID_PREFIX, short_name, shown_names
from swarm_api.images.notes import noted_name
from swarm_api.images_pb2 import (
    CheckedImage,
    CheckImagesRequest,
    DownloadImageRequest,
    FindImageRequest,
    FindImageResponse,
    ImageNames,
    ImageOnNode,
    ImageProgress,
    ImageRemoval,
    ImportImageRequest,
    InspectImageRequest,
    ListImagesRequest,
    MeasureStorageRequest,
    NodeImages,
    NodeStorage,
    PruneBuildCacheRequest,
    RemoveImageRequest,
    RemoveImagesRequest,
    SpreadImageRequest,
    UploadImageRequest,
    UploadImageResponse,
)
from swarm_api.kinds import NODE, SERVICE
from swarm_api.node_images_pb2 import FetchImageRequest, OfferImageRequest
from swarm_api.objects_pb2 import Node
from swarm_api.runtime.background_tasks import SharedTasks
from swarm_api.spec.platforms import can_run, platform_names, platforms_in
from swarm_api.states import has_engine
from swarm_api.types_pb2 import NodeState, Remedy

from swarm_manager.control.image_platforms import require_runnable
from swarm_manager.control.permitted import find, may_change, require, visible
from swarm_manager.control.stack_history import request_of
from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.access.images import named_by, own_names, versions_of
from swarm_manager.core.access.pulled_images import pulled_digest
from swarm_manager.core.backups.loaders import loading_specs
from swarm_manager.core.cluster.image_checks import are_checks_off
from swarm_manager.core.cluster.image_copies import all_needs
from swarm_manager.core.orchestrate.volumes.volume_moves import arriving_specs
from swarm_manager.core.overview.newer_images import newer_image_notice
from swarm_manager.core.rehearsal import GO_LIVE, is_rehearsal
from swarm_manager.core.state.objects import is_assigned, is_live
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, answer_of, ask_node, next_answer, parsed, serialized
from swarm_manager.errors import BadRequestError, DeniedError, NotFoundError, RefusedError, UnavailableError
from swarm_manager.relay import image_sources as sources
from swarm_manager.relay.fan_out import FanOut
from swarm_manager.relay.first_request import split_first
from swarm_manager.relay.image_access import callers_access
from swarm_manager.relay.image_checks import ImageChecks
from swarm_manager.relay.image_removal import preview_removals, refuse_in_use, remove_images
from swarm_manager.relay.node_storage import ask_nodes, permitted_measurements
from swarm_manager.relay.use_audit import Record, UseAudit
from swarm_manager.rpc.auth import caller
from swarm_manager.rpc.authorization import grants
from swarm_manager.rpc.open_streams import open_stream
from swarm_manager.store.interface import Store
from swarm_manager.store.lookup import first_few, shown_name

_REPORT_DELAY_S = 5.0  # until the state says that a node has pulled an image
MAX_OFFERS_TO_NODE = 32  # searches that keep offers of other nodes open; more wait
FETCH_TIMEOUT_S = 6 * 3600.0  # of each node in a push, because progress is only the node's word; the next push resumes
_FETCH_SILENCE_S = 600.0  # an engine is silent while it unpacks an image
_MIN_PROGRESS_INTERVAL_S = 0.5  # however often a node reports
_POLL_INTERVAL_S = 5.0
_MAX_REMOVALS = 1000


class ImageRpcs:
    """Every RPC of the service Images."""

    def __init__(
        self,
        store: Store,
        nodes: NodeCalls,
        record: Record,
        removing: Callable[[], AbstractAsyncContextManager[None]] = nullcontext,
    ) -> None:
        """`removing` is held while images are removed from all nodes."""
        self._removing = removing
        self._store = store
        self._nodes = nodes
        self._audit = UseAudit(store, record)
        self._readers: WeakValueDictionary[str, sources.Readers] = WeakValueDictionary()  # by the image's name
        self._offered: WeakValueDictionary[str, asyncio.Semaphore] = WeakValueDictionary()  # by the node's id
        self._surveys: SharedTasks[sources.Claims] = SharedTasks()
        self._removals: SharedTasks[list[ImageRemoval]] = SharedTasks()

    async def ListImages(self, request: ListImagesRequest) -> AsyncIterator[NodeImages]:
        """The images of each node."""
        view = await self._store.catch_up()
        kept, sees_all = _kept(view), grants(view).may_all("get", "service")
        own = named_by(spec for service in visible(view, SERVICE) for spec in versions_of(service))
        users = _services_by_image(view)
        parts: FanOut[NodeImages] = FanOut(self._store, self._nodes)
        turns = asyncio.Semaphore(sources.ASKED_AT_ONCE)

        async def ask(node_id: str) -> None:
            answer = NodeImages(node_id=node_id, node=view.name_of_node(node_id))
            try:
                async with turns:
                    said = await ask_node(parts, node_id, "ListImages", request, NodeImages, sources.ANSWER_TIMEOUT_S)
            except sources.NODE_ERRORS as error:
                answer.problem = str(error) or sources.NO_ANSWER
            else:
                answer.disk.CopyFrom(said.disk)
                for image in said.images:
                    image.is_kept = not kept.isdisjoint(all_names(image))
                    if not sees_all:
                        if own.isdisjoint(all_names(image)):
                            continue
                        image.names[:] = own_names(image.names, own)
                        image.digests[:] = own_names(image.digests, own)
                    image.shown_names[:] = map(short_name, shown_names(image))
                    image.services[:] = sorted({user for name in all_names(image) for user in users.get(name, ())})
                    answer.images.append(image)
            await parts.send(answer)

        for node in visible(view, NODE):
            parts.start(ask, node.id)
        async with aclosing(parts.answers()) as listed:
            async for one in listed:
                yield one

    async def InspectImage(self, request: InspectImageRequest) -> bytes:
        """Return what the engine of a node says of the image that a task would get."""
        node, request.name = await self._holder(request.name)
        return await answer_of(self._nodes, node.id, "InspectImage", request)

    async def DownloadImage(self, request: DownloadImageRequest) -> AsyncIterator[bytes]:
        """Relay the image that a task would get."""
        node, request.name = await self._holder(request.name)
        relayed = self._nodes.call(node.id, "DownloadImage", serialized(request), open_stream().over)
        async with self._audit.recorded(node, verb="save image from", program=request.name), aclosing(relayed):
            async for answer in relayed:
                yield answer

    async def ImportImage(self, requests: AsyncIterator[ImportImageRequest]) -> bytes:
        """Have a node make an image of an archive of files."""
        first, requests = await split_first(requests, "data", "is_last")
        node = _upload_node(await self._store.catch_up())
        relayed = self._nodes.call(node.id, "ImportImage", serialized(first, requests))
        async with self._audit.recorded(node, verb="load image into", program="imported files"), aclosing(relayed):
            return await next_answer(relayed)

    async def MeasureStorage(self, request: MeasureStorageRequest) -> AsyncIterator[NodeStorage]:
        """Yield what takes room in each node's engine."""
        if not request.ListFields():
            yield NodeStorage(warning="Nothing was measured; set images, build_cache or task_ids.")
        view = await self._store.catch_up()
        for answer in await ask_nodes(view, self._nodes, "MeasureStorage", permitted_measurements(view, request)):
            yield answer

    async def PruneBuildCache(self, request: PruneBuildCacheRequest) -> AsyncIterator[NodeStorage]:
        """Delete records from the build caches of the nodes that the caller may update."""
        view = await self._store.catch_up()
        nodes = list(filter(may_change(view), view.nodes.values()))
        async with self._audit.recorded(*nodes, verb="prune build cache of"):
            answers = await ask_nodes(view, self._nodes, "PruneBuildCache", {node.id: request for node in nodes})
        for answer in answers:
            if not request.record_ids:
                answer.warning = "Nothing was deleted; set record_ids to records that MeasureStorage lists."
            yield answer

    async def _holder(self, given: str) -> tuple[Node, str]:
        """Return a node that has the image of this name or id, a manager if possible, and the image's id.

        For a team, the images of others do not exist.
        """
        view, name = await self._store.catch_up(), _required(given)
        pulled = pulled_digest(view, grants(view), name)
        claims = await sources.search(view, self._nodes, pinned_name(name, pulled)) if pulled else {}
        if not any(claims.values()):
            claims = await sources.search(view, self._nodes, name)
        if not any(claims.values()) and (digest_in(name) or ID_PREFIX.fullmatch(given)):
            name = pinned_name(name, digest_in(name)) if "@" in name else given
            claims = await sources.survey(self._nodes, claims, name)
        holders = [node_id for node_id, found in claims.items() if found]
        managers = [node_id for node_id in holders if sources.is_manager(view.nodes[node_id])]
        image_ids = {claims[node_id] for node_id in managers or holders}
        access = callers_access(view, self._nodes, self._store.raft.node_id, "")
        if access is not None and not all([await access.gives(image_id) for image_id in image_ids]):
            holders = []  # so that Docker's clients pull it
        if not holders:
            raise NotFoundError(f"No node has the image {given}.")
        if len(image_ids) > 1:
            raise RefusedError(f"The nodes have different images named {name}; pull, load or build it again.")
        node_id = min(managers or holders)
        return view.nodes[node_id], claims[node_id]

    async def AdmitUpload(self, request: ImageOnNode) -> ImageOnNode:
        """Return the node that would take the caller's image."""
        return ImageOnNode(name=request.name, node_id=_upload_node(await self._store.catch_up()).id)

    async def UploadImage(self, requests: AsyncIterator[UploadImageRequest]) -> AsyncIterator[UploadImageResponse]:
        """Put an image into a node's engine."""
        first, requests = await split_first(requests, "data")
        view = await self._store.catch_up()
        require_runnable(first.image.name, platforms_in(first.manifest.config), view.nodes.values())
        first.image.node_id = first.image.node_id or _upload_node(view).id
        async with (
            self._recorded_node(first.image, "load image into") as node,
            aclosing(self._nodes.call(node.id, "UploadImage", serialized(first, requests))) as answers,
        ):
            async for answer in answers:
                yield UploadImageResponse(missing=UploadImageResponse.FromString(answer).missing, node=shown_name(node))

    async def SpreadImage(self, request: SpreadImageRequest) -> AsyncIterator[ImageProgress]:
        """Have all nodes that are ready fetch an image, and name it."""
        name = _required(request.name)
        if "@" in name or (request.id and not is_digest(request.id)):
            raise BadRequestError("an image is spread under REPOSITORY:TAG, and its id is sha256: and 64 digits")
        view = await self._store.catch_up()
        targets = {node.id: node for node in view.nodes.values() if has_engine(node)}
        for node in targets.values():
            require(view, ["update"], "node", permission_name(node))
        managers = [node.id for node in targets.values() if sources.is_manager(node)]
        platforms: sources.Platforms = {}
        for asked in (managers,) if request.from_manager else (managers, list(targets)):  # a worker may be silent
            claims = await sources.survey(self._nodes, asked, request.id or name, platforms)
            found = sources.judge(view, request.id or name, claims, view.nodes)
            if found.trust == FindImageResponse.TRUST_FULL:
                break
        else:
            raise NotFoundError(f"The image {name} cannot be spread: {found.summary}.")
        require_runnable(name, platforms[found.id], view.nodes.values())
        readers = sources.Readers()
        readers.add_holders(sources.holders_of(claims, found.id))
        holders = readers.holders
        parts: FanOut[ImageProgress] = FanOut(self._store, self._nodes)

        async def spread_to(node_id: str) -> None:
            last = ImageProgress(node=view.name_of_node(node_id), is_done=True)
            if not can_run(targets[node_id].description.platform, platforms[found.id]):
                last.foreign_platform = platform_names(platforms[found.id])
            offer = OfferImageRequest(id=found.id, reader_id=node_id)
            try:
                async with (
                    nullcontext() if node_id in holders else readers.turn(),
                    sources.offers(view, self._nodes, () if node_id in holders else holders, offer) as at,
                ):
                    await _fetch(parts, node_id, last.node, FetchImageRequest(name=name, id=found.id, sources=at))
                readers.add_holders([node_id])
            except sources.NODE_ERRORS as error:
                last.error = str(error)[:MAX_PROBLEM_LENGTH] or sources.NO_ANSWER
            await parts.send(last)

        async with self._audit.recorded(*targets.values(), verb="load image into", program=name):
            for node_id in targets:
                parts.start(spread_to, node_id)
            async with aclosing(parts.answers()) as progress:
                async for one in progress:
                    yield one

    async def RemoveImage(self, request: RemoveImageRequest) -> bytes:
        """Remove an image from a node, unless a service has it: it may be the last copy."""
        async with self._recorded_node(request.image, "remove image from") as node:
            try:
                async with asyncio.timeout(sources.ANSWER_TIMEOUT_S):
                    listed = await ask_node(self._nodes, node.id, "ListImages", ListImagesRequest(), NodeImages)
            except TimeoutError:
                raise UnavailableError(f"Node {shown_name(node)} did not list its images in time; try again.") from None
            refuse_in_use(self._store.snapshot, [request.image.name], listed.images)
            return await answer_of(self._nodes, node.id, "RemoveImage", request)

    async def RemoveImages(self, request: RemoveImagesRequest) -> AsyncIterator[ImageRemoval]:
        """Remove images from all nodes, also if the caller leaves meanwhile."""
        names = [*request.names, *(service.image for service in request.services)]
        if not all(names) or not (names or request.prune):
            raise BadRequestError("Name the images to remove, or set prune.")
        if len(names) > _MAX_REMOVALS:
            raise BadRequestError(f"At most {_MAX_REMOVALS} images can be named at once; split the request.")
        view = await self._store.catch_up()
        nodes = list(visible(view, NODE))
        for node in nodes:
            require(view, ["update"], "node", permission_name(node))

        async def listed() -> list[NodeImages]:
            return sorted([node async for node in self.ListImages(ListImagesRequest())], key=lambda at: at.node)

        async def remove() -> list[ImageRemoval]:
            what = first_few(names)[:MAX_PROBLEM_LENGTH] if names else "unused images"
            async with self._removing(), self._audit.recorded(*nodes, verb="remove image from", program=what):
                return await remove_images(self._store, self._nodes, request, await listed())

        if request.dry_run:
            removals = list(preview_removals(view, request, await listed()))
        else:
            removals = await self._removals.result((caller().id, request.SerializeToString()), remove)
        for removal in removals:
            yield removal

    async def CheckImages(self, request: CheckImagesRequest) -> AsyncIterator[CheckedImage]:
        """Ask registries now whether the tags of the caller's services have moved."""
        view = await self._store.catch_up()
        named = {service.id: service for service in (find(view, SERVICE, name) for name in request.services)}
        for service in named.values():
            require(view, ["update"], "service", permission_name(service))
        _require_checks(view)
        services = sorted(named.values() or filter(may_change(view), visible(view, SERVICE)), key=shown_name)
        async with self._audit.recorded(*services, verb="check image of"):
            asked_ids = await ImageChecks(self._store, self._nodes).check(services)
        view = self._store.snapshot
        for service in filter(None, (view.services.get(earlier.id) for earlier in services)):
            if service.id in asked_ids and present_check(service).pin:
                notice = newer_image_notice(view, service)
                yield CheckedImage(
                    service=shown_name(service),
                    image=service.spec.task.container.image,
                    check=service.image_check,
                    remedy=None if notice is None else notice.remedy,
                )

    async def FindImage(self, request: FindImageRequest) -> AsyncIterator[FindImageResponse]:
        """Where the calling node gets the image of one of its tasks, for as long as it has such a task."""
        reader, name = caller().id, listed_name(request.name)
        if not _needs(await self._store.catch_up(), reader, name):
            raise DeniedError("None of this node's tasks names this image.")
        async with nullcontext(sources.Readers()) if request.everywhere else self._turn(name, reader) as readers:
            view = self._store.snapshot
            others = _same_platform(view, reader)
            asked = [node for node in others if has_engine(node)]
            spares: sources.Claims = {}
            if request.everywhere:
                claims = await self._survey_all(name, reader, [node.id for node in asked])
                if not any(claims.values()):
                    spares = await sources.find_spares(view, self._nodes, [reader, *claims], name)
                    claims = {**claims, **spares}
            else:
                claims = await sources.survey(self._nodes, _likely_holders(view, asked, name, readers.holders), name)
            view = self._store.snapshot  # a node that did not answer may be down by now
            remedy = _remedy_for_pin(view, reader, name)
            found = sources.judge(
                view, name, claims, [node.id for node in others], are_spares=bool(spares), remedy=remedy
            )
            if found.trust != FindImageResponse.TRUST_FULL:
                sources.require_manager_answers(view, name, claims, others)
            if not found.id and (request.everywhere or digest_in(name)):  # a registry comes first for a plain name
                found = await sources.from_targets(view, self._nodes, reader, name) or found
            if not found.id and request.everywhere and digest_in(name):  # busy nodes must not fail the task
                sources.require_answers(view, name, claims, others)
            holders = sources.holders_of(claims, found.id)
            readers.add_holders(holders)
            offer = OfferImageRequest(id=found.id, reader_id=reader)
            async with (
                self._offered.setdefault(reader, asyncio.Semaphore(MAX_OFFERS_TO_NODE)) if holders else nullcontext(),
                sources.offers(view, self._nodes, holders, offer) as offered,
            ):
                found.sources.extend(offered)
                yield found
                while _needs(self._store.snapshot, reader, name):  # noqa: ASYNC110 - cheaper than a look at each commit
                    await asyncio.sleep(_POLL_INTERVAL_S)

    async def ListKeptImages(self, request: ImageNames) -> ImageNames:
        """Those that a node must not remove, and those that it removes only for lack of room."""
        view = await self._store.catch_up()
        noted = set(filter(None, map(noted_name, view.configs.values())))
        awaited = {*noted, *map(digest_in, noted)}.intersection(request.names)
        needs = all_needs(view)
        needed = (name for name in request.names if name.removeprefix(SPARE_PREFIX) in needs)
        return ImageNames(names=sorted(_kept(view).intersection(request.names)), awaited=sorted(awaited), needed=needed)

    async def _survey_all(self, name: str, reader: str, others: list[str]) -> sources.Claims:
        """What the others have. Readers share a survey: when all nodes lack an image, each would ask all the rest."""
        node_ids = frozenset((reader, *others))
        claims = await self._surveys.result((name, node_ids), lambda: sources.survey(self._nodes, node_ids, name))
        return {node_id: found for node_id, found in claims.items() if node_id != reader}

    @asynccontextmanager
    async def _turn(self, name: str, node_id: str) -> AsyncIterator[sources.Readers]:
        """A node's turn to get an image. Afterwards it counts as a holder: if it has failed, more nodes try."""
        readers = self._readers.setdefault(name, sources.Readers())
        async with readers.turn():
            try:
                yield readers
            finally:
                readers.add_holders([node_id])
                asyncio.get_running_loop().call_later(_REPORT_DELAY_S, lambda: readers)  # keeps them so long

    @asynccontextmanager
    async def _recorded_node(self, image: ImageOnNode, verb: str) -> AsyncIterator[Node]:
        """The node that the image is about, if the caller may update it; the audit log has who uses it."""
        _required(image.name)
        view = await self._store.catch_up()
        node = find(view, NODE, image.node_id)
        require(view, ["update"], "node", permission_name(node))
        if node.status.state != NodeState.NODE_STATE_READY:
            raise RefusedError(f"Node {shown_name(node)} is not ready.")
        async with self._audit.recorded(node, verb=verb, program=image.name):
            yield node


async def _fetch(parts: FanOut[ImageProgress], node_id: str, node: str, request: FetchImageRequest) -> None:
    """Have a node fetch an image, and pass on its progress."""
    clock, shown_at = asyncio.get_running_loop().time, -inf
    limit = asyncio.timeout(FETCH_TIMEOUT_S)
    try:
        call = parts.call(node_id, "FetchImage", serialized(request))
        async with limit, aclosing(parsed(call, ImageProgress, _FETCH_SILENCE_S)) as answers:
            async for answer in answers:
                if clock() - shown_at >= _MIN_PROGRESS_INTERVAL_S:
                    shown_at = clock()
                    await parts.send(ImageProgress(node=node, text=answer.text[:MAX_PROBLEM_LENGTH]))
    except TimeoutError:
        if limit.expired():
            raise UnavailableError(f"It took more than {FETCH_TIMEOUT_S / 3600:g} hours.") from None
        raise UnavailableError(f"It reported no progress for {_FETCH_SILENCE_S / 60:g} minutes.") from None


def _require_checks(view: View) -> None:
    if is_rehearsal(view):
        raise RefusedError(f"A rehearsal asks no registry for newer images; {GO_LIVE}.")
    if are_checks_off(view):
        raise RefusedError(
            "The checks for newer images are turned off",
            Remedy(action="Turn them on.", cli="turn them on with 'swarm-cli cluster update --image-checks on'"),
        )


def _required(name: str) -> str:
    if not name:
        raise BadRequestError("which image? the request names it")
    return listed_name(name)


def _upload_node(view: View) -> Node:
    """The node that takes a user's image: one with room, and a manager if possible."""
    nodes = [node for node in filter(may_change(view), view.nodes.values()) if has_engine(node)]
    if not nodes:
        raise RefusedError("No node is ready to take images.")
    return min(nodes, key=lambda node: (node.description.disk.is_full, not sources.is_manager(node), shown_name(node)))


def _needs(view: View, node_id: str, name: str) -> bool:
    if view.node_is_gone(node_id):
        return False
    assigned = (task.spec for task in view.tasks_on_node(node_id).values() if is_assigned(task) and is_live(task))
    specs = chain(assigned, loading_specs(view, node_id), arriving_specs(view, node_id))
    return any(name in map(listed_name, needed_images(spec.container)) for spec in specs)


def _remedy_for_pin(view: View, node_id: str, name: str) -> str:
    """How the service of a node's task gets another image than this one; empty if it is not pinned to it."""
    users = {
        (task.spec.container.image, task.service_annotations.name)
        for task in filter(is_live, view.tasks_on_node(node_id).values())
        if not digest_in(task.spec.container.image) and listed_name(local_name(task.spec.container)) == name
    }
    if not users or not digest_in(name):
        return ""
    image, service = users.pop() if len(users) == 1 else ("IMAGE", "SERVICE")  # they may belong to different people
    return (
        "if it is lost, build it again with 'swarm-cli up --build', or take what has its name now with 'swarm-cli "
        f"service update --image {image} {service}' (after 'swarm-cli image push {image}' if no registry has it)"
    )


def _same_platform(view: View, node_id: str) -> list[Node]:
    """The other nodes of a node's platform: elsewhere, a name stands for another image."""
    platform = view.nodes.get(node_id, Node()).description.platform
    return [node for node in view.nodes.values() if node.id != node_id and node.description.platform == platform]


def _likely_holders(view: View, nodes: list[Node], name: str, recent: Collection[str]) -> set[str]:
    """Whom to ask first: the managers, a few nodes that have just got the image, and a few that said they have it."""
    just_got = sources.some_of([node.id for node in nodes if node.id in recent])
    known = sources.some_of([node.id for node in nodes if name in view.facts[node.id].images])
    return {*just_got, *known, *(node.id for node in nodes if sources.is_manager(node))}


def _kept(view: View) -> set[str]:
    """The images that services have, and that a rollback may need."""
    deploys = (request_of(revision) for stack in view.stacks.values() for revision in stack.history)
    return named_by(spec for service in view.services.values() for spec in versions_of(service)) | named_by(
        spec.task for deploy in deploys for spec in deploy.services
    )


def _services_by_image(view: View) -> dict[str, list[str]]:
    """Return the names of the services that the caller may see, by each name and id of their images."""
    users: dict[str, list[str]] = {}
    for service in visible(view, SERVICE):
        if not service.pending_delete:
            for name in named_by([service.spec.task]):
                users.setdefault(name, []).append(shown_name(service))
    return users
