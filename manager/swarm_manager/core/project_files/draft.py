"""A deploy's request while the steps of this package complete it."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from itertools import product

from swarm_api.control_pb2 import DeployStackRequest, FolderMount, FolderUpload, KeptFolder, SentFolder
from swarm_api.kinds import STACK
from swarm_api.naming import STACK_LABEL
from swarm_api.spec._sent_files import ALL_NAMED, SentFiles
from swarm_api.spec.archives import MAX_ARCHIVE_BYTES, MAX_ARCHIVE_ENTRIES, MAX_STORED_BYTES, split
from swarm_api.spec.host_paths import canonical, is_below
from swarm_api.specs_pb2 import ConfigSpec, ContainerSpec
from swarm_api.types_pb2 import Checkout, FileArchive, Mount, Remedy

from swarm_manager.core.data.project_folders import has_volume
from swarm_manager.core.mounts.container_folders import FolderError
from swarm_manager.core.mounts.findings import Findings
from swarm_manager.core.mounts.hidden_data import has_data
from swarm_manager.core.project_files.deployed_folders import files_of, kept_folders, mounted_folders, stack_configs
from swarm_manager.core.project_files.stored_files import inner_path
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View

Place = SentFolder.Place


@dataclass(frozen=True, slots=True)
class WrittenRelease:
    """Files that a node is to merge into a folder's volume."""

    folder: str
    files: SentFiles
    mounts: list[FolderMount]
    overwrite: list[str]  #: paths in the volume, or `ALL_NAMED`
    is_new: bool = True  #: otherwise the deploy leaves the folder its release


@dataclass(frozen=True, slots=True)
class LargeChange:
    """Large data without `x-files` that differ from their upload. They stay, unless they are among the `due_paths`."""

    folder: SentFolder
    target: str
    paths: list[str]  #: in the volume


class Draft:
    """A copy of the request, what the cluster has for its stack, and what the steps have decided."""

    def __init__(
        self, view: View, request: DeployStackRequest, latest: Mapping[str, ContainerSpec], findings: Findings
    ) -> None:
        self.view = view
        self.latest = latest
        self.findings = findings
        self.request = copy_of(request)
        self.containers = {spec.annotations.name: spec.task.container for spec in self.request.services}
        self.sent_configs = {spec.annotations.name: spec for spec in request.configs}
        self.stored_configs = stack_configs(view, request.name)
        self.mounted = mounted_folders(view, request.name)
        self.records = kept_folders(self.stored_configs)
        self.deployed = {name: record for name, record in self.records.items() if not record.copies} | self.mounted
        self._deployed_files: dict[str, SentFiles | None] = {}
        self.new_parts: dict[str, ConfigSpec] = {}
        self.new_records: dict[str, KeptFolder | None] = {}  #: of read-only folders; None ends one
        self.written: list[WrittenRelease] = []
        self.due_uploads: list[tuple[SentFolder, FolderUpload]] = []  #: without their volumes and nodes
        self.new_uploads: dict[str, list[Checkout.Upload]] = {}  #: by folder
        self.large_paths: dict[str, set[str]] = {}  #: where the checkout has data for uploads, by folder
        self.large_changes: list[LargeChange] = []
        self.unused_paths = set(request.overwrite_files)

    def places_of(self, folder: SentFolder) -> list[Place]:
        """Return where the services of this deploy have the folder."""
        return [place for place in folder.places if place.service in self.containers]

    def old_mount(self, service: str, target: str) -> Mount:
        """Return what the service has or had at this path; an empty mount if it is none."""
        return mount_at(self.latest.get(service, ContainerSpec()), target) or Mount()

    def has_volume_for(self, folder: SentFolder) -> bool:
        """Say whether a node holds the path's data. A volume that stood for a missing file lacks that file."""
        top = SentFiles.of(folder.listing).entries.get("")
        is_file = top is not None and not top.is_folder
        had_file = any(self.old_mount(place.service, place.target).volume_subpath for place in folder.places)
        if is_file and not had_file:
            return has_data(self.view, Mount(type=Mount.TYPE_VOLUME, project_folder=folder.name))
        return has_volume(self.view, folder.name)

    def is_sole_checkout(self, folder: str) -> bool:
        """Say whether all earlier files of the folder are known to have come from the deploying checkout."""
        if folder in self.records and folder not in self.mounted:
            return self.records[folder].sole_checkout == self.request.folder != ""
        stack = self.view.named(STACK, self.request.name)
        return stack is not None and stack.folder == self.request.folder and not stack.earlier_folders

    def take_overwrites(self, targets: Iterable[str]) -> list[str]:
        """Return the paths in a folder with these targets at which the user wants the checkout's files."""
        paths: set[str] = set()
        for target, asked in product(map(canonical, targets), self.request.overwrite_files):
            if asked == ALL_NAMED or is_below(canonical(asked), target):
                paths.add(asked if asked == ALL_NAMED else inner_path(canonical(asked), target))
                self.unused_paths.discard(asked)
        return sorted(paths)

    def store(self, files: SentFiles, target: str) -> list[str]:
        """Add the parts of an archive to the deploy, and return their names. Raises FolderError."""
        archive = files.archive()
        if not fits(archive):
            raise FolderError(
                f"With the deployed files that this checkout lacks, {target} exceeds {MAX_ARCHIVE_BYTES // 2**20} MiB "
                f"or {MAX_ARCHIVE_ENTRIES:,} files",
                Remedy(
                    action="Send fewer files, or remove deployed ones.",
                    cli="send fewer, or remove deployed ones with --overwrite-files=PATH",
                    rpc="DeployStack",
                    field="overwrite_files",
                ),
            )
        parts = list(split(archive, self.request.name))
        self.new_parts.update((part.annotations.name, part) for part in parts)
        return [part.annotations.name for part in parts]

    def folder_mount(self, folder: str, place: Place, *, read_only: bool) -> FolderMount:
        """Return a mount of a deployed folder, as a client that had its files would have asked for it."""
        mount = Mount(type=Mount.TYPE_VOLUME, project_folder=folder, target=place.target, read_only=read_only)
        mount.volume_no_copy = True
        mount.volume_labels[STACK_LABEL] = self.request.name
        earlier = (
            self.deployed[folder].mount if folder in self.deployed else self.old_mount(place.service, place.target)
        )
        mount.volume_subpath = earlier.volume_subpath
        return FolderMount(service=place.service, mount=mount)

    def forget_deployed(self, folder: str) -> None:
        """Go on as if the folder had never been sent."""
        self.deployed.pop(folder, None)
        self._deployed_files.pop(folder, None)

    def deployed_files(self, folder: str) -> SentFiles | None:
        """Return the folder's latest release; None if it has none."""
        if folder in self.deployed and folder not in self._deployed_files:
            self._deployed_files[folder] = files_of(self.deployed[folder], self.stored_configs)
        return self._deployed_files.get(folder)


def mount_at(container: ContainerSpec, target: str) -> Mount | None:
    """Return the container's mount with this target."""
    return next((mount for mount in container.mounts if mount.target == target), None)


def fits(archive: FileArchive) -> bool:
    """Say whether nodes accept an archive of this size."""
    return len(archive.entries) <= MAX_ARCHIVE_ENTRIES and archive.ByteSize() <= MAX_STORED_BYTES
