"""Decides what a deploy keeps of a project's mounted files.

Release 0.2 bound a large folder on the node, where it may hold data by now, and gave all sent files to root.  As in
`kept_folders.py`, such a service changes only when the user consents.
"""

from collections.abc import Collection, Iterator, Mapping

from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.kinds import CONFIG, SERVICE, name_of
from swarm_api.objects_pb2 import Config
from swarm_api.spec.archives import archives_of, is_part
from swarm_api.spec.host_paths import is_below
from swarm_api.spec.project_folders import is_folder_volume
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import Mount

from swarm_manager.core.mounts.findings import Findings
from swarm_manager.core.mounts.hidden_data import may_have_run
from swarm_manager.core.orchestrate.specs.spec_changes import spec_before_update
from swarm_manager.core.releases import held_revisions
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import copy_of, data_references, is_live
from swarm_manager.core.state.snapshot import View


def with_kept_files(
    view: View, request: DeployStackRequest, latest: Mapping[str, ContainerSpec], findings: Findings
) -> DeployStackRequest:
    """Return the request with the binds and owners that its services have, and warn of each."""
    if request.allow_mount_changes or not request.configs:
        return request
    kept = copy_of(request)
    for spec in kept.services:
        name, new = spec.annotations.name, spec.task.container
        if name not in latest or not may_have_run(view, name):
            continue
        for bind in _keep_binds(latest[name], new):
            for nested in list(kept.nested_mounts):
                if nested.service == name and not nested.outer_volume and is_below(nested.mount.target, bind.target):
                    kept.nested_mounts.remove(nested)
            findings.warnings.append(
                f"At {bind.target}, service {name} keeps the node's {bind.source}; --allow-mount-changes sends your "
                "files instead."
            )
        service = view.named(SERVICE, name)
        if service is not None and _keep_root(service.spec.task.container, new):
            findings.warnings.append(
                f"In service {name}, mounted files that all may read still belong to root; --allow-mount-changes "
                "gives them their owners, in new tasks."
            )
    return kept


def _keep_binds(old: ContainerSpec, new: ContainerSpec) -> list[Mount]:
    archives, binds = archives_of(new), []
    for index, mount in enumerate(old.mounts):
        was_absolute = mount.bind_create_source or mount.bind_create_on_only_node
        if mount.type == Mount.TYPE_BIND and not was_absolute and mount.target in archives:
            for reference in archives.pop(mount.target):
                new.configs.remove(reference)
            new.mounts.insert(index, mount)  # another order would be an update
            binds.append(mount)
    return binds


def _keep_root(old: ContainerSpec, new: ContainerSpec) -> bool:
    """Leave root the sent files whose owner may read and run no more than others.  Say whether there are any."""
    had, is_kept = {(file.config_name, file.target.name): file.target for file in old.configs}, False
    for file in new.configs:
        before, mode = had.get((file.config_name, file.target.name)), file.target.mode
        if before is None or before == file.target or not is_folder_volume(file.config_name):
            continue
        if (before.uid, before.gid, before.mode) == ("0", "0", mode) and mode & 0o555 in (0o444, 0o555):
            file.target.CopyFrom(before)
            is_kept = True
    return is_kept


def unused_parts(before: View, after: View, stack: str, in_history: Collection[str]) -> list[Config]:
    """Return the parts of a stack's archives that no task, service or rollback needs after a deploy."""
    own = (config for config in members_of(after, CONFIG, stack) if is_part(config.spec))
    old = [part for part in own if name_of(part) not in in_history and before.configs.get(part.id) == part]
    if not old:
        return []
    needed = {found for container in _containers(before, after) for found in data_references(container)}
    return [part for part in old if part.id not in needed]


def _containers(before: View, after: View) -> Iterator[ContainerSpec]:
    yield from (service.spec.task.container for service in before.services.values())
    for service in after.services.values():
        specs = (service.spec, service.previous_spec, service.canary.stable, spec_before_update(service))
        yield from (spec.task.container for spec in specs if spec is not None)
        yield from (revision.spec.task.container for revision in held_revisions(service).values())
    yield from (task.spec.container for task in before.tasks.values() if is_live(task))
