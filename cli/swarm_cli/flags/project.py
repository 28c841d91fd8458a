"""Options that name a compose file, and the project that they choose."""

from collections.abc import Callable
from functools import wraps
from typing import Any, TypeVar

import click

from swarm_cli.flags.param_type import GRACE_SECONDS
from swarm_cli.project_choice import ProjectChoice
from swarm_cli.session import current

_Command = TypeVar("_Command", bound=Callable[..., Any])


def file_options(command: _Command) -> _Command:
    """`--profile` and `--env-file` of commands that read compose files."""
    command = click.option("--profile", "profiles", multiple=True, help="Compose profile to enable.")(command)
    return click.option(
        "--env-file",
        "env_files",
        multiple=True,
        type=click.Path(exists=True, dir_okay=False),
        help="Environment file for the compose file. Default: .env in its folder.",
    )(command)


def chosen_project() -> ProjectChoice:
    """Return what the options before the command have chosen; by default, the project of the working folder."""
    return current().project or ProjectChoice()


def project_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """The options that choose the project; the command receives `project`, a ProjectChoice."""
    return _project_options(command, "--file", "-f")


def project_log_options(command: Callable[..., None]) -> Callable[..., None]:
    """The same options where `-f` is `--follow`."""
    return _project_options(command, "--file")


def _project_options(command: Callable[..., Any], *names: str) -> Callable[..., Any]:
    @wraps(command)
    def call(
        *,
        files: tuple[str, ...] = (),
        project_name: str | None = None,
        profiles: tuple[str, ...] = (),
        env_files: tuple[str, ...] = (),
        **others: Any,
    ) -> Any:
        before = chosen_project()
        project = ProjectChoice(
            files or before.files,
            project_name or before.name,
            profiles or before.profiles,
            env_files or before.env_files,
            before.folder,
        )
        return command(project=project, **others)

    with_files = click.option(*names, "files", multiple=True, metavar="FILE", help="Compose configuration files.")
    return click.option(
        "--project-name",
        "-p",
        metavar="NAME",
        help="Stack name. Default: the compose file's 'name', or the folder's name.",
    )(with_files(file_options(call)))


grace_option = click.option(
    "--timeout",
    "-t",
    "grace_s",
    type=GRACE_SECONDS,
    help="Time to wait before killing the containers. Default: their stop_grace_period.",
)
