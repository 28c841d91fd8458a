"""`swarm-cli top`: the cluster on the whole screen, or the processes in a container."""

import sys

import click

from swarm_cli.actions.process import choose_task
from swarm_cli.errors import InputError
from swarm_cli.flags.common import format_option
from swarm_cli.render.text import Column, Table
from swarm_cli.session import Session, current


@click.command(context_settings={"allow_interspersed_args": False, "ignore_unknown_options": True})
@click.argument("target", required=False, metavar="[TASK|SERVICE[.SLOT]]")
@click.argument("ps_options", nargs=-1, type=click.UNPROCESSED, metavar="[PS OPTIONS]")
@format_option
def top(target: str | None, ps_options: tuple[str, ...]) -> None:
    """Watch the cluster in a full-screen view, or list the processes of a task's container.

    \b
      swarm-cli top
      swarm-cli top web.2
      swarm-cli top web.2 -eo pid,pcpu,rss,args
    """
    session = current()
    if target is None:
        _watch(session)
        return
    show_processes(choose_task(session, target).id, " ".join(ps_options))


def show_processes(task_id: str, ps_options: str = "") -> None:
    """Print the processes of a task's container."""
    session = current()
    listed = session.client.containers.processes(task_id, ps_options)

    def table() -> Table:
        made = Table([Column(title) for title in listed.titles])
        for process in listed.processes:
            made.add(*process.values)
        return made

    session.show(listed, table)


def _watch(session: Session) -> None:
    """Show the cluster until the user quits."""
    if session.format != "table" or not (sys.stdin.isatty() and sys.stdout.isatty()):
        raise InputError(
            "The view of the cluster needs a terminal; name a task to list its processes, or see 'swarm-cli stats "
            "--no-stream'."
        )
    session.client.info(stale=True)  # else there is nothing to watch, and this says why
    from swarm_cli.screen.actions import OwnCommands
    from swarm_cli.screen.app import ClusterScreen
    from swarm_cli.screen.feed import Feed

    feed = Feed(session.connect)
    ClusterScreen(feed, OwnCommands(session)).run()
    if feed.failure is not None:
        raise feed.failure
