"""Promotes and demotes nodes."""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial

from swarm_api.client.errors import RequestError
from swarm_api.spec.quorum_warning import cost_of_demotion, warning_of_promotion
from swarm_api.specs_pb2 import NodeSpec
from swarm_api.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER, NodeRole

from swarm_cli.actions.wait import Wait, goes_on_when_interrupted
from swarm_cli.errors import CliError
from swarm_cli.flags.common import each
from swarm_cli.local.consent import ask
from swarm_cli.local.daemon import local_node_id
from swarm_cli.render.output import echo, warn
from swarm_cli.session import Session


def promote_nodes(session: Session, names: Sequence[str], wait: Wait, *, ignore_budget: bool) -> None:
    """Promote all the nodes before waiting for any, so that the cluster does not stay at an even number."""
    client = session.client
    info = client.info()
    voters = {manager.node_id for manager in info.managers if manager.voter}
    ids = set()
    for name in names:
        with suppress(RequestError):  # its promotion says what is wrong, and the others go on
            ids.add(client.nodes.get(name).id)
    new_voters = ids - voters
    if new_voters and (warning := warning_of_promotion(info, len(new_voters))):
        warn(warning)
    awaited: list[str] = []

    def promote(name: str) -> None:
        node = client.nodes.get(name)
        _set_role(session, name, NODE_ROLE_MANAGER, ignore_budget=ignore_budget)
        if node.spec.role == NODE_ROLE_MANAGER and node.id in voters:
            echo(f"{name} is a manager already.")
        elif wait.detach:
            echo(f"{name} is to be a manager.")
        else:
            awaited.append(name)

    try:
        each(list(dict.fromkeys(names)), "change", promote)
    except CliError:
        _wait_for_votes(session, awaited, wait)
        raise
    _wait_for_votes(session, awaited, wait)


def _wait_for_votes(session: Session, names: Sequence[str], wait: Wait) -> None:
    on_progress = None if wait.quiet else partial(echo, err=True)
    for name in names:
        with goes_on_when_interrupted():
            session.client.node_changes.wait_promoted(name, wait.timeout_s, on_progress)
        echo(f"{name} promoted to a manager.")


def ask_for_demotion(session: Session, names: Sequence[str], *, yes: bool) -> None:
    """Ask for consent if no manager may fail after these demotions."""
    client = session.client
    if cost := cost_of_demotion(client.info(), [client.nodes.get(name).id for name in names]):
        ask(cost, yes=yes)


def demote_nodes(session: Session, names: Sequence[str], *, ignore_budget: bool) -> None:
    """Demote the leader after the others, so that the leadership moves only once, and to a manager that stays.

    Only the manager that this command needs comes later still: this machine's, or the only one that it knows.
    """
    client = session.client
    leader_id = client.info().leader_id
    needed_id = local_node_id(session) if client.connection.has_others else client.info(stale=True).node_id
    nodes = {name: client.nodes.get(name) for name in names}

    def turn(name: str) -> tuple[bool, bool]:
        return nodes[name].id == needed_id, nodes[name].id == leader_id

    def demote(name: str) -> None:
        _set_role(session, name, NODE_ROLE_WORKER, ignore_budget=ignore_budget)
        was_worker = nodes[name].spec.role == NODE_ROLE_WORKER
        echo(f"{name} is a worker already." if was_worker else f"{name} demoted to a worker.")

    each(sorted(nodes, key=turn), "change", demote)


def _set_role(session: Session, name: str, role: NodeRole.ValueType, *, ignore_budget: bool) -> None:
    def change(spec: NodeSpec) -> None:
        spec.role = role

    session.client.nodes.edit(name, change, ignore_budget=ignore_budget)
