"""`swarm-cli import`: the way in from Docker Swarm and docker compose."""

from pathlib import Path

import click

from swarm_cli.errors import CliError, IncompleteError
from swarm_cli.render.output import echo


@click.command("import")
@click.argument("folder", type=click.Path(path_type=Path))
@click.option(
    "--host",
    "-H",
    "hosts",
    multiple=True,
    metavar="URL",
    help="Docker engine to read, such as ssh://root@n1; repeat it for every node. Default: the one that 'docker' uses.",
)
@click.option("--secrets", is_flag=True, help="Copy secrets into FOLDER, by running 'cat' in tasks that have them.")
def import_(folder: Path, hosts: tuple[str, ...], *, secrets: bool) -> None:
    """Write compose files for what runs in Docker Swarm or on a Docker host.

    Writes them to the new FOLDER, and prints where the data are, what has no equivalent, and the commands that move
    each machine. It changes nothing in Docker and needs no cluster.

    The exit code is 4 if you must supply or correct something before the move.
    """
    from swarm_cli.importing.folder import REPORT, require_new, write_folder
    from swarm_cli.importing.stacks import translate
    from swarm_cli.importing.survey import read_survey

    require_new(folder)
    survey = read_survey(hosts or [""])
    stacks = translate(survey)
    if not stacks.documents:
        raise CliError(f"There is nothing to import on {', '.join(survey.engines)}; name another engine with --host.")
    written = write_folder(folder, survey, stacks, with_secrets=secrets)
    echo(written.report, nl=False)
    if written.missing:
        raise IncompleteError(f"The import is not complete; see 'Before you move' in {folder / REPORT}.")
