"""The variables that stand for options of docker compose. The loader has those that choose files, name and profiles."""

import os
from collections.abc import Callable
from typing import TYPE_CHECKING

import click

if TYPE_CHECKING:
    from swarm_cli.project_choice import ProjectChoice

#: Switches that docker compose reads only from the shell, with what to do instead.
_REFUSED = {"COMPOSE_STATUS_STDOUT": "unset it, and add '2>&1' to the command"}

keep_orphans_option = click.option(
    "--keep-orphans",
    is_flag=True,
    help="Keep the services that the compose file lacks, despite COMPOSE_REMOVE_ORPHANS.",
)


def refuse_variables() -> None:
    """Raise UsageError if the shell turns on a switch that we lack."""
    for name, advice in _REFUSED.items():
        if _is_on(os.environ.get(name)):
            raise click.UsageError(f"The variable {name} is not supported: {advice}")


def removes_orphans(lookup: Callable[[str], str | None], *, remove: bool, keep: bool) -> bool:
    """Say whether to remove the services that the file lacks. A flag goes before the variables."""
    if remove and keep:
        raise click.UsageError("--remove-orphans and --keep-orphans contradict each other; leave one out")
    if remove or keep or not _is_on(lookup("COMPOSE_REMOVE_ORPHANS")):
        return remove
    if _is_on(lookup("COMPOSE_IGNORE_ORPHANS")):
        raise click.UsageError("COMPOSE_REMOVE_ORPHANS and COMPOSE_IGNORE_ORPHANS contradict each other; unset one")
    return True


def refuse_killing_orphans(project: "ProjectChoice") -> None:
    """Raise UsageError if docker compose would also kill the services that the file lacks."""
    from swarm_api.compose import ComposeError
    from swarm_api.compose._project_files import read_project_files
    from swarm_api.compose.file_source import RegularFiles

    try:
        lookup = read_project_files(
            project.files, project.env_files, None, RegularFiles(), folder=project.folder
        ).switches
    except ComposeError:  # a pipe is left for the command, which also reports the other problems
        lookup = os.environ.get
    if _is_on(lookup("COMPOSE_REMOVE_ORPHANS")):
        raise click.UsageError(
            "The variable COMPOSE_REMOVE_ORPHANS is not supported by 'compose kill': name the services, or put "
            "COMPOSE_REMOVE_ORPHANS=0 before the command; 'swarm-cli compose down --remove-orphans' removes orphans"
        )


def _is_on(value: str | None) -> bool:
    return (value or "").strip().lower() in ("1", "t", "true", "y")
