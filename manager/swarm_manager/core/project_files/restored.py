"""The files that a rollback brings into written folders."""

from collections.abc import Iterator

from swarm_api.control_pb2 import DeployStackRequest, FolderMount
from swarm_api.spec.archives import archives_of
from swarm_api.spec.project_folders import filled_mounts, folder_of_mount

from swarm_manager.core.data.project_folders import has_volume
from swarm_manager.core.project_files.deployed_folders import stack_configs
from swarm_manager.core.project_files.plan import WrittenRelease
from swarm_manager.core.project_files.stored_files import read_files
from swarm_manager.core.state.snapshot import View


def restored_releases(view: View, restoring: DeployStackRequest) -> Iterator[WrittenRelease]:
    """Yield a release for each written folder of the revision that this request restores."""
    configs = {**stack_configs(view, restoring.name), **{spec.annotations.name: spec for spec in restoring.configs}}
    by_folder: dict[str, list[FolderMount]] = {}
    for spec in restoring.services:
        for mount in filter(folder_of_mount, filled_mounts(spec.task.container)):
            parts = archives_of(spec.task.container)[mount.target]
            wanted = FolderMount(service=spec.annotations.name, mount=mount, files=parts)
            by_folder.setdefault(folder_of_mount(mount), []).append(wanted)
    for folder, mounts in by_folder.items():
        if has_volume(view, folder) and (files := read_files(mounts[0].files, "", configs)) is not None:
            yield WrittenRelease(folder, files, mounts, [])
