"""The files that the cluster has for the writable folders of a stack, also after `down`.

Until a container writes there, a folder's files are only in the parts of its archive. So `down` keeps these parts,
unless git tracks all files, and adds a config with a `KeptFolder` that names them. The next deploy of the folder takes
them over, and `down --volumes` deletes them.
"""

from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress

from google.protobuf.message import DecodeError
from swarm_api.control_pb2 import KeptFolder
from swarm_api.kinds import CONFIG, SERVICE, STACK, name_of
from swarm_api.objects_pb2 import Service, Stack
from swarm_api.spec._sent_files import GIT_FOLDER, TRACKED, SentFiles, is_within
from swarm_api.spec.archives import archives_of, is_part, new_part, references_to
from swarm_api.spec.project_folders import filled_mounts, folder_of_mount, path_digest
from swarm_api.specs_pb2 import ConfigSpec

from swarm_manager.core.data.project_folders import has_volume, knows_checkouts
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


def mounted_folders(services: Iterable[Service]) -> dict[str, KeptFolder]:
    """Return the latest files that these services have for each folder."""
    found: dict[str, KeptFolder] = {}
    lasting = (service for service in services if not service.spec.task.one_off)
    for service in sorted(lasting, key=lambda service: (service.spec_version.index, service.id)):
        container = service.spec.task.container
        for mount in filter(folder_of_mount, filled_mounts(container)):
            parts = (part.config_name for part in archives_of(container)[mount.target])
            found[folder_of_mount(mount)] = KeptFolder(mount=mount, parts=parts)
    return found


def kept_folders(configs: Configs) -> dict[str, KeptFolder]:
    """Return the folders that `down` has kept."""
    records = []
    for spec in (spec for spec in configs.values() if is_part(spec) and _RECORD_LABEL in spec.annotations.labels):
        with suppress(DecodeError):
            records.append(KeptFolder.FromString(spec.data))
    return {folder_of_mount(record.mount): record for record in records}


def record_of(stack: str, folder: KeptFolder) -> ConfigSpec:
    """Return the config that keeps a folder."""
    name = f"kept-{path_digest(stack + folder_of_mount(folder.mount))}"
    record = new_part(stack, name, folder.SerializeToString(deterministic=True))
    record.annotations.labels[_RECORD_LABEL] = "true"
    return record


def config_names(stack: str, folders: Iterable[KeptFolder]) -> set[str]:
    """Name the records and parts of these kept folders."""
    return {name for folder in folders for name in (record_of(stack, folder).annotations.name, *folder.parts)}


def still_kept(view: View, stack: str) -> set[str]:
    """Name the configs of the kept folders that no service mounts again."""
    kept = kept_folders(stack_configs(view, stack))
    services = (service for service in members_of(view, SERVICE, stack) if not service.spec.task.one_off)
    mounted = {folder_of_mount(mount) for service in services for mount in service.spec.task.container.mounts}
    return config_names(stack, (folder for name, folder in kept.items() if name not in mounted))


def folders_to_keep(view: View, stack: str, removed: Collection[str]) -> Iterator[KeptFolder]:
    """Yield the folders that go with the services of these names, and have files that may be nowhere else."""
    if not knows_checkouts(view):
        return
    services, configs = members_of(view, SERVICE, stack), stack_configs(view, stack)
    staying = mounted_folders(service for service in services if name_of(service) not in removed)
    known = view.named(STACK, stack) or Stack()
    for name, folder in mounted_folders(services).items():
        if name in staying or has_volume(view, name) or (files := files_of(folder, configs)) is None:
            continue
        if any(files.entries[path].git != TRACKED and not is_within(path, [GIT_FOLDER]) for path in files.files):
            folder.sole_checkout = "" if known.earlier_folders else known.folder
            yield folder
