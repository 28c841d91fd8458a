"""The files that the cluster has for the writable folders of a stack, also after `down`.

Until a container writes there, a folder's files are only in the parts of its archive. So these parts outlast the last
service that mounts them, unless git tracks all files, and a config with a `KeptFolder` names them. The next deploy of
the folder takes them over, and `down --volumes` deletes them. `read_only.py` has such records too.
"""

from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from hashlib import sha256

from google.protobuf.message import DecodeError
from swarm_api.control_pb2 import KeptFolder
from swarm_api.kinds import CONFIG, SERVICE, STACK, name_of
from swarm_api.objects_pb2 import Service, Stack
from swarm_api.spec._sent_files import GIT_FOLDER, TRACKED, SentFiles, is_within
from swarm_api.spec.archives import archives_of, is_part, new_part, references_to
from swarm_api.spec.project_folders import filled_mounts, folder_of_mount
from swarm_api.specs_pb2 import ConfigSpec

from swarm_manager.core.data.project_folders import has_volume
from swarm_manager.core.orchestrate.updates.folder_orders import spec_with_due_files
from swarm_manager.core.project_files.stored_files import Configs, read_files
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.snapshot import View

_RECORD_LABEL = "swarm.archive.kept"


def stack_configs(view: View, stack: str) -> Configs:
    """Return the stack's own configs. A deploy takes files from no others."""
    return {name_of(config): config.spec for config in members_of(view, CONFIG, stack)}


def files_of(folder: KeptFolder, configs: Configs) -> SentFiles | None:
    """Return the folder's files; None if a part was removed."""
    return read_files(references_to(folder.parts, ""), "", configs)


def mounted_folders(view: View, stack: str) -> dict[str, KeptFolder]:
    """Return the latest files of each folder that the stack mounts. A failed release has taken its own with it."""
    sharing: dict[str, list[Service]] = defaultdict(list)
    for service in (service for service in members_of(view, SERVICE, stack) if not service.spec.task.one_off):
        for folder in filter(None, map(folder_of_mount, filled_mounts(service.spec.task.container))):
            sharing[folder].append(service)
    found: dict[str, KeptFolder] = {}
    for folder, services in sharing.items():
        container = spec_with_due_files(view, folder, services).container
        mount = next(mount for mount in filled_mounts(container) if folder_of_mount(mount) == folder)
        parts = (part.config_name for part in archives_of(container)[mount.target])
        found[folder] = KeptFolder(mount=mount, parts=parts)
    return found


def kept_folders(configs: Configs) -> dict[str, KeptFolder]:
    """Return the folders that have a record."""
    records = []
    for spec in (spec for spec in configs.values() if is_part(spec) and _RECORD_LABEL in spec.annotations.labels):
        with suppress(DecodeError):
            records.append(KeptFolder.FromString(spec.data))
    return {folder_of_mount(record.mount): record for record in records}


def record_of(stack: str, folder: KeptFolder) -> ConfigSpec:
    """Return the config that keeps a folder."""
    data = folder.SerializeToString(deterministic=True)
    record = new_part(stack, f"kept-{sha256(stack.encode() + data).hexdigest()[:12]}", data)
    record.annotations.labels[_RECORD_LABEL] = "true"
    return record


def config_names(stack: str, folders: Iterable[KeptFolder]) -> set[str]:
    """Name the records and parts of these kept folders."""
    return {name for folder in folders for name in (record_of(stack, folder).annotations.name, *folder.parts)}


def folders_to_keep(view: View, stack: str, staying: Iterable[Service]) -> dict[str, KeptFolder]:
    """Return the folders that none of these services mounts, and that have files which may be nowhere else."""
    lasting = (service for service in staying if not service.spec.task.one_off)
    mounted = {folder_of_mount(mount) for service in lasting for mount in service.spec.task.container.mounts}
    configs = stack_configs(view, stack)
    kept = {name: folder for name, folder in kept_folders(configs).items() if name not in mounted}
    known = view.named(STACK, stack) or Stack()
    for name, folder in mounted_folders(view, stack).items():
        if name in mounted or (files := files_of(folder, configs)) is None:
            continue
        outside_git = (path for path in files.files if files.entries[path].git != TRACKED)
        has_own_files = files.belongs_to_cluster or any(not is_within(path, [GIT_FOLDER]) for path in outside_git)
        # Without the stamps of its uploads, the next deploy would take them for changed.
        if files.uploads or (has_own_files and not has_volume(view, name)):
            folder.sole_checkout = "" if known.earlier_folders else known.folder
            kept[name] = folder
    return kept
