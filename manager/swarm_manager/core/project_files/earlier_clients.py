"""Keeps what a client before 0.5 cannot ask for, and so cannot have meant to remove."""

from swarm_api.control_pb2 import FolderMount
from swarm_api.kinds import SERVICE
from swarm_api.spec._sent_files import SentFiles, is_within
from swarm_api.spec.archives import references_to, split
from swarm_api.spec.host_paths import canonical, is_below
from swarm_api.spec.modes import mode_of
from swarm_api.spec.project_folders import folder_of_mount
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import ConfigReference, Mount

from swarm_manager.core.data.project_folders import has_volume
from swarm_manager.core.mounts.writable_folders import EMPTY_FILE_OF_0_4
from swarm_manager.core.project_files.draft import Draft, Place, mount_at
from swarm_manager.core.project_files.stored_files import copies_at, inner_path, read_files


def keep_features_of_0_5(draft: Draft) -> None:
    """Complete the request of such a client."""
    for spec in draft.request.services:
        if (service := draft.view.named(SERVICE, spec.annotations.name)) is not None:
            _keep_settings(service.spec, spec)
        if spec.annotations.name in draft.latest:
            _keep_folders(draft, spec.annotations.name)
    # The first mount of a folder has the files for all.
    draft.request.folder_mounts.sort(key=lambda wanted: not wanted.files)


def _keep_settings(old: ServiceSpec, new: ServiceSpec) -> None:
    if old.HasField("autoscale") and mode_of(new) == "replicated" and not new.HasField("autoscale"):
        new.autoscale.CopyFrom(old.autoscale)
    for had, config in ((old.update, new.update), (old.rollback, new.rollback)):
        if had.HasField("listen_timeout"):
            config.listen_timeout.CopyFrom(had.listen_timeout)
        if had.only_pauses and had.failure_action == config.failure_action:
            config.only_pauses = True
    for mount in new.task.container.mounts:
        earlier = mount_at(old.task.container, mount.target) or Mount()
        if earlier.source == mount.source and earlier.HasField("bind_any_node"):
            mount.bind_any_node = earlier.bind_any_node
            mount.bind_create_source = earlier.bind_create_source
            mount.bind_create_on_only_node = earlier.bind_create_on_only_node


def _keep_folders(draft: Draft, service: str) -> None:
    """Ask for the writable form wherever the request has read-only copies in its place."""
    container = draft.containers[service]
    kept: list[str] = []
    for mount in sorted(draft.latest[service].mounts, key=lambda mount: mount.target):
        folder = folder_of_mount(mount)
        if mount_at(container, mount.target) or not (folder in draft.deployed or has_volume(draft.view, folder)):
            continue
        wanted = draft.folder_mount(folder, Place(service=service, target=mount.target), read_only=mount.read_only)
        if copies := _copies_for(draft, service, mount):
            pack_copies(draft, wanted, copies)
        if wanted.files or (mount.project_folder and any(is_below(mount.target, outer) for outer in kept)):
            draft.request.folder_mounts.append(wanted)
            kept.append(canonical(mount.target))


def _copies_for(draft: Draft, service: str, mount: Mount) -> list[ConfigReference]:
    """Return the request's files at the mount's target, without those of other mounts inside it."""
    old = draft.latest[service]
    deployed = draft.deployed_files(folder_of_mount(mount)) or SentFiles({})
    targets = {*(other.target for other in old.mounts), *(file.target.name for file in old.configs)}
    inner = {canonical(target) for target in targets if not is_below(canonical(mount.target), canonical(target))}

    def is_own(path: str) -> bool:
        return not is_within(path, inner) or inner_path(path, mount.target) in deployed.entries

    return [file for file in copies_at(draft.containers[service], mount.target) if is_own(file.target.name)]


def pack_copies(draft: Draft, wanted: FolderMount, copies: list[ConfigReference]) -> None:
    """Let the mount take the place of these read-only copies, with an archive of their files."""
    target = wanted.mount.target
    files = read_files(copies, target, draft.sent_configs)
    if files is None:
        return
    deployed = draft.deployed_files(wanted.mount.project_folder)
    if deployed is not None and not copies[0].archive_part:  # single files say nothing of folders
        for path, old in deployed.entries.items():
            new = files.entries.get(path)
            if old.is_folder and (new is None or new.is_folder):
                files.entries[path] = old
            elif new is not None and new.data == EMPTY_FILE_OF_0_4 and not old.data:
                new.data = b""
    parts = list(split(files.archive(), draft.request.name))
    draft.sent_configs.update((part.annotations.name, part) for part in parts)
    wanted.files.extend(references_to((part.annotations.name for part in parts), target))
    wanted.replaced.extend(file.target.name for file in copies)
