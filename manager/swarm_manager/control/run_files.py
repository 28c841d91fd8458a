"""Keeps a `run` from changing the files of a written folder under a service that may write there too."""

from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.spec._sent_files import TRACKED, SentFiles, database_of, entry_digest, is_database, is_of_git
from swarm_api.spec.archives import archives_of, references_to
from swarm_api.spec.project_folders import filled_mounts, folder_of_mount
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import ConfigReference, Remedy

from swarm_manager.core.data.project_folders import has_volume
from swarm_manager.core.mounts.returned_paths import folders_of_running_writers
from swarm_manager.core.project_files.deployed_folders import mounted_folders, stack_configs
from swarm_manager.core.project_files.stored_files import Configs, read_files
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError

DEPLOY_FIRST = Remedy(action="Deploy the project first.", cli="run 'swarm-cli up -d' first")


def with_files_of_writers(view: View, request: DeployStackRequest, new_parts: Configs) -> DeployStackRequest:
    """Return the request with the deployed files in such folders. Raises RefusedError if the checkout has edits."""
    replaced = {spec.annotations.name for spec in request.services} - {request.one_off.service}
    shared = {name for name in folders_of_running_writers(view, request.name, replaced) if has_volume(view, name)}
    if not shared:
        return request
    present = mounted_folders(view, request.name)
    sent = {spec.annotations.name: spec for spec in request.configs}
    configs = {**stack_configs(view, request.name), **sent, **new_parts}
    completed = copy_of(request)
    for container in (spec.task.container for spec in completed.services):
        for mount in filled_mounts(container):
            folder = folder_of_mount(mount)
            if folder not in shared or folder not in present:
                continue
            wanted = archives_of(container)[mount.target]
            if [part.config_name for part in wanted] == list(present[folder].parts):
                continue
            deployed = references_to(present[folder].parts, mount.target)
            if not _is_fresh_clone(read_files(wanted, "", configs), read_files(deployed, "", configs)):
                raise RefusedError(
                    f"Your files for {mount.target} have changed, and containers write in that folder, so a command "
                    "cannot have other files there than the deployed services",
                    DEPLOY_FIRST,
                )
            _replace_parts(container, wanted, deployed)
    return completed


def _is_fresh_clone(wanted: SentFiles | None, deployed: SentFiles | None) -> bool:
    """Say whether the checkout only lacks files that an earlier command may have brought back, such as a database."""
    if wanted is None or deployed is None or wanted.uploads != deployed.uploads:
        return False
    old, new = deployed.entries, wanted.entries
    for path in (path for path in new if not is_of_git(path)):
        if path not in old or entry_digest(path, old[path]) != entry_digest(path, new[path]):
            return False
        if (old[path].mode, old[path].uid, old[path].gid) != (new[path].mode, new[path].uid, new[path].gid):
            return False
    lacking = [path for path in old if path not in new and not old[path].is_folder and not is_of_git(path)]
    if not lacking or any(old[path].git == TRACKED for path in lacking):
        return False
    # Without git, only a database is known not to be code that the user has deleted.
    return wanted.facts.has_git or all(database_of(path, lambda other: is_database(old.get(other))) for path in lacking)


def _replace_parts(container: ContainerSpec, old: list[ConfigReference], new: list[ConfigReference]) -> None:
    for part in old:
        container.configs.remove(part)
    container.configs.extend(new)
