"""Leaves a service what it has for a project's folder that has only now come to count as empty.

Release 0.2 bound a folder of empty subfolders on the node, and sent one with nothing but a `.DS_Store` as files.  The
same folder is a volume today.  The node's folder or the container may hold data, so the service changes only when the
user consents, and until then the deploy neither fails nor restarts it.
"""

import posixpath

from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.kinds import CONFIG, SERVICE
from swarm_api.spec.host_paths import is_below
from swarm_api.spec.project_folders import is_folder_volume, is_ignored, is_volume_for
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import ConfigReference, Mount

from swarm_manager.core.mounts.findings import Findings
from swarm_manager.core.mounts.hidden_data import may_have_run
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


def with_kept_folders(view: View, request: DeployStackRequest, findings: Findings) -> DeployStackRequest:
    """Return the request without the volumes that would replace such folders, and warn of each."""
    kept = copy_of(request)
    left_out: set[tuple[str, str]] = set()
    for spec in kept.services:
        name, new = spec.annotations.name, spec.task.container
        service = view.named(SERVICE, name)
        if service is None or not may_have_run(view, name):
            continue
        old = service.spec.task.container
        present = {mount.target: mount for mount in old.mounts}
        for mount in [mount for mount in new.mounts if mount.type == Mount.TYPE_VOLUME]:
            volume, target, had = mount.source, mount.target, present.get(mount.target)
            if had is not None and _binds_folder_of(had, mount):
                mount.CopyFrom(had)
                what = f"the node's {had.source}"
            elif had is None and is_folder_volume(volume) and (files := _placeholders(old, new, target)):
                new.mounts.remove(mount)
                _keep_files(view, kept, old, new, files)
                what = "a folder whose new files are lost with the container"
            else:
                continue
            left_out.add((name, volume))
            findings.warnings.append(
                f"At {target}, service {name} keeps {what}; --allow-mount-changes mounts the volume {volume} instead."
            )
    del kept.nested_mounts[:]
    kept.nested_mounts.extend(
        nested for nested in request.nested_mounts if (nested.service, nested.outer_volume) not in left_out
    )
    return kept


def _binds_folder_of(old: Mount, volume: Mount) -> bool:
    was_absolute = old.bind_create_source or old.bind_create_on_only_node
    is_alike = old.type == Mount.TYPE_BIND and not was_absolute and old.read_only == volume.read_only
    return is_alike and is_volume_for(volume.source, old.source)


def _placeholders(old: ContainerSpec, new: ContainerSpec, target: str) -> list[ConfigReference]:
    """Return the files that the service would lose in the folder, unless one of them is more than a placeholder."""
    staying = {file.target.name for file in new.configs}
    lost = [file for file in old.configs if is_below(file.target.name, target) and file.target.name not in staying]
    return lost if all(is_ignored(posixpath.basename(file.target.name)) for file in lost) else []


def _keep_files(
    view: View, request: DeployStackRequest, old: ContainerSpec, new: ContainerSpec, files: list[ConfigReference]
) -> None:
    requested = {config.annotations.name for config in request.configs}
    for file in files:
        new.configs.add(config_name=file.config_name, target=file.target)
        if file.config_name not in requested and (config := view.named(CONFIG, file.config_name)) is not None:
            request.configs.append(config.spec)
    order = {file.target.name: index for index, file in enumerate(old.configs)}  # another order would be an update
    new.configs.sort(key=lambda file: order.get(file.target.name, len(order)))
