"""What the cluster has for each path of a project. In a deploy, only this module knows a folder by its name."""

import os
import posixpath
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from swarm_api.control_pb2 import DeployStackRequest, KeptFolder
from swarm_api.kinds import SERVICE, STACK, VOLUME, name_of
from swarm_api.objects_pb2 import Service, Volume
from swarm_api.spec._sent_files import SentFiles
from swarm_api.spec.project_folders import folder_of_mount, is_ignored, is_volume_for, path_digest
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.text._file_names import shown_path
from swarm_api.types_pb2 import ConfigReference, FileTarget, Mount

from swarm_manager.core.data.copies import copies_of, folder_copies_by_age
from swarm_manager.core.data.project_folders import has_volume, volume_mounts
from swarm_manager.core.mounts.findings import Survey
from swarm_manager.core.mounts.hidden_data import has_data, may_have_run
from swarm_manager.core.orchestrate.dependencies.update_blockers import blocking_service
from swarm_manager.core.project_files.deployed_folders import files_of, kept_folders, mounted_folders, stack_configs
from swarm_manager.core.project_files.paths import Key, Owner, Place, ProjectPath
from swarm_manager.core.project_files.stored_files import Configs, Targets, inner_path, read_files
from swarm_manager.core.releases import oldest_held
from swarm_manager.core.state.earlier_services import is_of_0_4
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import copy_of, is_live
from swarm_manager.core.state.snapshot import View


@dataclass(frozen=True, slots=True)
class DeployedService:
    """A service as it is, or as it was when it was removed."""

    exists: bool
    is_known: bool  #: it exists, or its volumes remember its mounts
    may_have_run: bool
    is_of_0_4: bool
    latest: Targets
    serving: Targets  #: differs after a failed release, which has taken its files with it
    owners: Mapping[str, FileTarget]  #: of its empty folders, by volume


@dataclass(frozen=True, slots=True)
class DeployedPlace:
    """What a service has or had at one place of a path."""

    service: DeployedService
    mount: Mount | None
    is_own_volume: bool  #: that mount is the path's volume
    is_own_bind: bool  #: that mount binds the project's path on the node
    is_outer_written: bool  #: for an offer inside another folder: a node has that one's volume
    copies: Sequence[ConfigReference]  #: the read-only copies that it serves, or else the recorded ones
    recorded_copies: Sequence[ConfigReference]  #: those that outlast the service
    placeholders: Sequence[ConfigReference]  #: the files that it would lose, if all of them are like `.gitkeep`

    @property
    def relative_bind(self) -> Mount | None:
        """The mount, if it is a path on the node for which the compose file had a relative one."""
        return self.mount if _is_relative_bind(self.mount) else None


@dataclass(frozen=True, slots=True)
class Deployed:
    """What the cluster has for one path."""

    places: Mapping[Key, DeployedPlace]
    configs: Configs  #: those of its stack
    release: KeptFolder | None  #: the latest one for its volume, also after `down`
    files: SentFiles | None  #: those of that release
    mounted: KeptFolder | None  #: the release that its services have now
    first_copies: SentFiles | None  #: with `x-files: cluster`, its read-only copies
    may_have_files: bool  #: in any form
    is_copied_file: bool  #: it is a single file that services have as a copy, and none as a volume
    has_volume: bool  #: a node holds its data, so they are *written*
    has_filled_volume: bool  #: one that began with files
    holds_files: bool  #: unlike `has_volume`, false if the volume stood for a missing file
    unclaimed_upload: Volume | None
    is_on_a_node: bool  #: for a large folder: a node has the checkout's absolute path
    is_sole_checkout: bool  #: all its earlier files are known to have come from the deploying checkout
    index: int  #: of the state

    def at(self, place: Place) -> DeployedPlace:
        """Return what the service has there."""
        return self.places[place.key]

    def subpath(self, place: Place) -> str:
        """Name the file in the volume of a path that is deployed as a single file."""
        mount = self.release.mount if self.release else self.at(place).mount
        return mount.volume_subpath if mount else ""

    @property
    def is_in_use(self) -> bool:
        """Whether its volume holds the path's data, and is not only an upload that waits for its deploy."""
        return self.holds_files and self.unclaimed_upload is None

    @property
    def cluster_copies(self) -> SentFiles | None:
        """The read-only copies of a path with `x-files: cluster`, while the cluster has no other files of it."""
        return self.first_copies if self.files is None and not self.is_in_use else None

    def without_release(self) -> "Deployed":
        """Return the facts as if the path had never been sent."""
        return replace(self, release=None, files=None)


class DeployedStack:
    """Reads these facts for the stack of a request."""

    def __init__(
        self, view: View, request: DeployStackRequest, latest: Mapping[str, ContainerSpec], survey: Survey
    ) -> None:
        self.view, self.survey = view, survey
        self.configs: Configs = stack_configs(view, request.name)
        self.stack = view.named(STACK, request.name)
        self.mounted = mounted_folders(view, request.name)
        self._request, self._latest = request, latest
        self._records = kept_folders(self.configs)
        self._releases = {name: record for name, record in self._records.items() if not record.copies} | self.mounted
        mounts = [mount for container in latest.values() for mount in container.mounts]
        self._file_volumes = {folder_of_mount(mount) for mount in mounts if mount.volume_subpath}
        self._with_image_files = {mount.source for mount in mounts if not mount.volume_no_copy}
        self._services: dict[str, DeployedService] = {}
        self._files: dict[str, SentFiles | None] = {}

    @staticmethod
    def folder_of(mount: Mount) -> str:
        """Name the project's folder behind a mount; empty for any other mount."""
        return folder_of_mount(mount)

    def service(self, name: str) -> DeployedService:
        """Return the facts of a service, which may be new."""
        if name not in self._services:
            service = self.view.named(SERVICE, name)
            mounts = service.spec.task.container.mounts if service else ()
            self._services[name] = DeployedService(
                exists=service is not None,
                is_known=name in self._latest,
                may_have_run=name in self._latest and may_have_run(self.view, name),
                is_of_0_4=service is not None and is_of_0_4(self.view, service),
                latest=Targets(self._latest.get(name, ContainerSpec())),
                serving=Targets(_serving_container(self.view, service or Service())),
                owners={one.source: one.volume_owner for one in mounts if one.source and one.HasField("volume_owner")},
            )
        return self._services[name]

    def volumes(self, folder: str) -> tuple[bool, bool]:
        """Say whether a node has a volume of the folder that began with files, and one that began empty."""
        filled, plain = volume_mounts(folder)
        return has_data(self.view, filled), has_data(self.view, plain)

    def hides_image_files(self, service: DeployedService, empty: Mount) -> bool:
        """Say whether an empty folder hides the image's files, as under Docker. In release 0.7 it got a copy."""
        had = service.latest.mounts.get(empty.target)
        if had is not None and had.source == empty.source:
            return had.volume_no_copy
        return empty.source not in self._with_image_files

    def files(self, folder: str) -> SentFiles | None:
        """Return the folder's latest release. It has none if the user has deleted the volume of its uploads."""
        if folder in self._releases and folder not in self._files:
            self._files[folder] = files_of(self._releases[folder], self.configs)
        return None if self._has_lost_uploads(folder) else self._files.get(folder)

    def _has_lost_uploads(self, folder: str) -> bool:
        files = self._files.get(folder)
        if files is None or not files.facts.uploads:
            return False
        return not has_volume(self.view, folder) or unclaimed_upload(self.view, folder) is not None

    def path(self, path: ProjectPath) -> Deployed:
        """Return the facts of a path."""
        name, files = path.name, self.files(path.name)
        is_filled, is_plain = self.volumes(name)
        top = path.listed.entries.get("")
        had = (self.service(place.service).latest.mounts.get(place.target) for place in path.sent.places)
        is_new_file = top is not None and not top.is_folder and not any(one and one.volume_subpath for one in had)
        return Deployed(
            places={place.key: self._place(path, place) for place in path.places},
            configs=self.configs,
            release=None if self._has_lost_uploads(name) else self._releases.get(name),
            files=files,
            mounted=self.mounted.get(name),
            first_copies=next(self._copies(path), None) if path.owner is Owner.CLUSTER else None,
            may_have_files=self._may_have_files(path, files),
            is_copied_file=name not in self._file_volumes and self._has_copy(path),
            has_volume=is_filled or is_plain,
            has_filled_volume=is_filled,
            holds_files=is_filled or (is_plain and not is_new_file),
            unclaimed_upload=unclaimed_upload(self.view, name),
            is_on_a_node=bool(path.sent.node_path) and self._is_on_a_node(path.sent.node_path),
            is_sole_checkout=self._is_sole_checkout(name),
            index=self.view.index,
        )

    def _place(self, path: ProjectPath, place: Place) -> DeployedPlace:
        service = self.service(place.service)
        mount = service.latest.mounts.get(place.target)
        offer = place.offer or place.partial_offer
        lost = [file for file in service.latest.files_below(place.target) if file.target.name not in place.inner_files]
        return DeployedPlace(
            service=service,
            mount=mount,
            is_own_volume=mount is not None and folder_of_mount(mount) == path.name,
            is_own_bind=mount is not None and _is_relative_bind(mount) and is_volume_for(path.name, mount.source),
            is_outer_written=offer is not None and bool(offer.outer_folder) and any(self.volumes(offer.outer_folder)),
            copies=self._copies_at(path, place.service, place.target),
            recorded_copies=self._recorded_copies(path.name, place.target),
            placeholders=lost if all(is_ignored(posixpath.basename(file.target.name)) for file in lost) else (),
        )

    def _may_have_files(self, path: ProjectPath, files: SentFiles | None) -> bool:
        if files is not None:
            return bool(files.files) or any(upload.stamp for upload in files.facts.uploads)
        if path.name in self._records or path.name in self.mounted:
            return True
        has_copies = any(self.service(place.service).latest.copies_at(place.target) for place in path.sent.places)
        return has_copies or bool(folder_copies_by_age(self.view, path.name, unclaimed=True))

    def _has_copy(self, path: ProjectPath) -> bool:
        places = (place for place in path.places if place.is_plain_file)
        had = (file for place in places for file in self.service(place.service).latest.copies_at(place.target))
        is_recorded = bool(self._records.get(path.name, KeptFolder()).copies)
        return is_recorded or any(file.archive_part or file.config_name == path.name for file in had)

    def _copies(self, path: ProjectPath) -> Iterator[SentFiles]:
        """Yield the read-only copies of the path that services have, also those that are not deployed now."""
        for place in path.sent.places:
            files = read_files(self._copies_at(path, place.service, place.target), place.target, self.configs)
            if files is not None and files.facts.path in (b"", path.listed.facts.path):
                yield files

    def _copies_at(self, path: ProjectPath, service: str, target: str) -> Sequence[ConfigReference]:
        serving = self.service(service).serving.copies_of(os.fsdecode(path.listed.facts.path), target)
        return serving or self._recorded_copies(path.name, target)

    def _recorded_copies(self, folder: str, target: str) -> list[ConfigReference]:
        record = copy_of(self._records.get(folder, KeptFolder()))
        for file in record.copies:
            file.target.name = shown_path(target, inner_path(file.target.name, record.mount.target))
        return list(record.copies)

    def _is_sole_checkout(self, folder: str) -> bool:
        checkout = self._request.folder
        if folder in self._records and folder not in self.mounted:
            return self._records[folder].sole_checkout == checkout != ""
        return self.stack is not None and self.stack.folder == checkout and not self.stack.earlier_folders

    def _is_on_a_node(self, node_path: str) -> bool:
        is_recorded = has_data(self.view, Mount(type=Mount.TYPE_BIND, source=node_path))
        return is_recorded or any(node_path in sources.paths for sources in self.survey.values())

    def would_lose_volume(self, service: str, bind: Mount) -> bool:
        """Say whether the service would give up a folder's volume for that folder's path, which no node has."""
        folder = folder_of_mount(self.service(service).latest.mounts.get(bind.target, Mount()))
        is_same = is_volume_for(folder, bind.source) or folder.endswith(path_digest("."))
        if not (self.survey and is_same and _is_relative_bind(bind)):
            return False
        return has_volume(self.view, folder) and not self._is_on_a_node(bind.source)

    def absent_writers(self, folder: str) -> Iterator[str]:
        """Name the running services that may write the folder, and that this deploy leaves alone."""
        deployed = {spec.annotations.name for spec in self._request.services}
        for service in members_of(self.view, SERVICE, self._request.name):
            mounts = (mount for mount in service.spec.task.container.mounts if not mount.read_only)
            is_running = any(map(is_live, self.view.tasks_of_service(service.id).values()))
            if name_of(service) not in deployed and is_running and folder in map(folder_of_mount, mounts):
                yield name_of(service)


def upload_volume(folder: str) -> str:
    """Name the volume that a folder's first upload makes."""
    return f"{folder}.00000000"


def unclaimed_upload(view: View, folder: str) -> Volume | None:
    """Return the volume that was uploaded for the folder, until a deploy has given it to the services."""
    volume = view.named(VOLUME, upload_volume(folder))
    return volume if copies_of(view, volume) and not folder_copies_by_age(view, folder) else None


def is_unused_upload(volume: Volume) -> bool:
    """Say whether an upload made the volume, its deploy never came, and no task has had it in another way."""
    return bool(volume.data) and all(copy.awaits_deploy and not copy.users for copy in volume.data)


def _is_relative_bind(mount: Mount | None) -> bool:
    if mount is None or mount.type != Mount.TYPE_BIND:
        return False
    return not (mount.bind_create_source or mount.bind_create_on_only_node)


def _serving_container(view: View, service: Service) -> ContainerSpec:
    has_failed = service.update_status.failed or blocking_service(view, service) is not None
    earlier = oldest_held(service) if has_failed else None
    return (earlier or service).spec.task.container
