"""`swarm-cli stats`: what containers use, wherever they run."""

from contextlib import closing

import click

from swarm_cli.actions.follow_usage import follow
from swarm_cli.actions.process import names_in_project
from swarm_cli.errors import EXIT_NOT_CONVERGED
from swarm_cli.flags.common import format_option, wide_option
from swarm_cli.render.output import echo
from swarm_cli.render.usage import ClusterUsage, usage_data, usage_table
from swarm_cli.session import current

PERIOD_S = 2.0


@click.command()
@click.argument("names", nargs=-1, metavar="[SERVICE|NODE|TASK]...")
@click.option("--no-stream", is_flag=True, help="Disable streaming and print only the first result.")
@click.option(
    "--by",
    type=click.Choice(["task", "service", "node"]),
    default="task",
    show_default=True,
    help="Group usage by task, service or node.",
)
@click.option(
    "--sort",
    type=click.Choice(["name", "cpu", "memory"]),
    default="name",
    show_default=True,
    help="Sort by name, or by usage in descending order.",
)
@format_option
@wide_option
def stats(names: tuple[str, ...], no_stream: bool, by: str, sort: str) -> int:
    """Show a live stream of container resource usage.

    Shows all tasks by default. With --format json, each update is one line with per-task usage and totals per service
    and node. Nodes that do not respond within 10 seconds are reported on standard error; with --no-stream the exit
    code is then 4.

    CPU 100% is one processor in full use. Network and disk count from the start of each container.

    \b
      swarm-cli stats --no-stream --by service --sort cpu
      swarm-cli stats shop_web
    """
    session, usage = current(), ClusterUsage()
    wanted = names_in_project(session, names)
    with closing(session.client.containers.usage(wanted, None if no_stream else PERIOD_S)) as answers:
        if not no_stream:
            follow(session, answers, usage, lambda: usage_table(usage, by, sort))
        for answer in answers:
            usage.take(answer)
    session.show(usage_data(usage), lambda: usage_table(usage, by, sort))
    for problem in usage.problems:
        echo(problem, err=True)
    return EXIT_NOT_CONVERGED if usage.problems else 0
