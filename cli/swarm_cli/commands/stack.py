"""`swarm-cli stack`: the services, networks, secrets and configs of a compose file, as one thing."""

from collections.abc import Callable
from typing import Any

import click
from swarm_api.compose._notes import Note
from swarm_api.compose.canonical import canonical
from swarm_api.compose.convert import convert
from swarm_api.compose.convert_mounts import node_folder_warnings
from swarm_api.compose.load import Project, sanitized
from swarm_api.containers_pb2 import LogSelection
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.naming import STACK_LABEL

from swarm_cli.actions.deploy import conclude
from swarm_cli.actions.deploy import deploy as deploy_project
from swarm_cli.actions.removal import follow_removal
from swarm_cli.actions.show_logs import log_options, show_logs
from swarm_cli.actions.show_stacks import show_stacks, stack_services, unknown_stack
from swarm_cli.actions.show_tasks import show_tasks, task_options, warn_of_blocked
from swarm_cli.actions.wait import Wait
from swarm_cli.commands.stack_follow import follow, sync, unfollow
from swarm_cli.errors import InputError
from swarm_cli.flags.common import (
    each,
    format_option,
    list_options,
    object_filter,
    reading_options,
    registry_auth_option,
    removal_options,
    show_values_option,
    wait_options,
    wide_option,
)
from swarm_cli.flags.dialects import DockerGroup
from swarm_cli.flags.mount_changes import mount_changes_option, overwrite_option
from swarm_cli.flags.object_names import STACK
from swarm_cli.flags.param_type import Number
from swarm_cli.flags.project import file_options, project_options
from swarm_cli.flags.swarm_dialects import STACK_DIALECTS
from swarm_cli.project_choice import ProjectChoice
from swarm_cli.render.document import format_document
from swarm_cli.render.output import echo, note, warn
from swarm_cli.render.services import service_table
from swarm_cli.render.stacks import history_table
from swarm_cli.session import current

_COMPOSE_FILE = ("--compose-file", "-c", "files")


@click.group(cls=DockerGroup, dialects=STACK_DIALECTS, targets={})
def stack() -> None:
    """Manage stacks."""


stack.add_command(follow)
stack.add_command(sync)
stack.add_command(unfollow)


@stack.command("deploy")
@click.argument("name", metavar="STACK")
@click.option(
    *_COMPOSE_FILE, multiple=True, required=True, metavar="FILE", help="Compose file; '-' for standard input."
)
@click.option("--prune", is_flag=True, help="Remove services that are no longer in the compose file.")
@click.option("--dry-run", is_flag=True, help="Print the changes as 'stack plan' does, without making them.")
@click.option(
    "--resolve-image",
    type=click.Choice(["always", "changed", "never"]),
    help="With 'always', ask the registries what the images' names stand for now. Default: only for new names.",
)
@registry_auth_option
@file_options
@format_option
@wait_options
@mount_changes_option
@overwrite_option
def deploy(
    name: str,
    files: tuple[str, ...],
    prune: bool,
    dry_run: bool,
    allow_mount_changes: bool,
    profiles: tuple[str, ...],
    env_files: tuple[str, ...],
    detach: bool,
    quiet: bool,
    timeout_s: float,
    overwrite_files: tuple[str, ...] = (),
    resolve_image: str | None = None,
    with_registry_auth: bool = False,
) -> None:
    """Create or update a stack from a compose file.

    The command waits until the services of the stack run.

    Services that have not changed keep their tasks.
    """
    # A stack's name may have capitals, a project's (COMPOSE_PROJECT_NAME) may not.
    project = ProjectChoice(files, sanitized(name), profiles, env_files).load(is_for_convert=True)
    deploy_project(
        current(),
        project,
        name,
        Wait(detach, quiet, timeout_s),
        prune=prune,
        dry_run=dry_run,
        allow_mount_changes=allow_mount_changes,
        overwrite_files=overwrite_files,
        with_registry_auth=with_registry_auth,
        settings=DeployStackRequest(refresh_images=True) if resolve_image == "always" else None,
    )


@stack.command("plan")
@click.argument("name", metavar="[STACK]", required=False)
@click.option(
    *_COMPOSE_FILE,
    multiple=True,
    metavar="FILE",
    help="Compose file; '-' for standard input. Default: the one in this folder.",
)
@click.option("--prune", is_flag=True, help="Include the removal of services that are no longer in the compose file.")
@show_values_option
@file_options
@format_option
def plan(
    name: str | None,
    files: tuple[str, ...],
    prune: bool,
    show_values: bool,
    profiles: tuple[str, ...],
    env_files: tuple[str, ...],
) -> None:
    """Show what a deploy would change.

    It prints each field that differs, and the tasks that would start, restart, move and stop. The exit code is 0 when
    nothing would change, and 2 otherwise. The default STACK is the compose project's name.
    """
    project = ProjectChoice(files, name and sanitized(name), profiles, env_files).load(is_for_convert=True)
    settings = DeployStackRequest(show_values=True) if show_values else None
    deploy_project(current(), project, name or project.name, Wait(), prune=prune, dry_run=True, settings=settings)


@stack.command("history")
@click.argument("name", type=STACK, metavar="[STACK]", required=False)
@reading_options
@wide_option
def history(name: str | None) -> None:
    """Show the revisions of a stack.

    Each deploy or rollback that changes the stack creates a revision. The default STACK is the compose project's name.
    """
    found = current().client.stacks.history(ProjectChoice().stack() if name is None else name)
    current().show(found, lambda: history_table(found.revisions))
    for blocker in found.blockers:
        warn(blocker)


def _rollback_options(command: Callable[..., None]) -> Callable[..., None]:
    command = format_option(wait_options(mount_changes_option(command)))
    dry_run = click.option(
        "--dry-run", is_flag=True, help="Print the changes as 'stack plan' does, without making them."
    )
    to = click.option(
        "--to", type=Number(min=1), help="Revision to roll back to; see 'stack history'. Default: the last that worked."
    )
    return to(dry_run(show_values_option(command)))


@stack.command("rollback")
@click.argument("name", type=STACK, metavar="[STACK]", required=False)
@_rollback_options
def rollback(name: str | None, **options: Any) -> None:
    """Roll back a stack to an earlier revision.

    Services, secrets and configs are restored, and services added later are removed. Volume data is not changed, and
    no one-shot runs again. The default STACK is the compose project's name.
    """
    _roll_back(ProjectChoice().stack() if name is None else name, **options)


@click.command("rollback")
@click.argument("names", nargs=-1, metavar="")
@project_options
@_rollback_options
def project_rollback(names: tuple[str, ...], project: ProjectChoice, **options: Any) -> None:
    """Take the compose project back to the last revision that worked.

    All its services, secrets and configs go back together. Volume data and the files in this folder are not changed,
    so the next 'up' deploys those files again. A second rollback goes one revision further back.
    """
    if names:
        raise InputError(
            "'rollback' takes the whole project back, so it takes no name; for another stack run 'swarm-cli stack "
            "rollback STACK', and for one service 'swarm-cli service rollback SERVICE'."
        )
    _roll_back(project.stack(), step_back=options["to"] is None, **options)


def _roll_back(
    name: str,
    *,
    to: int | None,
    allow_mount_changes: bool,
    dry_run: bool,
    show_values: bool,
    detach: bool,
    quiet: bool,
    timeout_s: float,
    step_back: bool = False,
) -> None:
    if show_values and not dry_run:
        raise click.UsageError("--show-values is for a plan; add --dry-run")
    response = current().client.stacks.rollback(
        name,
        to or 0,
        dry_run=dry_run,
        allow_mount_changes=allow_mount_changes,
        step_back=step_back,
        show_values=show_values,
    )
    conclude(current(), response, Wait(detach, quiet, timeout_s), dry_run=dry_run)


@stack.command("config")
@click.option(
    *_COMPOSE_FILE,
    multiple=True,
    metavar="FILE",
    help="Compose file; '-' for standard input. Default: the one in this folder.",
)
@file_options
@format_option
def config(files: tuple[str, ...], profiles: tuple[str, ...], env_files: tuple[str, ...]) -> None:
    """Validate a compose file, and print it in full.

    Files are merged, and variables, env files and short forms are expanded. The output deploys the same stack from any
    folder of this machine.
    """
    print_project(ProjectChoice(files, None, profiles, env_files).load(is_for_convert=True))


def print_project(project: Project) -> None:
    """Print the project in full, after its warnings; ComposeError when it could not be deployed."""
    converted = convert(project, project.name)
    for warning in converted.warnings:
        (note if isinstance(warning, Note) else warn)(warning)
    for sentence in node_folder_warnings(converted.request.services):
        note(sentence)
    form = "yaml" if current().format == "table" else current().format
    if form not in ("json", "yaml"):
        raise click.UsageError("A compose file is printed as yaml or json; a template has no effect on it")
    echo(format_document(canonical(project), form), nl=False)


@stack.command("ls")
@list_options("name", "label")
def list_(filters: dict[str, list[str]]) -> None:
    """List stacks."""
    show_stacks(filters)


@stack.command("ps")
@click.argument("name", type=STACK, metavar="STACK")
@task_options
def ps(name: str, **options: Any) -> None:
    """List the tasks of a stack."""
    session, services = current(), stack_services(name)
    show_tasks(session, session.client.tasks.list(service_ids=[one.id for one in services]), **options)
    warn_of_blocked(session, services)


@stack.command("logs")
@click.argument("name", type=STACK, metavar="STACK")
@log_options
def logs(name: str, **options: Any) -> None:
    """Print the logs of a stack's services."""
    show_logs(current(), LogSelection(stack=name), **options)


@stack.command("services")
@click.argument("name", type=STACK, metavar="STACK")
@list_options("id", "name", "label")
def services(name: str, filters: dict[str, list[str]]) -> None:
    """List the services of a stack."""
    session = current()
    chosen = object_filter(filters)
    chosen.labels[STACK_LABEL] = name
    listed = session.client.services.list_with_progress(chosen)
    if not listed.services and not filters:
        raise unknown_stack(name)
    session.show(listed, lambda: service_table(listed.services, listed.progress))


@stack.command("rm")
@click.argument("names", nargs=-1, required=True, type=STACK, metavar="STACK...")
@removal_options
def rm(names: tuple[str, ...], detach: bool, timeout_s: float) -> None:
    """Remove stacks with all their objects.

    Removes services, networks, secrets and configs. Volumes are kept.
    """
    each(
        names,
        "removal",
        lambda name: follow_removal(
            current(), current().client.stacks.remove(name, on_warning=warn), Wait(detach, timeout_s=timeout_s)
        ),
    )
