"""Scaling, stopping, starting and restarting services, for the commands of a project and of `service`."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from swarm_api.client.errors import InvalidRequestError
from swarm_api.control_pb2 import ComposeOutline

from swarm_cli.actions.wait import Wait, wait_for, wait_until_stopped
from swarm_cli.errors import InputError
from swarm_cli.render.output import echo, warn
from swarm_cli.session import current


def change_services(
    action: str,
    services: Sequence[str] | Mapping[str, int],
    wait: Wait,
    *,
    stack: str = "",
    grace_s: int | None = None,
    file: ComposeOutline | None = None,
    as_compose: bool = False,
) -> None:
    """Call `Services.change`, print the services, and wait for them."""
    session = current()
    keep_finished = as_compose and session.form.keeps_finished
    try:
        response = session.client.services.change(
            action,
            services,
            stack=stack,
            grace_s=grace_s,
            file=file,
            as_compose=as_compose,
            keep_finished=keep_finished,
        )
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
    (wait_until_stopped if action == "stop" else wait_for)(session, [service.id for service in response.services], wait)
