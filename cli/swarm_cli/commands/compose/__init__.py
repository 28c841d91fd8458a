"""`swarm-cli compose`: the commands of a project, with the output, waits and exit codes of docker compose.

Most are the commands of `swarm-cli` in another form (`forms.py`). `dialects.py` has the flags that need no option.
"""

import os
from dataclasses import replace
from typing import Any

import click
from swarm_api.syntax.field_names import in_flags

from swarm_cli.commands.compose.dialects import DIALECTS, OTHER_COMMANDS
from swarm_cli.errors import EXIT_FAILED, CliError, exit_code, is_expected
from swarm_cli.flags.compose_variables import refuse_variables
from swarm_cli.flags.dialects import DockerGroup
from swarm_cli.flags.project import project_options
from swarm_cli.forms import COMPOSE
from swarm_cli.project_choice import ProjectChoice
from swarm_cli.session import current

_BY_MODULE = {
    "compose.up": ("up",),
    "compose.listing": ("ps_",),
    "compose.rm": ("rm_",),
    "compose.containers": ("top_", "stats_", "events_"),
    "run": ("run",),
    "exec": ("exec_", "attach"),
    "cp": ("cp",),
    "logs": ("logs",),
    "down": ("down",),
    "project": ("ls",),
    "project_running": ("stop", "start", "restart", "kill", "pause", "unpause", "scale", "port"),
    "project_images": ("build", "pull", "push", "images"),
    "version": ("version",),
}
_TARGETS = {
    name.removesuffix("_"): f"swarm_cli.commands.{module}:{name}"
    for module, names in _BY_MODULE.items()
    for name in names
} | {"config": "swarm_cli.commands.config:compose_config"}


class _FailureError(CliError):
    """Another error's sentences, with the one exit code that docker compose has for failures."""

    def __init__(self, error: Exception) -> None:
        self.problems = getattr(error, "problems", (in_flags(str(error)),))
        super().__init__(*self.problems)


class _ComposeGroup(DockerGroup):
    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if args[0] in OTHER_COMMANDS and not ctx.resilient_parsing:
            raise click.UsageError(f"'compose {args[0]}' is not supported: {OTHER_COMMANDS[args[0]]}", ctx)
        return super().resolve_command(ctx, args)

    def invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except Exception as error:
            if is_expected(error) and exit_code(error) != EXIT_FAILED:
                raise _FailureError(error) from error
            raise


@click.group(cls=_ComposeGroup, dialects=DIALECTS, targets=_TARGETS)
@project_options
@click.option(
    "--project-directory",
    "folder",
    type=click.Path(exists=True, file_okay=False),
    help="Folder for relative paths, .env and the default name. Default: that of the first compose file.",
)
def compose(project: ProjectChoice, folder: str | None) -> None:
    """Run a command as docker compose would, on the cluster.

    In a deploy script, replace 'docker' with 'swarm-cli'.

    \b
      swarm-cli compose build
      swarm-cli compose run --rm web ./manage.py migrate
      swarm-cli compose up -d
    """
    refuse_variables()
    chosen = replace(project, folder=folder or "")
    if not chosen.name and (name := os.environ.get("COMPOSE_PROJECT_NAME")) and not chosen.finds_file():
        chosen = ProjectChoice(name=name)
    current().project, current().form = chosen, COMPOSE
