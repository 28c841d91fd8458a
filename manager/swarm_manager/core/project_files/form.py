"""What each path of a project becomes. `_TABLE` decides that for each of its places: the first row that fits holds."""

from collections.abc import Callable, Container, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from functools import cached_property

from swarm_api.control_pb2 import FolderMount
from swarm_api.spec._sent_files import IGNORED
from swarm_api.types_pb2 import Mount

from swarm_manager.core.project_files.deployed import Deployed
from swarm_manager.core.project_files.large_folders import is_global, is_one_piece, is_writable, large_data
from swarm_manager.core.project_files.paths import Deploy, Key, Owner, Place, ProjectPath, sent_in_part
from swarm_manager.core.project_files.release import (
    Release,
    Sides,
    files_of_copies,
    release_of_copies,
    release_of_files,
    release_of_missing,
)
from swarm_manager.core.project_files.stored_files import is_archive, read_files


class Form(Enum):
    """What a service has at one place."""

    COPIES = auto()  #: read-only configs
    EMPTY_VOLUME = auto()  #: a volume for data, which begins without files
    FILLED_VOLUME = auto()  #: a volume that gets the files of a release, and perhaps an upload
    KEPT_VOLUME = auto()  #: the volume that a node has, and to which the deploy brings nothing
    NODE_PATH = auto()  #: a bind of the checkout's absolute path
    KEPT_BIND = auto()  #: the bind that the service has, which may hold data by now
    KEPT_PLACEHOLDERS = auto()  #: the copies of files like `.gitkeep` that the service has, and no volume
    PART_OF_OUTER = auto()  #: no mount of its own, unless `specs.py` nests its empty volume


class Earlier(Enum):
    """Why a path does not get the volume that is offered."""

    BIND = auto()  #: release 0.2 bound large folders on the node
    COPIES = auto()  #: release 0.4 had only read-only copies
    PLAIN_FILE = auto()  #: release 0.7 had them for most single files


@dataclass(frozen=True)
class Decision(Sides):
    """All that is decided for one path. Each answer is worked out when it is first asked for."""

    withheld: Container[str] = ()  #: the paths that keep an earlier form

    def form(self, place: Place) -> Form:
        """Return what the place becomes."""
        return next(form for fits, form in _TABLE if fits(self, place))

    @cached_property
    def forms(self) -> list[tuple[Place, Form]]:
        """Each place with its form."""
        return [(place, self.form(place)) for place in self.path.places]

    @property
    def target(self) -> str:
        """The path in a container by which sentences name its files."""
        offered = (offer.mount.target for offer in self.path.partial_offers)
        return next(offered, None) or next(iter(self.in_volume.values())).target

    @cached_property
    def earlier_forms(self) -> dict[Key, Earlier]:
        """The places that would lose an earlier form. Then no service gets the volume, so that all see the same."""
        places = (one for one in self.path.own_places if _asks_for_volume(self, one) or _is_uploaded(self, one))
        found = ((place, _earlier_form(self, place)) for place in places)
        return {place.key: earlier for place, earlier in found if earlier}

    @cached_property
    def with_files(self) -> dict[Key, Place]:
        """The places that get the volume with the checkout's files."""
        places = () if self.earlier_forms else self.path.places
        wanted = (place for place in places if _asks_for_volume(self, place) and not self.would_cover_data(place))
        # A volume inside a folder that keeps its form would not be the same in all services.
        taken = (place for place in wanted if not (place.offer and place.offer.outer_folder in self.withheld))
        return {place.key: place for place in sorted(taken, key=lambda place: place.offer is None)}

    @cached_property
    def in_volume(self) -> dict[Key, Place]:
        """The places that have the volume if it gets a release: those that mount it, and those that see it inside."""
        own = self.with_files or {place.key: place for place in self.path.places if _is_empty(self, place)}
        inner = {place.key: place for place in self.path.places if own and _sees_volume(self, place)}
        return own | inner

    @cached_property
    def volume(self) -> Release | None:
        """The next release of its volume."""
        places = list(self.in_volume.values())
        if self.deploy.is_rollback or self.earlier_forms or not places:
            return None
        if not self.with_files:
            return release_of_missing(self, places)
        first = places[0]
        files = read_files(first.offer.files, "", self.deploy.configs) if first.offer else files_of_copies(self, first)
        return release_of_files(self, files, places) if files else None

    @cached_property
    def copies(self) -> Mapping[Key, Release]:
        """The next release of each place's read-only copies. Without one, they stay as they are sent."""
        path = self.path
        if not path.is_described or self.volume or any(_keeps_volume(self, place) for place in path.places):
            return {}
        is_ignored = any(entry.git == IGNORED for entry in path.sent.listing.entries[:1])
        if self.earlier_forms and not (is_ignored and Earlier.PLAIN_FILE in self.earlier_forms.values()):
            return {}
        places = (place for place in path.own_places if place.mount is None or _is_empty(self, place))
        found = ((place, release_of_copies(self, place)) for place in places)
        return {place.key: release for place, release in found if release}

    @cached_property
    def is_single_file(self) -> bool:
        """Whether a path that is missing has been deployed as the volume of one file."""
        return any(self.deployed.subpath(place) for place in self.path.places if _is_empty(self, place))

    @cached_property
    def file_writers(self) -> list[FolderMount]:
        """The offers with which services could write the path, if it is a single file."""
        offers = (place.offer for place in self.path.places if place.offer)
        return [offer for offer in offers if offer.mount.volume_subpath and not offer.mount.read_only]

    @cached_property
    def old_engines(self) -> frozenset[str]:
        """The nodes on which one of these services may run, and would get a read-only copy."""
        by_service = self.deploy.old_engines
        return frozenset(node_id for offer in self.file_writers for node_id in by_service.get(offer.service, ()))

    @cached_property
    def has_files(self) -> bool:
        """Whether the checkout or the cluster has files for it, which the user may ask to overwrite."""
        had = (self.deployed.at(place) for place in self.path.places if _is_empty(self, place))
        goes_missing = any(self.deployed.files or self.deployed.cluster_copies or one.copies for one in had)
        return bool(self.large or self.volume or self.with_files or self.copies or goes_missing)

    @cached_property
    def keeps_default_owner(self) -> bool:
        """Whether an empty folder stays without an owner, which release 0.4 did not know."""
        had = (self.deployed.at(place) for place in self.path.own_places if place.offer)
        earlier = (one.mount for one in had if one.service.is_of_0_4 and one.service.may_have_run)
        return not self.deploy.allows_changes and any(one and not one.HasField("volume_owner") for one in earlier)

    def would_cover_data(self, place: Place) -> bool:
        """Say whether an inner folder, which earlier checkouts lacked, would hide a part of a written one."""
        had = self.deployed.at(place)
        is_new = had.service.is_known and had.mount is None
        return is_new and had.is_outer_written and place.offer is not None and not self.deploy.allows_changes


def decide(deploy: Deploy, found: Sequence[tuple[ProjectPath, Deployed]]) -> list[Decision]:
    """Decide for all paths. Raises FolderError.

    A path depends on the folder around it in two ways, which are settled first: whether that is sent in part, and
    whether it keeps an earlier form.
    """
    in_part = (one for one in found if one[0].partial_offers and not _stays_on_nodes(*one))
    large = {path.name: large_data(path, deployed, deploy) for path, deployed in in_part}
    wholes = {name: data.is_whole for name, data in large.items()}
    withheld: set[str] = set()
    decisions = []
    for path, deployed in found:
        begins_again = wholes.get(path.name) and deployed.unclaimed_upload is not None
        sent = sent_in_part(path, wholes, deploy.request.name)
        known = deployed.without_release() if begins_again else deployed
        decisions.append(Decision(deploy, sent, known, large.get(path.name), withheld))
    withheld.update(decision.path.name for decision in decisions if decision.earlier_forms)
    return decisions


def _stays_on_nodes(path: ProjectPath, deployed: Deployed) -> bool:
    """Say whether a large folder is a path on the nodes, instead of being sent in part."""
    had = [(deployed.at(place), place) for place in path.own_places]
    if any(one.mount and one.mount.source == path.sent.node_path and one.service.may_have_run for one, _ in had):
        return True
    if deployed.has_volume:
        return False
    is_whole = is_one_piece(path, deployed)
    if is_whole and not is_writable(path):
        return True
    follows_checkout = path.owner is Owner.CHECKOUT and is_writable(path)
    uses_node_path = deployed.is_on_a_node and not follows_checkout  # no deploy would bring changes there
    if deployed.files is not None or any(one.service.latest.copies_at(place.target) for one, place in had):
        return is_whole and uses_node_path and path.owner is not Owner.CLUSTER
    return uses_node_path or is_global(path)


def _asks_for_volume(decision: Decision, place: Place) -> bool:
    """A path with `x-files` keeps its volume although it is only read, and has become small enough for copies."""
    if place.offer is not None:
        return bool(place.offer.files)
    is_declared = decision.path.owner is not Owner.UNSTATED and decision.deployed.holds_files
    return is_declared and bool(place.copies) and not (place.is_nested or place.takes_any_node)


def _earlier_form(decision: Decision, place: Place) -> Earlier | None:
    deploy, had = decision.deploy, decision.deployed.at(place)
    if place.is_plain_file and not deploy.is_finalized:
        return Earlier.PLAIN_FILE
    is_copy = place.is_plain_file and deploy.request.offers_plain_files and decision.deployed.is_copied_file
    if is_copy and decision.old_engines:  # new tasks might only get a copy again
        return Earlier.PLAIN_FILE
    if deploy.allows_changes:
        return None
    if is_copy:
        return Earlier.PLAIN_FILE
    if had.service.may_have_run and had.relative_bind:
        return Earlier.BIND
    has_copies = had.mount is None and had.service.latest.files_below(place.target)
    return Earlier.COPIES if had.service.may_have_run and had.service.is_of_0_4 and has_copies else None


def _is_empty(decision: Decision, place: Place) -> bool:
    """Say whether the spec has the volume for a path that is missing or empty."""
    return place.mount is not None and place.mount.source == decision.path.name != ""


def _is_uploaded(decision: Decision, place: Place) -> bool:
    return place.partial_offer is not None and _is_empty(decision, place)


def _sees_volume(decision: Decision, place: Place) -> bool:
    """Say whether the service has, or is offered, the path's volume inside another mount."""
    is_inside = place.is_nested and place.is_listed
    return is_inside and (place.nested_offer is not None or decision.deployed.at(place).is_own_volume)


# The rows


def _keeps_bind(decision: Decision, place: Place) -> bool:
    deploy, had = decision.deploy, decision.deployed.at(place)
    bind = had.relative_bind
    if bind is None or not had.service.may_have_run:
        return False
    if is_archive(place.copies):
        return not (deploy.allows_changes or deploy.is_rollback)
    is_alike = had.is_own_bind and place.mount is not None and place.mount.read_only == bind.read_only
    return is_alike and _has_become_empty(decision, place)


def _keeps_placeholders(decision: Decision, place: Place) -> bool:
    had = decision.deployed.at(place)
    return bool(had.placeholders) and had.mount is None and _has_become_empty(decision, place)


def _has_become_empty(decision: Decision, place: Place) -> bool:
    """Release 0.2 bound a folder of empty subfolders on the node, and sent one with only a `.DS_Store` as files."""
    service = decision.deployed.at(place).service
    is_protected = decision.deploy.needs_consent and service.exists and service.may_have_run
    is_empty = _is_empty(decision, place) and not decision.deployed.has_filled_volume
    return is_protected and is_empty and place.key not in decision.copies


def _gets_files(decision: Decision, place: Place) -> bool:
    return place.key in decision.in_volume and decision.volume is not None


def _keeps_volume(decision: Decision, place: Place) -> bool:
    deployed = decision.deployed
    if decision.with_files or decision.deploy.is_rollback:
        return bool(decision.with_files) and place.key in decision.in_volume
    if decision.is_written and decision.is_single_file:
        return _is_empty(decision, place)
    is_apart = decision.is_written and place.nested_offer is None
    return _sees_volume(decision, place) and (deployed.has_filled_volume or is_apart)


def _is_nested(_: Decision, place: Place) -> bool:
    return place.is_nested


def _has_copies(decision: Decision, place: Place) -> bool:
    return bool(place.copies) or place.key in decision.copies


def _is_bind(_: Decision, place: Place) -> bool:
    return place.mount is not None and place.mount.type == Mount.TYPE_BIND


_TABLE: Sequence[tuple[Callable[[Decision, Place], bool], Form]] = (
    (_keeps_bind, Form.KEPT_BIND),  # a deployed place keeps its form until the user consents
    (_keeps_placeholders, Form.KEPT_PLACEHOLDERS),
    (_gets_files, Form.FILLED_VOLUME),  # containers may write it, or it is missing and has deployed files
    (_keeps_volume, Form.KEPT_VOLUME),  # a node has its data, and there is no release
    (_is_nested, Form.PART_OF_OUTER),
    (_has_copies, Form.COPIES),  # it is only read, or it is missing and has deployed copies
    (_is_bind, Form.NODE_PATH),  # it is too large
    (lambda *_: True, Form.EMPTY_VOLUME),
)
