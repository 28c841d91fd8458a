"""Scaling, stopping, starting and restarting services, for the commands of a project and of `service`."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from swarm_api.client.errors import ClientError, InvalidRequestError
from swarm_api.client.resources import change_request
from swarm_api.control_pb2 import ComposeOutline

from swarm_cli.actions.wait import Wait, wait_for, wait_until_stopped
from swarm_cli.errors import CliError, InputError
from swarm_cli.render.output import echo, warn
from swarm_cli.session import current

if TYPE_CHECKING:
    from swarm_api.compose.load import Project


def change_services(
    action: str,
    services: Sequence[str] | Mapping[str, int],
    wait: Wait,
    *,
    stack: str = "",
    grace_s: int | None = None,
    file: ComposeOutline | None = None,
    as_compose: bool = False,
    files_of: "Project | None" = None,
) -> None:
    """Call `Services.change`, print the services, and wait for them. They get the edited files of `files_of`."""
    session = current()
    keep_finished = as_compose and session.form.keeps_finished
    options: dict[str, Any] = {
        "stack": stack,
        "grace_s": grace_s,
        "file": file,
        "as_compose": as_compose,
        "keep_finished": keep_finished,
    }
    without_files = partial(session.client.services.change, action, services, **options)
    try:
        if files_of is None:
            response, left_behind = without_files(), ""
        else:
            from swarm_api.project._with_files import change_with_files

            from swarm_cli.render.project_events import show_event

            request = change_request(action, services, **options)
            response, left_behind = change_with_files(session.client, files_of, request, without_files, show_event)
    except InvalidRequestError as error:
        raise InputError(str(error)) from error
    for warning in response.warnings:
        warn(warning)
    for name in response.skipped_jobs:
        warn(f"{name} is a job, which runs to its end; it is left as it is.")
    for service in response.services:
        echo(f"{service.name} scaled to {service.replicas}" if action == "scale" else service.name)
    if wait.timeout_s and grace_s:
        wait = replace(wait, timeout_s=wait.timeout_s + grace_s)
    await_services = wait_until_stopped if action == "stop" else wait_for
    try:
        await_services(session, [service.id for service in response.services], wait)
    except (CliError, ClientError):
        if left_behind:
            warn(left_behind)
        raise
    if left_behind:
        raise CliError(left_behind)
