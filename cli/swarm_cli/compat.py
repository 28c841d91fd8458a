"""Flags and JSON keys of release 0.1 that have successors. They keep working, and no help shows them."""

from contextlib import closing
from datetime import UTC, datetime
from itertools import islice
from typing import Any

import click
from swarm_api.ids import short_id
from swarm_api.naming import node_name, task_name
from swarm_api.objects_pb2 import Node, Task
from swarm_api.states import state_name
from swarm_api.text.plain_data import to_data

from swarm_cli.flags.param_type import MOMENT, Number
from swarm_cli.render.document import format_item
from swarm_cli.render.output import echo
from swarm_cli.session import current

_KINDS = ("node", "service", "task", "network", "secret", "config", "stack", "cluster")

allow_privileged_option = click.option(
    "--allow-privileged/--no-allow-privileged", default=None, hidden=True, help="Allow privileged containers."
)
#: Eager, because it decides what `--since` means.
kind_option = click.option(
    "--kind",
    "-k",
    "kinds",
    multiple=True,
    type=click.Choice(_KINDS),
    hidden=True,
    is_eager=True,
    help="Print every change of the objects of this kind.",
)


def time_or_version(context: click.Context, option: click.Parameter, text: str | None) -> Any:
    """Parse `events --since`: a time, or with `--kind` a version of the state."""
    parse = Number(min=0) if context.params.get("kinds") else MOMENT
    return parse(text, option, context)


def with_former_keys(event: dict[str, Any]) -> dict[str, Any]:
    """An event's document with `kind` and `action` added."""
    action = event["event"] if event["event"] in ("create", "remove") else "update"
    return event | {"kind": event["type"], "action": action}


def print_changes(kinds: tuple[str, ...], after_version: int, limit: int | None) -> None:
    """Run `events --kind`, which prints every change of an object, with the object."""
    session = current()
    with closing(session.client.watch(kinds, resume_from=after_version)) as watch:
        for change in islice(watch, limit):
            at = datetime.fromtimestamp(change.at_s, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
            if session.format == "table":
                echo(f"{at} {change.kind} {change.action} {_described(change.object)}")
            else:
                data = {"at": at, "version": change.version, "action": change.action, "kind": change.kind}
                echo(format_item(data | {"object": to_data(change.object)}, session.format), nl=False)


def _described(changed: Any) -> str:
    if isinstance(changed, Task):
        states = f"{state_name(changed.status.state)} (wanted: {state_name(changed.desired_state)})"
        where = f" on {short_id(changed.node_id)}" if changed.node_id else ""
        error = f": {changed.status.err}" if changed.status.err else ""
        return f"{task_name(changed)} ({short_id(changed.id)}) {states}{where}{error}"
    name = node_name(changed) if isinstance(changed, Node) else getattr(changed, "spec", changed).annotations.name
    return f"{name} ({short_id(changed.id)})"
