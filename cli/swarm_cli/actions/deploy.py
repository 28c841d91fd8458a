"""Deploying stacks, for `stack deploy`, `up` and `run`."""

from collections.abc import Collection

import click
from swarm_api.compose._notes import Note, is_news
from swarm_api.compose.load import Project
from swarm_api.control_pb2 import DeployStackRequest, DeployStackResponse, StackChange
from swarm_api.naming import name_in_stack
from swarm_api.objects_pb2 import ObjectKind
from swarm_api.project import Builder, Event
from swarm_api.project import deploy as deploy_project
from swarm_api.text._quoting import on_one_line

from swarm_cli.actions.show_urls import show_ports_and_runs, show_urls
from swarm_cli.actions.spare_images import MAX_WAIT_S, wait_for_spare_images
from swarm_cli.actions.wait import Wait, wait_for
from swarm_cli.errors import EXIT_WOULD_CHANGE
from swarm_cli.local.docker_logins import docker_logins
from swarm_cli.local_cluster import local_ports
from swarm_cli.render.output import echo, note, one_line, warn
from swarm_cli.render.project_events import show_event
from swarm_cli.render.stacks import show_changes, show_plan
from swarm_cli.session import Session


def deploy(
    session: Session,
    project: Project,
    stack: str,
    wait: Wait,
    *,
    prune: bool = False,
    dry_run: bool = False,
    build: bool | None = None,
    local: bool = False,
    pull: bool = False,
    replace: Collection[str] = (),
    allow_mount_changes: bool = False,
    overwrite_files: Collection[str] = (),
    with_registry_auth: bool = False,
    settings: DeployStackRequest | None = None,
) -> DeployStackResponse:
    """Deploy a project as `stack`, print the changes, and wait until the services run.

    `build`: whether the images of services that have a build are made; None: those that are missing.  The tasks of the
    services in `replace` are replaced also if nothing changes.  Ends as `conclude` does.  `settings` has
    further fields of the request.
    """
    notes: list[Note] = []

    def show_or_keep(event: Event) -> None:
        if isinstance(event.text, Note):  # only the answer tells whether it is news
            notes.append(event.text)
        else:
            show_event(event)

    response = deploy_project(
        session.client,
        project,
        stack=stack,
        prune=prune,
        dry_run=dry_run,
        build=build,
        pull=pull,
        recreate=replace,
        allow_mount_changes=allow_mount_changes,
        overwrite_files=overwrite_files,
        builder=Builder(local, quiet=wait.quiet),
        progress=show_or_keep,
        login_for=docker_logins() if with_registry_auth else None,
        settings=settings,
    )
    for remark in notes:
        if dry_run or is_news(remark, stack, response.changes):
            note(one_line(remark))
    if response.previous_folder:
        warn(
            f"The stack {stack} was last deployed from {response.previous_folder}; if this is another project, give it "
            "a name of its own with -p NAME."
        )
    if not dry_run:
        local_ports(session.client)  # not only when the command ends, as it may stay attached
    if response.job_id:  # standard output belongs to the command
        for warning in response.warnings:
            warn(warning)
        for decision in response.notes:
            note(decision)
        return response
    conclude(session, response, wait, dry_run=dry_run)
    if not (dry_run or wait.detach) and any("build" in service for service in project.services.values()):
        changed = [change.id for change in response.changes if change.action != StackChange.ACTION_UNCHANGED]
        wait_for_spare_images(session.client, changed, min(wait.timeout_s or MAX_WAIT_S, MAX_WAIT_S))
    if session.format == "table" and not (dry_run or wait.quiet):
        show_urls(session, stack, awaits_probes=not wait.detach and wait.until != "started")
        if not wait.detach:
            show_ports_and_runs(session, running_services(response))
    return response


def project_settings(session: Session, project: Project, named: Collection[str]) -> DeployStackRequest:
    """Return the `settings` of `up` and `run`, for a command line that names these services."""
    settings = DeployStackRequest(as_compose=True)
    if session.form.keeps_finished:
        settings.keep_finished.extend(
            name_in_stack(project.name, name) for name in project.services if name not in named
        )
    return settings


def conclude(session: Session, response: DeployStackResponse, wait: Wait, *, dry_run: bool) -> None:
    """Print the changes, and wait until the services run; a dry run that has changes exits with EXIT_WOULD_CHANGE."""
    for warning in response.warnings:
        warn(warning)
    if session.format != "table":
        from swarm_cli.render.document import print_document  # a table starts without it

        print_document(response, session.format)
    elif not wait.quiet:
        (show_plan if dry_run else show_changes)(response.changes)
        for decision in response.notes:
            echo(on_one_line(decision))
    if not dry_run:
        created = [change.id for change in response.changes if change.action == StackChange.ACTION_CREATED]
        wait_for(session, running_services(response), wait, created=created, said=response.warnings)
    elif any(change.action != StackChange.ACTION_UNCHANGED for change in response.changes):
        raise click.exceptions.Exit(EXIT_WOULD_CHANGE)


def running_services(response: DeployStackResponse) -> list[str]:
    """The ids of the services that were not removed."""
    return [
        change.id
        for change in response.changes
        if change.kind == ObjectKind.OBJECT_KIND_SERVICE and change.action != StackChange.ACTION_REMOVED
    ]
