"""`swarm-cli events`: what happened in the cluster, and what happens now."""

from contextlib import suppress
from datetime import datetime

import click
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.client.errors import DeniedError
from swarm_api.events_pb2 import EventFilter
from swarm_api.kinds import KIND_OF_NOUN
from swarm_api.text.event_text import ACTIONS
from swarm_api.text.similar_names import did_you_mean

from swarm_cli.actions.project_hints import with_project_hint
from swarm_cli.flags.common import check_filter, check_period, filter_option, reading_options
from swarm_cli.flags.object_names import NODE, SERVICE, STACK
from swarm_cli.flags.param_type import MOMENT, Number
from swarm_cli.render.document import format_item
from swarm_cli.render.events import event_data, event_line, rfc3339
from swarm_cli.render.output import echo, warn
from swarm_cli.session import current

_FILTERS = ("type", "event", "name", "service", "node", "stack")


@click.command()
@click.option(
    "--since",
    type=MOMENT,
    help="Show events since a timestamp (2026-12-17T09:00, UTC) or a relative time (2h).",
)
@click.option("--until", type=MOMENT, help="Stream events until this time; 0s is now.")
@filter_option(_FILTERS)
@click.option("--limit", type=Number(min=1), help="Exit after this many events.")
@reading_options
def events(since: datetime | None, until: datetime | None, filters: dict[str, list[str]], limit: int | None) -> None:
    """Stream events from the cluster until interrupted.

    Use --since to include past events. To show only past events, add '--until 0s'.

    A filter may hold several values: '--filter type=task,node'. With --format json, each event is one line; with
    --format yaml, it is one document.
    """
    check_period(since, until)
    session = current()
    wanted = _event_filter(filters)
    _warn_of_typos(wanted)
    found = session.client.events(since=since, until=until, filter=wanted, on_gap=_report_gap)
    for count, event in enumerate(found, start=1):
        if session.format == "table":
            line, color = event_line(event)
            echo(line, color=color)
        else:
            echo(format_item(event_data(event), session.format), nl=False)
        if count == limit:
            return


def _event_filter(filters: dict[str, list[str]]) -> EventFilter:
    values = {key: [one for text in texts for one in text.split(",") if one] for key, texts in filters.items()}
    check_filter(values, "type", KIND_OF_NOUN)
    check_filter(values, "event", ACTIONS)
    return EventFilter(
        kinds=[KIND_OF_NOUN[noun].number for noun in values.get("type", ())],
        actions=values.get("event", ()),
        names=values.get("name", ()),
        services=values.get("service", ()),
        nodes=values.get("node", ()),
        stacks=values.get("stack", ()),
    )


def _warn_of_typos(wanted: EventFilter) -> None:
    """A name that nothing has is not an error: its object may have been removed, or may still be created."""
    for kind, written in ((SERVICE, wanted.services), (NODE, wanted.nodes), (STACK, wanted.stacks)):
        with suppress(DeniedError):  # a role may read events and nothing else
            names = list(kind.names(current().client)) if written else []
            for name in written:
                if name not in names and (hint := did_you_mean(name, names)):
                    warn(with_project_hint(current(), f"There is no {kind.name} {name!r} now{hint}"))


def _report_gap(oldest: Timestamp) -> None:
    echo(f"Events from before {rfc3339(oldest)} are no longer kept.", err=True)
