"""Restarts or starts the services of a project with its edited files, which docker compose has by its bind mounts."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple

from swarm_api.client.client import Client
from swarm_api.client.errors import ClientError, DeniedError, RequestError, StreamBrokenError
from swarm_api.compose import ComposeError
from swarm_api.compose.convert import convert
from swarm_api.compose.convert_mounts import folder_of
from swarm_api.compose.file_source import RegularFiles
from swarm_api.compose.load import Project
from swarm_api.compose.names import names_of
from swarm_api.compose.section import Section, Warnings
from swarm_api.compose.selection import selected
from swarm_api.compose.volumes import volumes_of
from swarm_api.control_pb2 import ChangeServicesRequest, ChangeServicesResponse, DeployStackRequest, StackChange
from swarm_api.kinds import CONFIG
from swarm_api.project._commit import commit_of
from swarm_api.project.deployment import checkout_of, deploy_after_uploads
from swarm_api.project.progress import Progress
from swarm_api.releases import Release
from swarm_api.text._file_names import listed


class Outcome(NamedTuple):
    """The action has been done."""

    response: ChangeServicesResponse
    left_behind: str = ""  #: for people: which edits have not arrived, and why


def change_with_files(
    client: Client,
    project: Project,
    action: ChangeServicesRequest,
    without_files: Callable[[], ChangeServicesResponse],
    progress: Progress,
) -> Outcome:
    """Do the action with the project's files, or by `without_files` if they cannot arrive. Raises ClientError."""
    try:
        meant = _meant(project, action)
        request = _request(meant) if _has_files(meant) else None
    except ComposeError as error:  # what is deployed must start whatever the checkout has
        return _not_compared(without_files(), error)
    if request is None:
        return Outcome(without_files())
    if not client.connection.has_version(Release(0, 8)):
        return _before_finalize(client, request, without_files())
    with_action = DeployStackRequest(service_change=action)
    with_action.MergeFrom(request)
    try:
        deployed = deploy_after_uploads(client, with_action, progress)
    except (RequestError, StreamBrokenError, ComposeError) as refusal:
        return _refused(client, request, without_files(), refusal)
    deployed.service_change.warnings.extend(deployed.warnings)
    return Outcome(deployed.service_change)


def _meant(project: Project, action: ChangeServicesRequest) -> Project:
    """Return the part of the project that the action may concern. Reading it uses up no pipe."""
    project = replace(project, files=RegularFiles())
    names = names_of(project, project.name)
    targets = {target.service for target in action.targets}
    if not targets:
        return project
    named = [short for short in project.services if {short, names.service(short)} & targets]
    return selected(project, named, with_dependencies=action.action == action.ACTION_START)


def _has_files(project: Project) -> bool:
    unreported = Warnings(project.document)
    volumes = (volume for short in project.services for volume in volumes_of(project, short, unreported))
    binds = (Section(one.keys, one.position, unreported) for one in volumes if one.keys.get("type") == "bind")
    return any(folder_of(project, bind) for bind in binds) or any("file" in one for one in _configs(project).values())


def _configs(project: Project) -> dict[str, dict[str, object]]:
    names = names_of(project, project.name).configs
    return {names[short]: definition for short, definition in project.used("configs").items()}


def _request(project: Project) -> DeployStackRequest:
    """Return the project's deploy, in which the only configs are files."""
    request = convert(project, project.name, can_upload=True).request
    request.folder = checkout_of(project)
    request.commit = commit_of(project.folder)
    inline = {name for name, definition in _configs(project).items() if "file" not in definition}
    for config in [config for config in request.configs if config.annotations.name in inline]:
        request.configs.remove(config)
    return request


def _not_compared(response: ChangeServicesResponse, error: Exception) -> Outcome:
    response.warnings.append(f"The services keep their deployed files, as yours could not be compared. {error}")
    return Outcome(response)


def _before_finalize(client: Client, request: DeployStackRequest, response: ChangeServicesResponse) -> Outcome:
    try:
        paths = _differing_paths(client, request, response)
    except ClientError as error:
        return _not_compared(response, error)
    if not paths:
        return Outcome(response)
    remedy = "Until the cluster's upgrade is finalized, only 'swarm-cli up' sends them."
    return Outcome(response, f"Your files for {listed(paths)} have not arrived. {remedy}")


def _refused(
    client: Client, request: DeployStackRequest, response: ChangeServicesResponse, refusal: Exception
) -> Outcome:
    paths: set[str] = set()
    with suppress(ClientError):
        paths = _differing_paths(client, request, response)
    if isinstance(refusal, DeniedError) and not paths:
        return _not_compared(response, refusal)
    files = f"Your files for {listed(paths)}" if paths else "Your files"
    reason = f"Their deploy has failed: {refusal}"
    return Outcome(response, f"{files} have not arrived, so the services start with the deployed ones. {reason}")


def _differing_paths(client: Client, request: DeployStackRequest, changed: ChangeServicesResponse) -> set[str]:
    """Return where a deploy would give these services other files. Every release of the managers can tell that."""
    trial = DeployStackRequest(dry_run=True, allow_mount_changes=False)
    trial.MergeFrom(request)
    changes = client.stacks.deploy(trial).changes
    # A small file keeps the name of its config, and the parts of a folder are named by their content.
    edited = {one.name for one in changes if one.kind == CONFIG.number and one.action != StackChange.ACTION_UNCHANGED}
    services = {service.id for service in changed.services}
    paths: set[str] = set()
    for change in (change for change in changes if change.id in services and change.HasField("before")):
        before = {(file.target.name, file.config_name) for file in change.before.task.container.configs}
        after = {(file.target.name, file.config_name) for file in change.after.task.container.configs}
        paths.update(path for path, config in before | after if config in edited)
        paths.update(path for path, _ in before ^ after)
    return paths
