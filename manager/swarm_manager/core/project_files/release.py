"""Which files a path gets: chooses what to compare, and lets `next_files.py` decide for each file."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from swarm_api.spec._sent_files import ALL_NAMED, IGNORED, UNTRACKED, SentFiles
from swarm_api.spec.project_folders import path_digest
from swarm_api.types_pb2 import Checkout, FileArchive

from swarm_manager.core.project_files.deployed import Deployed
from swarm_manager.core.project_files.large_folders import LargeData
from swarm_manager.core.project_files.next_files import NextFiles, Terms, next_files
from swarm_manager.core.project_files.paths import Deploy, Owner, Place, ProjectPath
from swarm_manager.core.project_files.stored_files import (
    empty_checkout,
    empty_folder,
    fits,
    inner_path,
    is_archive,
    read_files,
    with_listing,
)
from swarm_manager.core.state.objects import copy_of


@dataclass(frozen=True, slots=True)
class Release:
    """The next files of a volume, or of one place's read-only copies."""

    changes: NextFiles
    terms: Terms
    is_deployed: bool  #: the deployed archive will do, so nothing restarts
    has_other_owner: bool = False  #: the user has changed the folder's owner in vain
    is_as_sent: bool = False  #: these copies have no file or owner from another checkout


@dataclass(frozen=True)
class Sides:
    """A path as the checkout and the cluster have it."""

    deploy: Deploy
    path: ProjectPath
    deployed: Deployed
    large: LargeData | None = None

    @property
    def uploads(self) -> Sequence[Checkout.Upload]:
        """The data that arrive with this deploy by a stream."""
        return self.large.uploads if self.large else ()

    @property
    def is_written(self) -> bool:
        """Whether a node has the volume, or will have it before the first task starts."""
        return self.deployed.has_volume or bool(self.uploads)

    @property
    def has_begun_without_release(self) -> bool:
        """Whether a path of the cluster's has its volume and no deployed files: it began empty, or was down."""
        return self.path.owner is Owner.CLUSTER and self.deployed.files is None and self.deployed.is_in_use


# Volumes


def release_of_files(sides: Sides, files: SentFiles, places: Sequence[Place]) -> Release | None:
    """Return the release for a path that is sent with these files; None if none of them are to arrive."""
    terms = _terms(sides, places)
    if sides.has_begun_without_release and not terms.overwrite:
        return None
    release = _release(sides, files, terms)
    # In the path of the only checkout, another owner may be the user's doing.
    may_be_meant = sides.deployed.is_sole_checkout and sides.path.owner is not Owner.CLUSTER
    differs = files.entries[""].uid != release.changes.files.entries[""].uid
    return replace(release, has_other_owner=may_be_meant and differs)


def release_of_missing(sides: Sides, places: Sequence[Place]) -> Release | None:
    """Return the release for a path that is missing or empty; None if it has no files to go on with."""
    earlier = _files_of_missing(sides, places)
    if earlier is None:
        return None
    release = _release(sides, empty_checkout(earlier, sides.path.sent.listing), _terms(sides, places))
    is_meant = sides.is_written or sides.path.owner is Owner.CHECKOUT or _is_only_absent(sides, release)
    return release if is_meant else None  # otherwise `hidden_data` asks for consent


def _files_of_missing(sides: Sides, places: Sequence[Place]) -> SentFiles | None:
    path, deployed = sides.path, sides.deployed
    if deployed.files is not None:
        return deployed.files
    is_writable = any(place.mount and not place.mount.read_only for place in places)
    if is_writable and deployed.cluster_copies and deployed.cluster_copies.entries[""].is_folder:
        return deployed.cluster_copies
    if sides.uploads:
        return empty_folder()
    awaits_files = path.owner is Owner.CHECKOUT and not (sides.is_written or path.listed.facts.is_edit)
    has_deletions = sides.is_written and path.owner is not Owner.CLUSTER and bool(path.listed.facts.superseded)
    if awaits_files or has_deletions:
        return empty_folder(next((place.offer.mount.volume_owner for place in places if place.offer), None))
    return None


def _is_only_absent(sides: Sides, release: Release) -> bool:
    """Say whether the checkout may lack the path for another reason than that its user has deleted it."""
    files, terms = release.changes.files, release.terms
    top = files.entries[""]
    if top.is_folder:
        return bool(release.changes.kept)
    is_ignored = files.state_of_missing("", top.git) == IGNORED
    return "" not in terms.overwrite and (terms.was_down or is_ignored or sides.path.owner is Owner.CLUSTER)


def _terms(sides: Sides, places: Sequence[Place]) -> Terms:
    overwrite = sides.deploy.overwrites(places)
    if sides.path.owner is Owner.CLUSTER:  # it has no conflicts
        overwrite = [path for path in overwrite if path != ALL_NAMED]
    return Terms(
        is_written=sides.is_written,
        was_down=sides.deployed.mounted is None,
        overwrite=overwrite,
        large_paths=sides.large.pieces.keys() if sides.large else (),
        is_finalized=sides.deploy.is_finalized,
    )


def _release(sides: Sides, files: SentFiles, terms: Terms) -> Release:
    deployed = sides.deployed
    sent = with_listing(files, sides.path.sent.listing, is_sole=deployed.is_sole_checkout, has_links=True)
    sent.facts.uploads.extend(sides.uploads)
    if sides.is_written:
        before = deployed.release or deployed.mounted
        sent.facts.predecessor = path_digest(" ".join(before.parts) if before else str(deployed.index))
    changes = next_files(_predecessor(sides, sent), sent, terms)
    may_drop_kept = sides.is_written and changes.kept and sides.path.owner is not Owner.CLUSTER
    if may_drop_kept and not fits(changes.files.archive()):  # the volume has them, and keeps them
        changes = replace(changes, files=SentFiles(sent.entries, changes.files.checkout))
    is_new = changes.is_new or (sides.is_written and terms.overwrite)
    return Release(changes, terms, is_deployed=deployed.files is not None and not is_new)


def _predecessor(sides: Sides, sent: SentFiles) -> SentFiles | None:
    if sides.has_begun_without_release:  # so that only the paths to overwrite arrive, and nothing is deleted
        return SentFiles({"": sent.entries[""]}, Checkout(path=sent.facts.path, is_edit=True))
    if (copies := sides.deployed.cluster_copies) is not None:
        return SentFiles(copies.entries, sent.checkout)
    return sides.deployed.files


def files_of_copies(sides: Sides, place: Place) -> SentFiles | None:
    """Return a place's read-only copies as the files for a volume."""
    files = read_files(place.copies, place.target, sides.deploy.configs)
    if files is None or is_archive(place.copies):
        return files
    entries = dict(files.entries)
    deployed = sides.deployed.files or SentFiles({})
    for path, old in deployed.entries.items():  # single files say nothing of their folders
        if old.is_folder and (path not in entries or entries[path].is_folder):
            entries[path] = copy_of(old)
    return SentFiles.of(SentFiles(entries).archive())


# Read-only copies


def release_of_copies(sides: Sides, place: Place) -> Release | None:
    """Return copies that keep the ignored files of other checkouts; None if the place stays as it is sent."""
    had = sides.deployed.at(place)
    earlier = _earlier_copies(sides, place)
    files = read_files(place.copies, place.target, sides.deploy.configs)
    if earlier is not None and not place.copies:
        files = empty_checkout(earlier, FileArchive())
    if files is None:
        return None
    # A missing path needs consent while its service exists. After `down`, it says nothing in any checkout.
    is_sole = sides.deployed.is_sole_checkout and (bool(place.copies) or had.service.exists)
    sent = with_listing(files, sides.path.sent.listing, is_sole=is_sole, has_links=False)
    terms = Terms(is_writable=False, overwrite=sides.deploy.overwrites([place]))
    if place.copies or sent.belongs_to_cluster or sent.entries[""].is_folder:
        changes = next_files(earlier, sent, terms)
    else:
        changes = _missing_file(sent, terms)
    if not (place.copies or sent.belongs_to_cluster or changes.kept):
        return None
    is_deployed = is_archive(had.copies) and not changes.is_new
    return Release(changes, terms, is_deployed, is_as_sent=not changes.kept and _owners(changes.files) == _owners(sent))


def _owners(files: SentFiles) -> dict[str, tuple[int, int]]:
    return {path: (files.entries[path].uid, files.entries[path].gid) for path in files.files}


def _earlier_copies(sides: Sides, place: Place) -> SentFiles | None:
    deployed, had = sides.deployed, sides.deployed.at(place)
    if not had.copies and sides.path.owner is Owner.CLUSTER:  # it was writable, or another service's
        return deployed.files or deployed.cluster_copies
    files = read_files(had.copies, place.target, deployed.configs)
    if files is None or files.facts.path not in (b"", sides.path.listed.facts.path):  # another folder was there
        return None
    if not is_archive(had.copies):  # a single file's config does not say what git knew of it
        ignored = {inner_path(file.target.name, place.target) for file in had.recorded_copies}
        for path in ignored.intersection(files.files):
            files.entries[path].git = IGNORED
    return files


def _missing_file(sent: SentFiles, terms: Terms) -> NextFiles:
    is_kept = sent.state_of_missing("", UNTRACKED) == IGNORED and not (sent.facts.is_sole or "" in terms.overwrite)
    sent.entries[""].git = IGNORED
    return NextFiles(sent, is_new=False, kept=[""] if is_kept else [])
