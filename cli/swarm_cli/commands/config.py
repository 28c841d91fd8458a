"""`swarm-cli config`: compose's command when it stands alone, and Docker's group with a command after it."""

import click
from swarm_api.compose.convert import convert

from swarm_cli.commands import data_objects
from swarm_cli.commands.stack import print_project
from swarm_cli.flags.common import format_option
from swarm_cli.flags.project import project_options
from swarm_cli.project_choice import ProjectChoice
from swarm_cli.render.output import echo


@click.group(commands=data_objects.config.commands, invoke_without_command=True)
@project_options
@click.option("--services", "only", flag_value="services", help="Print only the names of the services.")
@click.option("--volumes", "only", flag_value="volumes", help="Print only the names of the volumes.")
@click.option("--quiet", "-q", is_flag=True, help="Only validate the file.")
@format_option
def config(project: ProjectChoice, only: str | None, quiet: bool) -> None:
    """Manage configs, or print the compose file.

    Without a command, it validates the compose file and prints it in full, as 'swarm-cli stack config' does.
    """
    if command := click.get_current_context().invoked_subcommand:
        if only or quiet or project != ProjectChoice():
            raise click.UsageError(f"The options of a compose file have no effect on 'config {command}'")
        return
    loaded = project.load(is_for_convert=True)
    if not only and not quiet:
        print_project(loaded)
        return
    convert(loaded, loaded.name)
    for name in loaded.section(only) if only and not quiet else ():
        echo(name)


#: The same without the commands of configs, for `swarm-cli compose`.
compose_config = click.Command(
    "config", callback=config.callback, params=config.params, help="Validate the compose file, and print it in full."
)
