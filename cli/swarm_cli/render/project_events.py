"""The progress of builds and deploys."""

from swarm_api.project import Event

from swarm_cli.render.output import echo, one_line


def show_event(event: Event) -> None:
    """Print an event to standard error."""
    if event.kind == "output":
        echo(event.text, err=True, nl=False)
    else:
        echo(one_line(str(event)), err=True)
