"""Decides which images a backup target keeps, so that a cluster comes back without its sources.

Theory of operation
    Each target gets the images that get spare copies (`image_copies.py`). It has a record for each, which gets a
    snapshot when a node has stored the image. The versions of an image share a repository, and so their common layers.

    An image stays for as long as a copy of the state that needs it does. It comes back when a node needs it for a task
    and no node has it.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from hashlib import sha256
from typing import NamedTuple

from swarm_api.backup_target_state_pb2 import BackupTarget, StoredImage
from swarm_api.backups_pb2 import ImageBackup
from swarm_api.images.image_names import digest_in, parse_image, spare_name
from swarm_api.images.listing import short_name
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Node, ReportedImage, Service
from swarm_api.states import has_engine
from swarm_api.types_pb2 import NODE_ROLE_MANAGER

from swarm_manager.core.backups.state_copies import KEPT_DAYS, lacks_snapshot
from swarm_manager.core.cluster.image_copies import Listings, Needs, by_key, needs_of
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View

RETRY_S = 300
MAX_UNUSED = 200  # the records of a target must fit into an entry of the log


class Key(NamedTuple):
    """What tells the records of a target apart."""

    name: str
    platform: str
    id: str


#: The ids of the nodes that can store each image.
Holders = Mapping[Key, list[str]]


def key_of(image: StoredImage) -> Key:
    """Return the key of a record."""
    return Key(image.name, image.platform, image.id)


def platform_of(node: Node) -> str:
    """Return the node's platform, as records have it."""
    return f"{node.description.platform.os}/{node.description.platform.architecture}"


def repository_of(name: str) -> str:
    """Return the path of an image's repository below a target."""
    family = parse_image(name).repository
    readable = re.sub(r"[^A-Za-z0-9_]+", "-", family).strip("-")
    return f"images/{readable[:100]}-{sha256(family.encode()).hexdigest()[:12]}"


def holders_of(view: View, needs: Needs, listings: Listings) -> Holders:
    """Return the needed images that nodes have and no registry does."""
    names: dict[str, list[str]] = {}
    for name in needs:
        for known_as in _names_on_nodes(name):
            names.setdefault(known_as, []).append(name)
    reports: dict[tuple[str, str], list[tuple[Node, ReportedImage]]] = {}
    for node in filter(has_engine, view.nodes.values()):
        images = listings.get(node.id) or by_key(node.description.images)
        for known_as in names.keys() & images.keys():
            for name in names[known_as]:
                reports.setdefault((name, platform_of(node)), []).append((node, images[known_as]))
    holders = {}
    for (name, platform), copies in reports.items():
        if deciding := _deciding(name, copies):
            ids = {f"sha256:{image.id.hex()}" for _, image in deciding if not image.is_engine_id}
            image_id = ids.pop() if len(ids) == 1 else ""
            holders[Key(name, platform, image_id)] = sorted({node.id for node, _ in deciding})
    return holders


@lru_cache(maxsize=16_384)
def _names_on_nodes(name: str) -> frozenset[str]:
    return frozenset({digest_in(name) or name, digest_in(name) or spare_name(name)})


def _deciding(name: str, copies: list[tuple[Node, ReportedImage]]) -> list[tuple[Node, ReportedImage]]:
    """Return the copies that say which image the name stands for; none if a registry does."""
    if digest_in(name):
        return [(node, image) for node, image in copies if not image.is_engine_id]
    originals = [(node, image) for node, image in copies if name in image.names]
    if any(image.has_registry for _, image in originals):
        return []
    of_managers = [(node, image) for node, image in originals if node.role == NODE_ROLE_MANAGER]
    return of_managers or originals or copies


def reviewed(target: BackupTarget, needs: Needs, holders: Holders, now_s: int) -> list[StoredImage]:
    """Return the records that the target should have, each with the time since when it is unused."""
    records = {key_of(image): copy_of(image) for image in target.images}
    for key in sorted(holders.keys() - records.keys()):
        records[key] = StoredImage(name=key.name, platform=key.platform, id=key.id)
    current: dict[tuple[str, str], Key] = {}
    stored: dict[tuple[str, str], Key] = {}  # it stays in use until the current one has arrived
    for key in sorted(records, key=lambda key: (key in holders, _recency(records[key]))):
        if key.name in needs:
            current[key.name, key.platform] = key
            if records[key].snapshot_id:
                stored[key.name, key.platform] = key
    used = {*current.values(), *stored.values()}
    for key, image in records.items():
        image.unused_since_s = 0 if key in used else image.unused_since_s or now_s
        if key in used and image.snapshot_id and image.error:  # its deletion has begun
            image.snapshot_id, image.error, image.failed_s = "", "", 0
    return [image for key, image in records.items() if key in used or image.snapshot_id]


def _recency(image: StoredImage) -> tuple[bool, int]:
    return not image.unused_since_s, image.unused_since_s


def next_work(target: BackupTarget, now_s: int) -> StoredImage | None:
    """Return a record whose image is to be stored or, if it has a snapshot, to be deleted."""
    missing = sorted((image for image in target.images if not image.snapshot_id), key=lambda image: image.failed_s)
    unused = sorted((image for image in target.images if image.unused_since_s), key=_recency, reverse=True)
    kept_s = max(KEPT_DAYS * 86400, target.spec.min_age_s)
    expired = [image for image in unused if now_s > image.unused_since_s + kept_s]
    work = (*missing, *expired, *unused[MAX_UNUSED:])
    return next((image for image in work if not image.failed_s <= now_s < image.failed_s + RETRY_S), None)


def stored_for(view: View, name: str, node: Node) -> list[tuple[BackupTarget, StoredImage]]:
    """Return the latest image of this name that each target has for the node, the most recent first."""
    found = []
    for target in view.backup_targets.values():
        named = [image for image in target.images if image.name == name and image.snapshot_id]
        if fitting := [image for image in named if image.platform == platform_of(node)]:
            found.append((target, max(fitting, key=_recency)))
    return sorted(found, key=lambda pair: _recency(pair[1]), reverse=True)


def image_backups(view: View, services: Iterable[Service], *, with_errors: bool = True) -> Iterator[ImageBackup]:
    """Yield for each target and each image of these services whether it would come back from there."""
    targets = sorted((target for target in view.backup_targets.values() if _gets_images(target)), key=name_of)
    needs = needs_of(services) if targets else {}
    for target in targets:
        for image in target.images:
            if image.name in needs and not image.unused_since_s:
                yield image_status(target, image, with_errors=with_errors)


def _gets_images(target: BackupTarget) -> bool:
    return bool(target.images) and not target.read_only


def image_status(target: BackupTarget, image: StoredImage, *, with_errors: bool = True) -> ImageBackup:
    """Say whether an image would come back from the target. An error may have the target's address."""
    status = ImageBackup(name=image.name, target=name_of(target))
    if image.snapshot_id and not lacks_snapshot(target, image.snapshot_id):
        return status
    error = target.state.error if image.snapshot_id else image.error or target.state.error
    if error and not with_errors:
        error = "An admin sees why."
    subject = f"The image {short_name(image.name)}, which no registry has, is not in the target {status.target}"
    status.is_under_way = not error
    status.warning = f"{subject}. {error}" if error else f"{subject} yet."
    return status
