"""Gives the `folder_mounts` of a deploy their next release, and adds those of folders that the checkout lacks."""

from collections import defaultdict
from dataclasses import replace

from swarm_api.control_pb2 import FolderMount, SentFolder
from swarm_api.kinds import SERVICE, name_of
from swarm_api.spec._sent_files import ALL_NAMED, IGNORED, SentFiles
from swarm_api.spec.archives import archives_of, references_to
from swarm_api.spec.project_folders import folder_of_mount, path_digest
from swarm_api.text._file_names import shown_path
from swarm_api.types_pb2 import Checkout

from swarm_manager.core.data.file_conflicts import changed_by_both, refuses_conflicts
from swarm_manager.core.data.project_folders import has_volume, volume_mounts
from swarm_manager.core.mounts.container_folders import FolderError
from swarm_manager.core.mounts.hidden_data import has_data
from swarm_manager.core.project_files import sentences
from swarm_manager.core.project_files.draft import Draft, Place, WrittenRelease, fits, mount_at
from swarm_manager.core.project_files.next_files import NextFiles, Terms, next_files
from swarm_manager.core.project_files.read_only import cluster_copies
from swarm_manager.core.project_files.stored_files import empty_checkout, empty_folder, read_files, with_listing
from swarm_manager.core.project_files.uploads import unclaimed_upload
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import copy_of, is_live


def release_writable_folders(draft: Draft) -> set[str]:
    """Complete the draft, and return the names of the folders that are writable. Raises FolderError."""
    request = draft.request
    asked: dict[str, list[FolderMount]] = defaultdict(list)
    for wanted in request.folder_mounts:
        if wanted.service in draft.containers and not _would_cover_data(draft, wanted):
            asked[folder_of_mount(wanted.mount)].append(wanted)
    described = _folders_of_mounts(draft) | {folder.name: folder for folder in request.sent_folders}
    decided = {name: _Folder(draft, folder, asked[name]).decide() for name, folder in described.items()}
    mounts = [copy_of(mount) for of_folder in decided.values() for mount in of_folder]
    del request.folder_mounts[:]
    request.folder_mounts.extend(mounts)
    taken = {(wanted.service, wanted.mount.target) for wanted in mounts}
    for nested in [nested for nested in request.nested_mounts if (nested.service, nested.mount.target) in taken]:
        request.nested_mounts.remove(nested)
    return {wanted.mount.project_folder for wanted in mounts}


def _folders_of_mounts(draft: Draft) -> dict[str, SentFolder]:
    """Return the folders as far as the mounts tell of them, because `sent_folders` need not name them all.

    Their order becomes that of the mounts in a spec.
    """
    request = draft.request
    mounts = [(one.service, one.mount, bool(one.outer_folder)) for one in request.folder_mounts]
    mounts += [(one.service, one.mount, True) for one in request.nested_mounts]
    for service, container in draft.containers.items():
        archives = archives_of(container)
        mounts += [(service, mount, False) for mount in container.mounts if mount.target not in archives]
    folders: dict[str, SentFolder] = {}
    for service, mount, is_nested in mounts:
        name = folder_of_mount(mount)
        place = Place(service=service, target=mount.target, is_nested=is_nested)
        if name and place not in folders.setdefault(name, SentFolder(name=name)).places:
            folders[name].places.append(place)
    return folders


def _would_cover_data(draft: Draft, wanted: FolderMount) -> bool:
    """Say whether an inner folder, which earlier checkouts lacked, would hide a part of a written one."""
    if not wanted.outer_folder or draft.request.allow_mount_changes or wanted.service not in draft.latest:
        return False
    if draft.old_mount(wanted.service, wanted.mount.target).target or not has_volume(draft.view, wanted.outer_folder):
        return False
    draft.findings.warnings.append(
        f"At {wanted.mount.target}, service {wanted.service} keeps its own files, and does not see what others write "
        "in that folder of the project."
    )
    return True


class _Folder:
    """One folder, with the mounts that the client has asked for."""

    def __init__(self, draft: Draft, described: SentFolder, asked: list[FolderMount]) -> None:
        self._draft, self._described, self._asked = draft, described, asked
        self._name = described.name
        self._uploads = draft.new_uploads.get(self._name, [])
        self._is_written = has_volume(draft.view, self._name) or bool(self._uploads)
        self._is_sole = draft.is_sole_checkout(self._name)
        self._belongs_to_cluster = described.listing.checkout.files == Checkout.FILES_CLUSTER
        self._follows_checkout = described.listing.checkout.files == Checkout.FILES_CHECKOUT

    def decide(self) -> list[FolderMount]:
        if not any(wanted.files for wanted in self._asked):
            return self._decide_empty()
        files = read_files(self._asked[0].files, "", self._draft.sent_configs)
        if files is None:
            return self._asked
        mounts = self._asked + self._inner_mounts(self._asked)
        terms = self._terms(mounts)
        if self._has_begun_without_release() and not terms.overwrite:
            return self._without_files()
        release = self._next_files(files, terms)
        self._give(mounts, release, terms)
        self._tell_of_owner(files, release.files, mounts[0].mount.target)
        return mounts

    def _has_begun_without_release(self) -> bool:
        """Say whether a folder of the cluster's has its volume and no deployed files: it began empty, or was down."""
        draft = self._draft
        if not self._belongs_to_cluster or draft.deployed_files(self._name) is not None:
            return False
        return draft.has_volume_for(self._described) and unclaimed_upload(draft.view, self._name) is None

    def _without_files(self) -> list[FolderMount]:
        """Return the mounts as a checkout that lacks the folder gets them, so that both give the same spec."""
        mounts = list(map(copy_of, self._asked))
        for wanted in mounts:
            del wanted.files[:]
            wanted.mount.volume_no_copy = bool(wanted.outer_folder)
        return mounts + self._inner_mounts(mounts)

    def _decide_empty(self) -> list[FolderMount]:
        draft = self._draft
        mounts = self._mounts_of_empty_volume()
        deployed = draft.deployed_files(self._name) if mounts else None
        if deployed is None and not all(wanted.mount.read_only for wanted in mounts):
            copies = cluster_copies(draft, self._described)
            deployed = copies if copies and copies.entries[""].is_folder else None
        if deployed is None and mounts and self._uploads:
            deployed = empty_folder()
        if deployed is None and mounts and self._awaits_files():
            deployed = self._empty_with_owner()
        if deployed is None:
            is_file = self._is_written and any(wanted.mount.volume_subpath for wanted in mounts)
            return mounts if is_file else self._with_first_owner() + self._inner_mounts([], of_plain_volume=False)
        mounts += self._inner_mounts(mounts)
        terms = self._terms(mounts)
        release = self._next_files(empty_checkout(deployed, self._described.listing), terms)
        if not (self._is_written or self._follows_checkout or self._is_only_absent(release, terms)):
            return self._asked  # `hidden_data` asks for consent
        self._give(mounts, release, terms)
        return mounts

    def _awaits_files(self) -> bool:
        """Say whether an empty folder is the checkout's, and so an empty release instead of a volume for data."""
        return self._follows_checkout and not (self._is_written or self._described.listing.checkout.is_edit)

    def _empty_with_owner(self) -> SentFiles:
        files = empty_folder()
        for owner in (wanted.mount.volume_owner for wanted in self._asked[:1]):
            top = files.entries[""]
            top.uid, top.gid, top.mode = int(owner.uid or 0), int(owner.gid or 0), owner.mode or top.mode
        return files

    def _is_only_absent(self, release: NextFiles, terms: Terms) -> bool:
        """Say whether a path that is missing or empty has deployed files to go on with."""
        top = release.files.entries[""]
        if top.is_folder:
            return bool(release.kept)
        is_ignored = release.files.state_of_missing("", top.git) == IGNORED
        return "" not in terms.overwrite and (terms.was_down or is_ignored or self._belongs_to_cluster)

    def _mounts_of_empty_volume(self) -> list[FolderMount]:
        draft, mounts = self._draft, []
        for place in draft.places_of(self._described):
            mount = mount_at(draft.containers[place.service], place.target)
            if mount is not None and mount.source == self._name:
                mounts.append(draft.folder_mount(self._name, place, read_only=mount.read_only))
        return mounts

    def _inner_mounts(self, others: list[FolderMount], *, of_plain_volume: bool = True) -> list[FolderMount]:
        """Return the mounts for services that see this folder inside another one, whatever the checkout has."""
        draft, mounts = self._draft, []
        taken = {(wanted.service, wanted.mount.target) for wanted in others}
        nested = {(one.service, one.mount.target): one.mount for one in draft.request.nested_mounts}
        has_own_volume = has_data(draft.view, volume_mounts(self._name)[0])
        for place in draft.places_of(self._described):
            key = place.service, place.target
            mount = nested.get(key) or draft.old_mount(*key)
            if not place.is_nested or key in taken or folder_of_mount(mount) != self._name:
                continue
            if of_plain_volume or has_own_volume or (self._is_written and key not in nested):
                mounts.append(draft.folder_mount(self._name, place, read_only=mount.read_only))
        return mounts

    def _with_first_owner(self) -> list[FolderMount]:
        """Return the mounts that give an empty folder its owner, unless another checkout has done so."""
        if self._is_sole:
            return self._asked
        old_mount = self._draft.old_mount
        return [one for one in self._asked if old_mount(one.service, one.mount.target).source != self._name]

    def _terms(self, mounts: list[FolderMount]) -> Terms:
        overwrite = self._draft.take_overwrites(wanted.mount.target for wanted in mounts)
        if self._belongs_to_cluster:  # it has no conflicts
            overwrite = [path for path in overwrite if path != ALL_NAMED]
        if overwrite and self._is_written:
            self._refuse_absent_fellows()
        return Terms(
            is_written=self._is_written,
            was_down=self._name not in self._draft.mounted,
            overwrite=overwrite,
            large_paths=self._draft.large_paths.get(self._name, ()),
            is_finalized=refuses_conflicts(self._draft.view),
        )

    def _refuse_absent_fellows(self) -> None:
        """A service that is not restarted would go on writing to the file that is set aside."""
        draft = self._draft
        for service in members_of(draft.view, SERVICE, draft.request.name):
            if name_of(service) in draft.containers:
                continue
            mounts = (mount for mount in service.spec.task.container.mounts if not mount.read_only)
            is_running = any(map(is_live, draft.view.tasks_of_service(service.id).values()))
            if is_running and self._name in map(folder_of_mount, mounts):
                raise FolderError(
                    f"Service {name_of(service)} may have the files open that would be overwritten; deploy it too, or "
                    "stop it first."
                )

    def _next_files(self, files: SentFiles, terms: Terms) -> NextFiles:
        sent = with_listing(files, self._described.listing, is_sole=self._is_sole, has_links=True)
        sent.facts.uploads.extend(self._uploads)
        if self._is_written:
            before = self._draft.deployed.get(self._name) or self._draft.mounted.get(self._name)
            sent.facts.predecessor = path_digest(" ".join(before.parts) if before else str(self._draft.view.index))
        deployed = self._draft.deployed_files(self._name)
        if (copies := cluster_copies(self._draft, self._described)) is not None:
            deployed = SentFiles(copies.entries, sent.checkout)
        if self._has_begun_without_release():  # so that only the paths to overwrite arrive, and nothing is deleted
            deployed = SentFiles({"": sent.entries[""]}, Checkout(path=sent.facts.path, is_edit=True))
        release = next_files(deployed, sent, terms)
        if self._is_written and release.kept and not (self._belongs_to_cluster or fits(release.files.archive())):
            return replace(
                release, files=SentFiles(sent.entries, release.files.checkout)
            )  # the volume has the others, and keeps them
        return release

    def _give(self, mounts: list[FolderMount], release: NextFiles, terms: Terms) -> None:
        draft, first = self._draft, mounts[0].mount
        files = draft.deployed_files(self._name)
        if release.conflicts:
            conflict = changed_by_both(shown_path(first.target, path) for path in release.conflicts)
            sentences.refuse(draft.view, draft.findings, conflict)
        if files is None or release.is_new or (self._is_written and terms.overwrite):
            files = release.files
            parts = draft.store(files, first.target)
        else:
            parts = list(draft.deployed[self._name].parts)
        for wanted in mounts:
            del wanted.files[:]
            wanted.files.extend(references_to(parts, wanted.mount.target))
            if files.ignored_databases:
                wanted.mount.has_ignored_database = True
            if files.tracked_folders:
                wanted.mount.has_tracked_files = True
        sentences.tell_changes(draft.findings, release, first.target, is_written=self._is_written)
        if self._is_written:
            overwrite = [path if path == ALL_NAMED else path or first.volume_subpath for path in terms.overwrite]
            copies = list(map(copy_of, mounts))
            draft.written.append(WrittenRelease(self._name, release.files, copies, overwrite, release.is_new))

    def _tell_of_owner(self, sent: SentFiles, release: SentFiles, target: str) -> None:
        """In the path of the only checkout, another owner may be the user's doing."""
        if self._is_sole and not self._belongs_to_cluster and sent.entries[""].uid != release.entries[""].uid:
            how = "run chown in a container" if self._is_written else "take the project down, and deploy it again"
            self._draft.findings.warnings.append(f"The files at {target} keep their owners; to change those, {how}.")
