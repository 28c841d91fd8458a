"""Decides which mounts of a deploy get the writable form of a project's folder (`compose/_written_folders.py`).

A service from before 0.5 keeps its read-only copies until its user consents: the new form restarts it, and holds it on
a node once it writes.
"""

from collections.abc import Iterator, Mapping

from swarm_api.control_pb2 import DeployStackRequest, FolderMount
from swarm_api.kinds import CONFIG, SERVICE
from swarm_api.spec.archives import archives_of
from swarm_api.spec.host_paths import is_below
from swarm_api.spec.project_folders import is_folder_volume, put_in
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import Mount

from swarm_manager.core.mounts.findings import Findings
from swarm_manager.core.mounts.hidden_data import has_data, may_have_run
from swarm_manager.core.state.earlier_services import is_of_0_4
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View

EMPTY_FILE_OF_0_4 = b"\n"


def with_writable_folders(
    view: View, request: DeployStackRequest, latest: Mapping[str, ContainerSpec], findings: Findings
) -> DeployStackRequest:
    """Return the request with its `folder_mounts` in the specs, and warn of those that are left out."""
    completed = copy_of(request)
    containers = {spec.annotations.name: spec.task.container for spec in completed.services}
    wanted = [folder for folder in request.folder_mounts if folder.service in containers]
    kept = set() if request.allow_mount_changes else set(_kept_folders(view, wanted, containers, latest, findings))
    for folder in wanted:
        if kept.isdisjoint((_name_of(folder.mount), folder.outer_folder)):
            put_in(containers[folder.service], folder)
    _keep_volumes(view, completed)
    for name, container in containers.items():
        _keep_owners(view, name, container)
    _tidy_configs(view, completed)
    return completed


def _name_of(mount: Mount) -> str:
    return mount.source or mount.project_folder


def _kept_folders(
    view: View,
    wanted: list[FolderMount],
    containers: Mapping[str, ContainerSpec],
    latest: Mapping[str, ContainerSpec],
    findings: Findings,
) -> Iterator[str]:
    """Yield the folders that stay as they are. That holds for all their services, since they are to see the same."""
    for folder in wanted:
        name, target = folder.service, folder.mount.target
        if folder.outer_folder or name not in latest or not may_have_run(view, name):
            continue
        had = next((mount for mount in latest[name].mounts if mount.target == target), None)
        service = view.named(SERVICE, name)
        is_earlier = service is not None and is_of_0_4(view, service)
        if not folder.files:  # it is empty, and only its owner is new
            if is_earlier and had is not None and not had.HasField("volume_owner"):
                yield _name_of(folder.mount)
        elif had is not None and had.type == Mount.TYPE_BIND and not _is_absolute(had):
            yield _name_of(folder.mount)
            if target not in archives_of(containers[name]):  # otherwise `sent_files.py` says so
                findings.warnings.append(
                    f"At {target}, service {name} keeps the node's {had.source}; --allow-mount-changes sends your "
                    "files instead."
                )
        elif had is None and is_earlier and any(is_below(file.target.name, target) for file in latest[name].configs):
            yield _name_of(folder.mount)
            if not folder.mount.read_only:
                findings.warnings.append(
                    f"At {target}, service {name} has read-only copies of your files, and loses what it writes there. "
                    "Add ':ro' to the mount if that is intended. Otherwise first copy its files into your folder with "
                    f"'swarm-cli cp {name}:{target}/. FOLDER', and then deploy once with --allow-mount-changes."
                )


def _is_absolute(bind: Mount) -> bool:
    return bind.bind_create_source or bind.bind_create_on_only_node


def _keep_volumes(view: View, request: DeployStackRequest) -> None:
    """Let a folder keep its volume when it gets its first file, and when it is missing on the user's machine.

    A folder with backups has a volume from the start, too.
    """
    mounts = [(spec, mount) for spec in request.services for mount in spec.task.container.mounts]
    backed_up = {
        mount.project_folder
        for spec, mount in mounts
        if any(backup.path == mount.target and not backup.policy.disabled for backup in spec.backups)
    }
    for _, mount in mounts:
        name = _name_of(mount)
        if mount.type != Mount.TYPE_VOLUME or not is_folder_volume(name):
            continue
        if has_data(view, Mount(type=Mount.TYPE_VOLUME, project_folder=name)):
            mount.source, mount.project_folder, mount.volume_no_copy = "", name, True
            mount.ClearField("volume_owner")
        elif name in backed_up or has_data(view, Mount(type=Mount.TYPE_VOLUME, source=name)):
            mount.source, mount.project_folder = name, ""


def _keep_owners(view: View, name: str, container: ContainerSpec) -> None:
    """Restart no service because its empty folder is missing from the machine that deploys it now."""
    service = view.named(SERVICE, name)
    had = {mount.source: mount for mount in service.spec.task.container.mounts} if service else {}
    for mount in container.mounts:
        old = had.get(mount.source) if mount.source else None
        if old is not None and old.HasField("volume_owner") and not mount.HasField("volume_owner"):
            mount.volume_owner.CopyFrom(old.volume_owner)


def _tidy_configs(view: View, request: DeployStackRequest) -> None:
    """Drop the files of read-only forms that no service has, and leave an empty file as it is deployed."""
    used = {file.config_name for spec in request.services for file in spec.task.container.configs}
    for config in [config for config in request.configs if is_folder_volume(config.annotations.name)]:
        known = view.named(CONFIG, config.annotations.name)
        if request.folder_mounts and config.annotations.name not in used:
            request.configs.remove(config)
        elif known and known.spec.data == EMPTY_FILE_OF_0_4 and not (config.data or request.allow_mount_changes):
            config.data = EMPTY_FILE_OF_0_4
