"""Listing stacks, and finding the services of one."""

from collections.abc import Container

from swarm_api.control_pb2 import ListStacksResponse
from swarm_api.objects_pb2 import Service
from swarm_api.text.similar_names import did_you_mean

from swarm_cli.errors import CliError
from swarm_cli.flags.common import object_filter
from swarm_cli.render.follows import follow_cell
from swarm_cli.render.text import Column, Table
from swarm_cli.render.units import ago
from swarm_cli.session import current


def show_stacks(filters: dict[str, list[str]], without: Container[str] = ()) -> None:
    """Print the stacks that pass the filters, except those named in `without`."""
    session = current()
    listed = session.client.stacks.list(object_filter(filters))
    stacks = [one for one in listed if one.stack.annotations.name not in without]

    def table() -> Table:
        columns = [Column("NAME"), Column("SERVICES", right=True), Column("UPDATED")]
        is_followed = any(one.HasField("follow") for one in stacks)
        rows = Table([*columns, Column("FOLLOWS", may_wrap=True)] if is_followed else columns)
        for one in sorted(stacks, key=lambda summary: summary.stack.annotations.name):
            meta = one.stack.meta
            changed = meta.updated_at if meta.updated_at.seconds else meta.created_at
            follows = [follow_cell(one.follow) if one.HasField("follow") else ""] if is_followed else []
            rows.add(one.stack.annotations.name, str(one.services), ago(changed), *follows, of=one)
        return rows

    session.show(ListStacksResponse(stacks=stacks), table)


def stack_services(name: str) -> list[Service]:
    """The services of a stack; CliError when there is no such stack."""
    found = current().client.services.of_stack(name)
    if not found:
        raise unknown_stack(name)
    return found


def unknown_stack(name: str) -> CliError:
    known = (one.stack.annotations.name for one in current().client.stacks.list())
    hint = did_you_mean(name, known) or "; 'swarm-cli stack ls' lists the stacks."
    return CliError(f"There is no stack {name!r}{hint}")
