"""`swarm-cli logs`: the logs of services, tasks or a compose project."""

from contextlib import suppress
from typing import Any

import click
from swarm_api.compose import ComposeError, NoFileError
from swarm_api.containers_pb2 import LogSelection

from swarm_cli.actions.process import names_in_project
from swarm_cli.actions.show_logs import log_options, show_logs
from swarm_cli.commands.project import meant_services, some_services
from swarm_cli.errors import InputError
from swarm_cli.flags.process import index_option
from swarm_cli.flags.project import project_log_options
from swarm_cli.project_choice import ProjectChoice
from swarm_cli.session import current


@click.command()
@some_services
@project_log_options
@log_options
@index_option
def logs(services: tuple[str, ...], project: ProjectChoice, index: int | None, **options: Any) -> None:
    """Print the logs of services, tasks or a compose project.

    SERVICE is a name in the compose file. Without project options, 'swarm-cli logs' also takes any service or task,
    such as shop_web.2. Default: all services.
    """
    session = current()
    if index is not None:
        options["filters"]["slot"] = [str(index)]
    if not session.form.needs_deployed:
        deployed = tuple(meant_services(project, services))
        if not deployed:
            return
        services = deployed if services else ()
    if not services:
        try:
            stack = session.stack or project.stack()
        except NoFileError:
            raise InputError(
                "There is no compose file here; name a service, as in 'swarm-cli logs SERVICE', or a file with --file."
            ) from None
        show_logs(session, LogSelection(stack=stack), **options)
        return
    if project != ProjectChoice() and session.stack is None:
        session.stack = project.stack()
    selection = LogSelection(services=names_in_project(session, services))
    if set(services) & set(selection.services):  # the project has no such service now, but may have had one
        with suppress(ComposeError):
            selection.history.project = project.stack()
    show_logs(session, selection, **options)
