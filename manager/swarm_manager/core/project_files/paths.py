"""What a deploy's request says of each path of the project. No other module reads its offers.

The specs have the simplest form of a path: read-only copies, an empty volume, or a bind. Beside them, the request
*offers* volumes: with all files (`folder_mounts`), with those that fit (`partial_mounts`), or inside another mount
(`nested_mounts`). Only the manager knows which form a deployed service has, so `form.py` chooses.
"""

import os
import posixpath
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from functools import cached_property

from swarm_api.control_pb2 import DeployStackRequest, FolderMount, NestedMount, SentFolder
from swarm_api.naming import STACK_LABEL
from swarm_api.spec._sent_files import ALL_NAMED, SentFiles
from swarm_api.spec._single_files import plain_file_offers
from swarm_api.spec.host_paths import canonical, is_below, with_parents
from swarm_api.spec.modes import is_on_every_node
from swarm_api.types_pb2 import Checkout, ConfigReference, Mount

from swarm_manager.core.project_files.stored_files import Configs, Targets, inner_path

Key = tuple[str, str]  #: a service, and a path in its containers


class Owner(Enum):
    """Whose files these are, as `x-files` says."""

    UNSTATED = Checkout.FILES_UNSPECIFIED
    CHECKOUT = Checkout.FILES_CHECKOUT
    CLUSTER = Checkout.FILES_CLUSTER


@dataclass(frozen=True, slots=True)
class Deploy:
    """What holds for all paths of a request."""

    request: DeployStackRequest
    configs: Configs  #: those that it sends
    is_rollback: bool
    needs_consent: bool  #: an objection would refuse it
    is_finalized: bool  #: the rules of release 0.8 have begun
    old_engines: Mapping[str, frozenset[str]]  #: by service, the nodes that cannot mount one file of a volume

    @property
    def allows_changes(self) -> bool:
        """Whether the user consents to other forms."""
        return self.request.allow_mount_changes

    def overwrites(self, places: Iterable["Place"]) -> list[str]:
        """Return the paths in a folder with these places at which the user wants the checkout's files."""
        paths: set[str] = set()
        for target in (canonical(place.target) for place in places):
            for asked in self.request.overwrite_files:
                if asked == ALL_NAMED:
                    paths.add(asked)
                elif is_below(canonical(asked), target):
                    paths.add(inner_path(canonical(asked), target))
        return sorted(paths)


@dataclass(frozen=True, slots=True)
class Place:
    """Where one service has a path, what its spec has there, and what the request offers instead."""

    service: str
    target: str
    is_nested: bool  #: the service mounts only a folder around the path
    is_listed: bool  #: the client names it among the path's places; otherwise it has only made an offer for it
    takes_any_node: bool
    is_global: bool
    is_plain_file: bool  #: it is offered a volume for a single file, which release 0.7 sent only as a copy
    mount: Mount | None
    copies: Sequence[ConfigReference]
    inner_files: frozenset[str]  #: the targets of all the spec's configs at and below it
    inner_keyed: frozenset[str]  #: the relative paths below it that have a mount of their own with `x-files`
    offer: FolderMount | None  #: without files, it only gives an empty folder its owner
    partial_offer: FolderMount | None
    nested_offer: NestedMount | None

    @property
    def key(self) -> Key:
        """What tells it from all other places."""
        return self.service, self.target


@dataclass(frozen=True)
class ProjectPath:
    """A file or folder of the project, with its places in the services of this deploy."""

    sent: SentFolder
    is_described: bool  #: otherwise `sent` has only a name, which is empty for the archive of a single file
    places: Sequence[Place]

    @property
    def name(self) -> str:
        """The name of the volume that would stand for it."""
        return self.sent.name

    @property
    def owner(self) -> Owner:
        """Whose files these are."""
        stated = self.sent.listing.checkout.files
        return next((owner for owner in Owner if owner.value == stated), Owner.UNSTATED)

    @cached_property
    def listed(self) -> SentFiles:
        """The checkout's files, without their content."""
        return SentFiles.of(self.sent.listing)

    @cached_property
    def own_places(self) -> list[Place]:
        """The places at which a service mounts the path itself."""
        return [place for place in self.places if not place.is_nested]

    @cached_property
    def partial_offers(self) -> list[FolderMount]:
        """The offers for a *large* folder, which does not fit into a deploy."""
        return [place.partial_offer for place in self.places if place.partial_offer and self.sent.node_path]


def read_paths(request: DeployStackRequest, folder_of: Callable[[Mount], str]) -> list[ProjectPath]:
    """Return the paths in the order in which a new spec gets their mounts. `folder_of` names a mount's folder."""
    reader = _Reader(request)
    unlisted: dict[str, dict[Key, bool]] = defaultdict(dict)
    for name, key, is_nested in reader.mounts(folder_of):
        unlisted[name].setdefault(key, is_nested)
    described = {folder.name: folder for folder in request.sent_folders}
    paths = [reader.path(described.get(name), name, unlisted[name]) for name in dict.fromkeys([*unlisted, *described])]
    known = {place.key for path in paths for place in path.places}
    archives = ((service, target) for service, spec in reader.specs.items() for target in spec.archives)
    return paths + [reader.path(None, "", {key: False}) for key in archives if key not in known]


class _Reader:
    """The request, indexed by place."""

    def __init__(self, request: DeployStackRequest) -> None:
        self.specs = {spec.annotations.name: Targets(spec.task.container) for spec in request.services}
        self._global = {spec.annotations.name for spec in request.services if is_on_every_node(spec)}
        self._offers = {(offer.service, offer.mount.target): offer for offer in request.folder_mounts}
        self._plain_files = {(offer.service, offer.mount.target) for offer in plain_file_offers(request)}
        self._nested = {(offer.service, offer.mount.target): offer for offer in request.nested_mounts}
        partial = (offer for folder in request.sent_folders if folder.node_path for offer in folder.partial_mounts)
        self._partial = {(offer.service, offer.mount.target): offer for offer in partial}
        self._keyed: dict[Key, set[str]] = defaultdict(set)
        for place in (place for one in request.sent_folders if one.listing.checkout.files for place in one.places):
            for outer in with_parents(posixpath.dirname(canonical(place.target))):
                self._keyed[place.service, outer].add(inner_path(place.target, outer))

    def mounts(self, folder_of: Callable[[Mount], str]) -> Iterator[tuple[str, Key, bool]]:
        """Yield the folder and the place of each volume that is offered or empty, and whether it is nested."""
        found = [(offer.service, offer.mount, bool(offer.outer_folder)) for offer in self._offers.values()]
        found += ((offer.service, offer.mount, True) for offer in self._nested.values())
        for service, spec in self.specs.items():
            found += ((service, mount, False) for target, mount in spec.mounts.items() if target not in spec.archives)
        for service, mount, is_nested in found:
            if name := folder_of(mount):
                yield name, (service, mount.target), is_nested

    def path(self, described: SentFolder | None, name: str, offered: Mapping[Key, bool]) -> ProjectPath:
        sent = described or SentFolder(name=name)
        places = {(place.service, place.target): place for place in sent.places}
        listed = set(places if described else offered)
        for (service, target), is_nested in offered.items():
            places.setdefault((service, target), SentFolder.Place(service=service, target=target, is_nested=is_nested))
        source = os.fsdecode(sent.listing.checkout.path)
        deployed = (key for key in places if key[0] in self.specs)
        own = [self._place(places[key], source, is_listed=key in listed) for key in deployed]
        return ProjectPath(sent, described is not None, own)

    def _place(self, place: SentFolder.Place, source: str, *, is_listed: bool) -> Place:
        spec, key = self.specs[place.service], (place.service, place.target)
        return Place(
            service=place.service,
            target=place.target,
            is_nested=place.is_nested,
            is_listed=is_listed,
            takes_any_node=place.takes_any_node,
            is_global=place.service in self._global,
            is_plain_file=key in self._plain_files,
            mount=spec.mounts.get(place.target),
            copies=spec.copies_of(source, place.target),
            inner_files=frozenset(file.target.name for file in spec.files_below(place.target)),
            inner_keyed=frozenset(self._keyed.get((place.service, canonical(place.target)), ())),
            offer=self._offers.get(key),
            partial_offer=self._partial.get(key),
            nested_offer=self._nested.get(key),
        )


def sent_in_part(path: ProjectPath, large: Mapping[str, bool], stack: str) -> ProjectPath:
    """Return the path as if the `large` folders had only the files that fit.

    `large` says for each of them whether all its files are uploaded. Such a folder then looks like a missing one, so
    that a checkout which lacks it gives the same spec.
    """

    def with_offer(place: Place) -> Place:
        offer = place.partial_offer
        if offer is None or (path.name if path.sent.node_path else offer.outer_folder) not in large:
            return place
        if not offer.mount.project_folder:
            return replace(place, mount=None, copies=offer.files)
        if path.name not in large or (offer.files and not large[path.name]):
            return replace(place, offer=offer)
        empty = Mount(type=Mount.TYPE_VOLUME, source=path.name, target=place.target, read_only=offer.mount.read_only)
        empty.volume_labels[STACK_LABEL] = stack
        empty.volume_no_copy = place.is_nested
        if place.is_nested:
            return replace(place, nested_offer=NestedMount(service=place.service, mount=empty))
        return replace(place, mount=empty)

    if not any(place.partial_offer for place in path.places):
        return path
    return replace(path, places=list(map(with_offer, path.places)))
