"""Which names a RemoveImagesRequest takes from which nodes.

The functions are pure.  Managers apply them.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from swarm_api.images.image_names import all_names, digest_in, listed_name, pinned_name, spare_name
from swarm_api.images.listing import UnknownImageError, copies_of, is_unused, plain_names, short_name, shown_names
from swarm_api.images.notes import note_name, noted_digest, noted_pin
from swarm_api.images_pb2 import ImageRemoval, NodeImages, RemoveImagesRequest, ServiceImage
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Config


@dataclass(slots=True)
class Removal:
    """What is to be done about one image."""

    result: ImageRemoval  # so far
    names: dict[str, list[str]] = field(default_factory=dict)  # to remove, in order, by the node's id
    notes: list[Config] = field(default_factory=list)  # to remove after them


def plan_removals(
    request: RemoveImagesRequest, nodes: Sequence[NodeImages], notes: Iterable[Config]
) -> Iterator[Removal]:
    """The removals in their order. Names that are to go may be taken out of `nodes`."""
    silent = [ImageRemoval.Node(name=node.node, problem=node.problem) for node in nodes if node.problem]
    if silent:
        yield Removal(ImageRemoval(nodes=silent))
    for name in dict.fromkeys(request.names):
        try:
            yield _of_name(name, nodes, force=request.force)
        except UnknownImageError as error:
            yield Removal(ImageRemoval(image=name, refusal=str(error)))
    others = {name_of(note): note for note in notes if noted_pin(note)}
    if request.prune:
        candidates = _among(request.among, nodes, others.values()) if request.HasField("among") else nodes
        yield from _of_unused(candidates, everything=request.prune == RemoveImagesRequest.PRUNE_ALL)
    users: dict[str, list[tuple[ServiceImage, Config | None]]] = {}
    for user in request.services:
        users.setdefault(user.image, []).append((user, others.pop(note_name(user.service), None)))
    awaited = {noted_pin(note).rpartition("@")[2] for note in others.values()}
    for image in sorted(users):
        yield _of_services(image, users[image], nodes, awaited)


def _of_name(name: str, nodes: Sequence[NodeImages], *, force: bool) -> Removal:
    """As `docker rmi`: an image that has other tags only loses this one."""
    removal, untagged, pins = Removal(ImageRemoval(image=name)), [], {spare_name(name)}
    for node, image in copies_of(nodes, name):
        own = next((whole for whole in image.names if listed_name(name) in (whole, short_name(whole))), "")
        has_others = own and set(shown_names(image)) - {own}
        if image.is_kept and (not has_others or digest_in(own)) and not force:
            refusal = (
                f"The image {name} is in use by a service, or by an earlier version of one: remove the service, or "
                "force the removal to give up the rollback."
            )
            return Removal(ImageRemoval(image=name, refusal=refusal))
        removal.names[node.node_id] = [own] if has_others else [*image.names, image.engine_id]
        if has_others:
            untagged.append((image, own))
        elif own:
            pins.add(pinned_name(own, image.id))
    for image, own in untagged:
        image.names.remove(own)  # the next name may be its last
    for node in nodes:  # a node that fetched the image for a task or as a spare lacks its plain name
        if fetched := [pin for image in node.images for pin in image.names if pin in pins]:
            removal.names.setdefault(node.node_id, fetched)
    return removal


def _among(among: RemoveImagesRequest.Among, nodes: Sequence[NodeImages], notes: Iterable[Config]) -> list[NodeImages]:
    """Return the nodes with only those images that one engine with all of them would prune."""
    awaited = {noted_pin(note).rpartition("@")[2] for note in notes}
    chosen = set(among.ids)
    for image in (image for node in nodes for image in node.images):
        is_tagged = not all(map(digest_in, image.names))  # a spare copy stands for a tag on a node that may be down
        is_awaited = not awaited.isdisjoint(map(digest_in, all_names(image)))
        if not is_unused(image) or (among.only_untagged and (is_tagged or is_awaited)):
            chosen.discard(image.id)
    return [
        NodeImages(node_id=node.node_id, node=node.node, images=[image for image in node.images if image.id in chosen])
        for node in nodes
    ]


def _of_unused(nodes: Sequence[NodeImages], *, everything: bool) -> Iterator[Removal]:
    for node in nodes:
        for image in filter(is_unused, node.images):
            shown = short_name(shown_names(image)[0])
            if everything or image.is_managed:
                yield Removal(ImageRemoval(image=shown), {node.node_id: [*image.names, image.engine_id]})
            else:
                yield Removal(ImageRemoval(image=shown, refusal=f"The cluster did not bring {shown} to {node.node}."))


def _of_services(
    name: str, users: Sequence[tuple[ServiceImage, Config | None]], nodes: Sequence[NodeImages], awaited: set[str]
) -> Removal:
    """As `compose down --rmi`: the name, its pins, and earlier builds. `awaited` are digests in others' notes."""
    listed, images = listed_name(name), [image for node in nodes for image in node.images]
    digests = {digest for user, note in users for digest in (user.digest, noted_digest(note, name))}
    digests.update(image.id for image in images if listed in image.names)
    if any(user.is_built for user, _ in users):
        # A pin names only the repository, so it may stand for another tag.
        needed = {image.id for image in images if not is_unused(image) or plain_names(image)}
        digests.update(image.id for image in images if image.id not in needed)
    doomed = {listed, spare_name(listed), *(pinned_name(listed, digest) for digest in digests - awaited)}
    removal = Removal(ImageRemoval(image=name), notes=[note for _, note in users if note is not None])
    for node in nodes:
        if present := doomed.intersection(tag for image in node.images for tag in (*image.names, *image.digests)):
            removal.names[node.node_id] = sorted(present, key=lambda tag: (tag != listed, tag))
    return removal
