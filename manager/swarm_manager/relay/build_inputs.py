"""What a build is made from: whether that has been built before, and how its bases get to the builder."""

import asyncio
from contextlib import suppress

from google.protobuf.empty_pb2 import Empty
from swarm_api.builds_pb2 import BuildStart
from swarm_api.images.image_names import digest_in, digest_of, listed_name, parse_image, pinned_name
from swarm_api.images.notes import INPUTS_LABEL, noted_digest
from swarm_api.images_pb2 import FindImageResponse, ImageOnNode
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Node
from swarm_api.registries_pb2 import ResolveImageRequest, ResolveImageResponse

from swarm_manager.control.image_notes import note_of
from swarm_manager.control.writes import write
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, ask_node
from swarm_manager.errors import RefusedError
from swarm_manager.relay import image_sources as sources
from swarm_manager.relay.image_access import Access, ImageAccess, follow_that_may_approve, refusal
from swarm_manager.relay.images import FETCH_TIMEOUT_S
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

MAX_BASE_IMAGES = 100


async def inputs_of(nodes: NodeCalls, start: BuildStart, builder: Node) -> str:
    """The digest of the context, the options, the platform and the base images; empty if one is unknown.

    As in BuildKit's cache, secrets do not count.
    """
    if not start.context_digest:
        return ""
    recipe = BuildStart(context_digest=start.context_digest, dockerfile=start.dockerfile, options=start.options)
    recipe.options.no_cache = recipe.options.pull = False
    recipe.options.tags[:] = sorted({*start.options.tags, start.image})
    recipe.options.platform = start.options.platform or builder.description.platform.architecture
    for base in sorted(start.base_images):
        if not digest_in(base):
            if not (version := await version_of(nodes, start, builder, base)):
                return ""
            recipe.base_images.append(f"{base}@{version}")
    return digest_of(recipe.SerializeToString(deterministic=True))


async def version_of(nodes: NodeCalls, start: BuildStart, builder: Node, base: str) -> str:
    """What BuildKit would take for a base: the builder's image, else the registry's. Empty if that is unknown."""
    claims = await sources.survey(nodes, [builder.id], listed_name(base))
    if not claims or claims[builder.id]:
        return claims.get(builder.id, "")
    request = ResolveImageRequest(image=base)
    request.sources.sources.extend(source for source in start.registries if source.host == parse_image(base).registry)
    with suppress(*sources.NODE_ERRORS):
        async with asyncio.timeout(sources.ANSWER_TIMEOUT_S):
            return (await ask_node(nodes, builder.id, "ResolveImage", request, ResolveImageResponse)).digest
    return ""


async def earlier_result(view: View, nodes: NodeCalls, start: BuildStart, inputs: str) -> str:
    """The digest of the service's latest build, if that had the same inputs and a node still has it; else empty."""
    note = note_of(view, start.service)
    if note is None or start.options.no_cache or start.options.pull:
        return ""
    digest = noted_digest(note, start.image)
    if not digest or note.spec.annotations.labels.get(INPUTS_LABEL) != inputs:
        return ""
    name = pinned_name(start.image, digest)
    for holder in sources.holders_of(await sources.search(view, nodes, name), digest):
        with suppress(*sources.NODE_ERRORS):  # naming it again keeps it from becoming garbage before the deploy
            async with asyncio.timeout(sources.ANSWER_TIMEOUT_S):
                await sources.bring(view, nodes, (), ImageOnNode(node_id=holder, name=name, id=digest))
            return digest
    return ""


async def require_bases(view: View, access: ImageAccess, start: BuildStart) -> None:
    """Raise RefusedError if a team's build reads an image that the team does not get."""
    follow = follow_that_may_approve(view)
    approved = () if follow is None else follow.reach.base_images
    for image in start.base_images:
        if listed_name(image) not in approved and (why := await _why_closed(access, image)) is not None:
            raise refusal(view, start.service, image, why)


async def drop_closed_caches(access: ImageAccess, start: BuildStart) -> None:
    """Have a team's build do without the caches that the team does not get, as it does without a missing one."""
    caches = start.options.cache_from
    caches[:] = [image for image in caches if await _why_closed(access, image) is None]


async def _why_closed(access: ImageAccess, image: str) -> str | None:
    """Return None if a team's build may read the image; else its registry's answer, which may be empty.

    BuildKit asks the registry for a tag that no node has, but may take a digest from its cache.
    """
    found = await access.of(image)
    if found is Access.NOWHERE and digest_in(image):
        resolved = await access.ask_registry(image)
        return None if resolved.digest else resolved.problem
    return "" if found is Access.FOREIGN else None


async def record_approved_build(store: Store, view: View, start: BuildStart) -> None:
    """Let later commits read the bases, and give the names, of an approved commit's build."""
    follow = follow_that_may_approve(view)
    if follow is None or not follow.attempt.is_approved or not follow.HasField("reach"):
        return

    def decide(snapshot: View, changes: ChangeSetBuilder) -> Empty:
        if (present := follow_that_may_approve(snapshot)) is not None:
            changed = copy_of(present)
            changed.reach.base_images[:] = sorted({*present.reach.base_images, *map(listed_name, start.base_images)})
            changed.reach.image_names[:] = sorted({*present.reach.image_names, *map(listed_name, start.options.tags)})
            if changed != present:
                changes.follow(changed)
        return Empty()

    await write(store, Empty(), Empty, decide, is_audited=False)


async def bring_bases(view: View, nodes: NodeCalls, start: BuildStart, builder: Node) -> None:
    """Have the builder fetch the bases that are named by a pin, such as the builds of other services."""
    for name in map(listed_name, start.base_images):
        if "@" in name or not digest_in(name):
            continue
        claims = await sources.search(view, nodes, name)
        found = sources.judge(view, name, claims, ())
        if found.trust != FindImageResponse.TRUST_FULL:
            continue  # the build says what it lacks
        await bring_base(view, nodes, builder, name, found.id, claims)


async def bring_base(
    view: View, nodes: NodeCalls, builder: Node, name: str, image_id: str, claims: sources.Claims
) -> None:
    """Have the builder fetch an image from the nodes that claim it, and name it."""
    holders = sources.holders_of(claims, image_id)
    try:
        async with asyncio.timeout(FETCH_TIMEOUT_S):
            await sources.bring(view, nodes, holders, ImageOnNode(node_id=builder.id, name=name, id=image_id))
    except sources.NODE_ERRORS as error:
        why = str(error) or "it took too long"
        raise RefusedError(f"Node {node_name(builder)} could not fetch the base image {name}: {why}") from error
