"""Removes images from all nodes (`swarm_api.images.removal` says which)."""

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress

from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.images.image_names import all_names, engine_name, listed_name
from swarm_api.images.notes import is_down_note, noted_name
from swarm_api.images.removal import Removal, plan_removals
from swarm_api.images_pb2 import Image, ImageOnNode, ImageRemoval, NodeImages, RemoveImageRequest, RemoveImagesRequest
from swarm_api.objects_pb2 import Config

from swarm_manager.control.permitted import described
from swarm_manager.control.references import users_of
from swarm_manager.control.writes import write
from swarm_manager.core.access.images import named_by
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.dispatcher.tunnels import NodeCalls, answer_of
from swarm_manager.errors import DeniedError, RefusedError
from swarm_manager.relay import image_sources as sources
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

_REMOVAL_TIMEOUT_S = 120.0  # of one image on one node, which first waits for the containers that it is removing


async def remove_images(
    store: Store, nodes: NodeCalls, request: RemoveImagesRequest, listed: Sequence[NodeImages]
) -> list[ImageRemoval]:
    """Remove what the request names of the listed images. Nodes work side by side, each on one image at a time."""
    removals = list(plan_removals(request, [copy_of(node) for node in listed], store.snapshot.configs.values()))
    turns = asyncio.Semaphore(sources.ASKED_AT_ONCE)

    async def clear(node: NodeImages) -> None:
        async with turns:
            for removal in removals:
                if names := removal.names.get(node.node_id):
                    removal.result.nodes.append(await _remove(store.snapshot, nodes, node, names, force=request.force))

    await asyncio.gather(*map(clear, listed))
    done = list(filter(_is_done, removals))
    notes = {note.id: note for removal in done for note in removal.notes}
    notes |= {note.id: note for note in _notes_of_down(store.snapshot, request, done)}
    if notes:
        with suppress(DeniedError):  # a note without its image only makes the next deploy build or pull
            await _remove_notes(store, request, list(notes.values()))
    for removal in removals:
        removal.result.nodes.sort(key=lambda node: node.name)
    return [removal.result for removal in removals]


def preview_removals(view: View, request: RemoveImagesRequest, listed: Sequence[NodeImages]) -> Iterator[ImageRemoval]:
    """Yield the answers that `remove_images` would give if no engine refused."""
    nodes = {node.node_id: node for node in listed}
    for removal in plan_removals(request, [copy_of(node) for node in listed], view.configs.values()):
        for node_id, names in removal.names.items():
            outcome = removal.result.nodes.add(name=nodes[node_id].node)
            try:
                if not request.prune or request.names or request.services:  # no service has what a prune chooses
                    refuse_in_use(view, names, nodes[node_id].images)
            except RefusedError as error:
                outcome.problem = str(error)
        yield removal.result


def refuse_in_use(view: View, names: Sequence[str], images: Sequence[Image]) -> None:
    """Raise RefusedError if a service needs what a node with these images would lose: it may be the last copy."""
    lost = {gone for name in names for gone in _lost_with(name, images)}
    for service in view.services.values():
        if not service.pending_delete and not lost.isdisjoint(named_by([service.spec.task])):
            raise RefusedError(f"The image {names[0]} is in use by {described(view, service)}.")


async def _remove(
    view: View, nodes: NodeCalls, node: NodeImages, names: Sequence[str], *, force: bool
) -> ImageRemoval.Node:
    try:
        refuse_in_use(view, names, node.images)
        async with asyncio.timeout(_REMOVAL_TIMEOUT_S):
            for name in names:
                request = RemoveImageRequest(image=ImageOnNode(node_id=node.node_id, name=name), force=force)
                await answer_of(nodes, node.node_id, "RemoveImage", request)
    except sources.NODE_ERRORS as error:
        return ImageRemoval.Node(name=node.node, problem=str(error)[:MAX_PROBLEM_LENGTH] or sources.NO_ANSWER)
    return ImageRemoval.Node(name=node.node)


def _is_done(removal: Removal) -> bool:
    return not any(node.problem for node in removal.result.nodes)


def _notes_of_down(view: View, request: RemoveImagesRequest, done: Sequence[Removal]) -> list[Config]:
    """Return the notes of `down` whose images were removed by name. That asks for a new image, and a prune does not."""
    named = (removal for removal in done if removal.result.image in request.names)
    gone = {name for removal in named for names in removal.names.values() for name in names}
    return [note for note in view.configs.values() if is_down_note(note) and noted_name(note) in gone]


async def _remove_notes(store: Store, request: RemoveImagesRequest, notes: Sequence[Config]) -> None:
    def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> ImageRemoval:
        for note in notes:
            if snapshot.configs.get(note.id) == note and not users_of(snapshot, note.id):
                changes.delete(note)
        return ImageRemoval()

    await write(store, request, ImageRemoval, decide)


def _lost_with(name: str, images: Iterable[Image]) -> set[str]:
    """The names and ids that a node no longer has when this one is removed. Engines also take the start of an id."""
    listed, digits = listed_name(name), engine_name(name).removeprefix("sha256:")
    lost = {listed}
    for image in images:
        is_id = any(known.removeprefix("sha256:").startswith(digits) for known in (image.id, image.engine_id))
        if is_id or listed in image.digests or [listed] == image.names:
            lost.update(all_names(image))
    return lost
