"""Deploys a project, after building the images that it needs."""

from collections.abc import Collection
from pathlib import Path

from swarm_api.client._keep_finished import reword_deploy
from swarm_api.client.client import Client
from swarm_api.client.resources import LoginFor, make_filter
from swarm_api.compose import ComposeError
from swarm_api.compose._notes import Objection
from swarm_api.compose.convert import Conversion, convert
from swarm_api.compose.convert_build import Build
from swarm_api.compose.load import Project
from swarm_api.compose.paths import is_remote
from swarm_api.compose.selection import pulled, with_settings
from swarm_api.compose.used_variables import used_variables
from swarm_api.control_pb2 import DeployStackRequest, DeployStackResponse
from swarm_api.follow_state_pb2 import MissingInputs
from swarm_api.naming import STACK_LABEL, name_in_stack
from swarm_api.project._commit import commit_of
from swarm_api.project._folder_upload import upload_folder
from swarm_api.project._sent_files_progress import SentFilesProgress
from swarm_api.project.build_order import build_steps
from swarm_api.project.builds import Builder, run_builds
from swarm_api.project.progress import Event, Progress, ignore
from swarm_api.releases import Release


def deploy(
    client: Client,
    project: Project,
    *,
    stack: str = "",
    prune: bool = False,
    dry_run: bool = False,
    build: bool | None = None,
    pull: bool = False,
    recreate: Collection[str] = (),
    allow_mount_changes: bool = False,
    builder: Builder | None = None,
    progress: Progress = ignore,
    folder: str = "",
    commit: str = "",
    overwrite_files: Collection[str] = (),
    missing_inputs: MissingInputs | None = None,
    login_for: LoginFor | None = None,
    settings: DeployStackRequest | None = None,
) -> DeployStackResponse:
    """Deploy a project as `stack`, by default under its own name. Return when that is committed, before tasks run.

    `prune` removes the services that the files no longer have, and `dry_run` only returns the changes.  `build` says
    whether images are built; None builds those that are found nowhere.  The services in `recreate` get new tasks even
    if nothing changes.  `allow_mount_changes` goes on although a service would lose sight of its data.  The managers'
    warnings are in the response; all others go to `progress`.  `pull` asks the registries for all named images.
    `folder` and `commit` say where the project is from, if its place on this machine does not.  At the containers'
    paths in `overwrite_files`, the project's files replace what the cluster has; "*" means all conflicts.
    `missing_inputs` is for the managers' own deploy of a followed commit.  `login_for` returns the login that is
    stored for a service.  `settings` has further fields of the request, such as `as_compose` and `one_off`.

    Raises ComposeError, ImageError and the client's errors.
    """
    stack = stack or project.name
    policies = {short: project.services[short].get("pull_policy") for short in pulled(project)} if pull else {}
    if pull:
        project = with_settings(project, {}, "always")
    conversion = convert(project, stack, prune=prune, dry_run=dry_run, can_upload=True)
    objections = [warning for warning in conversion.warnings if isinstance(warning, Objection)]
    if objections and client.connection.has_version(Release(0, 8)):
        raise ComposeError(*objections)
    for warning in conversion.warnings:
        progress(Event("warning", warning))
    request = conversion.request
    request.folder = folder or checkout_of(project)
    if not dry_run and (commit := commit or commit_of(project.folder)):
        request.commit = commit
    request.used_variables.CopyFrom(used_variables(project))
    if missing_inputs is not None:
        request.missing_inputs.CopyFrom(missing_inputs)
    if settings is not None:
        request.MergeFrom(settings)
    for login in filter(None, map(login_for, request.services)) if login_for else ():
        login.annotations.labels[STACK_LABEL] = stack
        request.registry_logins.append(login)
    request.allow_mount_changes = allow_mount_changes
    try:
        request.overwrite_files.extend([overwrite_files] if isinstance(overwrite_files, str) else overwrite_files)
    except UnicodeError:
        raise ComposeError("A path to overwrite is not valid UTF-8; name its folder.") from None
    once = (short for short, policy in policies.items() if policy not in ("always", "never"))
    request.pull_once.extend(name_in_stack(stack, short) for short in once)
    for short in [recreate] if isinstance(recreate, str) else recreate:
        if short not in project.services:
            raise ComposeError(f"The project has no service '{short}' to recreate; use its name in the compose file.")
        request.recreate.append(name_in_stack(stack, short))
    if request.keep_finished and not client.connection.has_version(Release(0, 8)):
        reword_deploy(request, client.services.list_with_progress(make_filter(labels={STACK_LABEL: stack})))
    client.connection.refuse_new_feature(request)  # before the builds
    if builds := declare_builds(client, conversion, progress, build=build):
        list(run_builds(client, build_steps(project, stack, builds), builder or Builder(), progress))
    return deploy_after_uploads(client, request, progress)


def checkout_of(project: Project) -> str:
    """Return what tells this checkout from others, for `DeployStackRequest.folder`."""
    return bytes(project.folder.resolve()).decode(errors="replace")


def deploy_after_uploads(client: Client, request: DeployStackRequest, progress: Progress) -> DeployStackResponse:
    """Deploy, and first upload each folder that the managers ask for."""
    offered = {sent.name: sent for sent in request.sent_folders if sent.node_path}
    on_sent, on_stored = SentFilesProgress(progress), SentFilesProgress(progress, "Stored")
    while (response := client.stacks.deploy(request, on_sent=on_sent, on_stored=on_stored)).HasField("upload"):
        if (folder := offered.pop(response.upload.folder, None)) is None:
            raise ComposeError(f"The volume {response.upload.volume} was removed during the deploy; deploy again.")
        upload_folder(client, request.name, folder, response.upload, progress)
    return response


def declare_builds(client: Client, conversion: Conversion, progress: Progress, *, build: bool | None) -> list[Build]:
    """Say in the request which images can be built. Return those to build before it is sent."""
    request = conversion.request
    for wanted in conversion.builds:
        request.builds.add(service=wanted.service, may_pull=wanted.is_named and not (build or wanted.is_forced))
    builds = [] if build is False else _due_builds(client, conversion, progress, everything=bool(build))
    if builds and request.dry_run:
        text = "A dry run builds nothing, so it does not show the tasks that a new image would replace."
        progress(Event("warning", text))
        return []
    return builds


def _due_builds(client: Client, conversion: Conversion, progress: Progress, *, everything: bool) -> list[Build]:
    """Ask the managers which images are missing. A file that they refuse then costs no minutes of building."""
    if not conversion.builds:
        return []
    trial = DeployStackRequest()
    trial.CopyFrom(conversion.request)
    trial.dry_run = True
    missing = client.stacks.deploy(trial, on_sent=SentFilesProgress(progress)).missing_images
    due = []
    for wanted in conversion.builds:
        if everything or wanted.is_forced or (wanted.service in missing and _is_worth_trying(wanted)):
            due.append(wanted)
        elif wanted.service in missing:
            text = f"No node has the image {wanted.image}, and it cannot be built without {wanted.dockerfile}."
            progress(Event("warning", text))
    return due


def _is_worth_trying(wanted: Build) -> bool:
    """A file that was copied without its sources can still run an image that it names, once that is pushed."""
    return not wanted.is_named or bool(wanted.inline) or is_remote(wanted.context) or Path(wanted.dockerfile).exists()
