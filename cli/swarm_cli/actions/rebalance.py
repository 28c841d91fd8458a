"""Rebalancing services, with its progress."""

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from swarm_api.client._polling import poll
from swarm_api.client.errors import NotConvergedError
from swarm_api.control_pb2 import GetServiceResponse, RebalanceResponse
from swarm_api.ids import short_id
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Node

from swarm_cli.actions.wait import Wait, goes_on_when_interrupted
from swarm_cli.render.document import print_document
from swarm_cli.render.output import echo
from swarm_cli.render.text import Column, Table, print_table
from swarm_cli.session import Session

if TYPE_CHECKING:
    from swarm_api.client.client import Client


def rebalance(
    session: Session,
    services: Sequence[str],
    wait: Wait,
    *,
    everything: bool,
    dry_run: bool,
    ignore_budget: bool = False,
) -> None:
    """Start a rebalance, print the moves, and wait until they are complete."""
    answer = session.client.rebalancing.start(
        services, everything=everything, dry_run=dry_run, ignore_budget=ignore_budget
    )
    if session.format != "table":
        print_document(answer, session.format)
    elif not wait.quiet:
        for one in answer.unmoved:
            echo(one.reason, err=True)
        if answer.moves:
            print_table(move_table(answer, {node.id: node for node in session.client.nodes.list()}))
        else:
            echo("Nothing to move: the nodes are balanced.")
    ids = list(dict.fromkeys(move.service_id for move in answer.moves))
    if ids and not dry_run and not wait.detach:
        _wait_until_rebalanced(session.client, ids, wait)


def _wait_until_rebalanced(client: "Client", service_ids: Sequence[str], wait: Wait) -> None:
    """Wait until the requests have ended; NotConvergedError if one expired while something held it up."""
    last_seen: dict[str, GetServiceResponse] = {}

    def left() -> list[str]:
        found = map(client.services.get_with_progress, service_ids)
        requested = {one.service.id: one for one in found if one.service.HasField("rebalance_asked_at")}
        last_seen.update(requested)
        return [_name_with_obstacle(one) for one in requested.values()]

    with client.connection.waiting():
        _wait_until_none(left, wait)
    held_up = [service_id for service_id, one in last_seen.items() if one.progress.rebalance_waits_for]
    if held_up and (moves := client.rebalancing.start(held_up, dry_run=True).moves):
        names = sorted({_name_with_obstacle(last_seen[move.service_id]) for move in moves})
        raise NotConvergedError(f"The rebalance ended with tasks left to move, so run it again: {', '.join(names)}.")


def _name_with_obstacle(found: GetServiceResponse) -> str:
    name, why = found.service.spec.annotations.name, found.progress.rebalance_waits_for
    return f"{name} ({why})" if why else name


def move_table(answer: RebalanceResponse, nodes: Mapping[str, Node]) -> Table:
    """A line for each move."""
    table = Table((Column("TASK"), Column("FROM"), Column("TO")))
    for move in answer.moves:
        places = (node_name(nodes[i]) if i in nodes else short_id(i) for i in (move.from_node_id, move.to_node_id))
        table.add(f"{move.service_name}.{move.slot}", *places)
    return table


@goes_on_when_interrupted()
def _wait_until_none(ask: Callable[[], list[str]], wait: Wait) -> None:
    printed = ""
    for left in poll(ask, wait.timeout_s or None):
        if not left:
            return
        line = f"still rebalancing: {', '.join(left)}"
        if line != printed and not wait.quiet:
            echo(line, err=True)
        printed = line
    raise NotConvergedError(f"Not complete after {wait.timeout_s:g} s; it continues in the background; {line}.")
