"""`swarm-cli node`, and `swarm-cli rebalance`, which is the same as `node rebalance`."""

from contextlib import suppress
from typing import Any

import click
from swarm_api.client.errors import DeniedError
from swarm_api.containers_pb2 import LogSelection
from swarm_api.control_pb2 import ListNodesResponse
from swarm_api.objects_pb2 import Node
from swarm_api.specs_pb2 import NodeSpec
from swarm_api.text.enums import choices, from_label, label
from swarm_api.types_pb2 import NodeAvailability, NodeRole

from swarm_cli.actions.node_changes import check_budgets, drain_nodes, show_moves, warn_of
from swarm_cli.actions.node_roles import ask_for_demotion, demote_nodes, promote_nodes
from swarm_cli.actions.rebalance import rebalance as even_out
from swarm_cli.actions.show_logs import node_log_options, show_logs
from swarm_cli.actions.show_tasks import show_tasks, task_options
from swarm_cli.actions.wait import Wait
from swarm_cli.flags.budget import ignore_budget_option
from swarm_cli.flags.common import (
    check_filter,
    each,
    format_option,
    list_options,
    object_filter,
    reading_options,
    wait_limits,
    wait_options,
)
from swarm_cli.flags.object_names import NODE
from swarm_cli.flags.param_type import CPUS, PAIR, SIZE
from swarm_cli.local.consent import yes_option
from swarm_cli.local.daemon import local_node_id
from swarm_cli.render.exposure import exposure_table
from swarm_cli.render.inspect import show_objects
from swarm_cli.render.nodes import node_table
from swarm_cli.render.output import echo
from swarm_cli.session import current


@click.group()
def node() -> None:
    """Manage nodes."""


@node.command("ls")
@list_options("id", "name", "label", "role", "availability")
def list_(filters: dict[str, list[str]]) -> None:
    """List nodes."""
    check_filter(filters, "role", choices(NodeRole))
    check_filter(filters, "availability", choices(NodeAvailability))
    session = current()
    listed = session.client.nodes.list_with_warnings(object_filter(filters))
    nodes = list(listed.nodes)
    if roles := filters.get("role"):
        nodes = [one for one in nodes if label(NodeRole, one.role) in roles]
    if availabilities := filters.get("availability"):
        nodes = [one for one in nodes if label(NodeAvailability, one.spec.availability) in availabilities]
    warnings = {one.id: listed.warnings[one.id] for one in nodes if one.id in listed.warnings}
    document = ListNodesResponse(nodes=nodes, warnings=warnings)
    session.show(document, lambda: node_table(nodes, local_node_id(session), warnings))


@node.command("inspect")
@click.argument("names", nargs=-1, required=True, type=NODE, metavar="NODE...")
@reading_options
def inspect(names: tuple[str, ...]) -> None:
    """Show detailed information on nodes."""
    session = current()
    show_objects([session.client.nodes.get(name) for name in names], session.format)


@node.command("ps")
@click.argument("names", nargs=-1, required=True, type=NODE, metavar="NODE...")
@task_options
def ps(names: tuple[str, ...], **options: Any) -> None:
    """List the tasks running on nodes."""
    client = current().client
    ids = [client.nodes.get(name).id for name in names]
    show_tasks(current(), client.tasks.list(node_ids=ids), **options)


@node.command("logs")
@click.argument("names", nargs=-1, required=True, type=NODE, metavar="NODE...")
@node_log_options
def logs(names: tuple[str, ...], **options: Any) -> None:
    """Print the Raftswarm logs of nodes."""
    show_logs(current(), LogSelection(nodes=names), details=False, filters={}, **options)


@node.command("update")
@click.argument("name", type=NODE, metavar="NODE")
@click.option(
    "--availability",
    type=click.Choice(["active", "pause", "maintenance", "drain"]),
    help="Availability of the node: active, pause (no new tasks), maintenance (keeps its tasks over a reboot) "
    "or drain (no tasks).",
)
@click.option("--role", type=click.Choice(["worker", "manager"]), help="Role of the node.")
@click.option("--label-add", multiple=True, type=PAIR, metavar="KEY=VALUE", help="Add or update a node label.")
@click.option("--label-rm", multiple=True, metavar="KEY", help="Remove a node label.")
@click.option("--hostname", metavar="NAME", help="Host name in the cluster; empty for the machine's own.")
@click.option("--cpus", type=CPUS, help="Maximum number of CPUs that tasks can reserve; 0 for all.")
@click.option("--memory", type=SIZE, help="Maximum memory that tasks can reserve, such as 8g; 0 for all.")
@click.option("--accept", is_flag=True, help="Accept the host name, address and resources that the machine reports.")
@ignore_budget_option
@yes_option
def update(
    name: str,
    availability: str | None,
    role: str | None,
    label_add: tuple[tuple[str, str], ...],
    label_rm: tuple[str, ...],
    hostname: str | None,
    cpus: int | None,
    memory: int | None,
    accept: bool,
    ignore_budget: bool,
    yes: bool,
) -> None:
    """Update a node."""
    if not (label_add or label_rm or accept) and {availability, role, hostname, cpus, memory} == {None}:
        raise click.UsageError("nothing to change: give an option, such as --availability or --label-add")

    if role == "worker":
        ask_for_demotion(current(), (name,), yes=yes)

    def change(spec: NodeSpec) -> None:
        if hostname is not None:
            spec.hostname = hostname
        if cpus is not None:
            spec.resources.nano_cpus = cpus
        if memory is not None:
            spec.resources.memory_bytes = memory
        if availability is not None:
            spec.availability = from_label(NodeAvailability, availability)
        if role is not None:
            spec.role = from_label(NodeRole, role)
        for key in label_rm:
            spec.annotations.labels.pop(key, None)
        spec.annotations.labels.update(label_add)

    preview = current().client.node_changes.preview_edit([name], change, accept=accept)
    check_budgets(preview.blockers, preview.delays, ignore_budget=ignore_budget)
    warn_of(preview)
    show_moves(preview)
    current().client.nodes.edit(name, change, accept=accept, ignore_budget=ignore_budget)
    echo(name)


@node.command("drain")
@click.argument("names", nargs=-1, required=True, type=NODE, metavar="NODE...")
@click.option("--wait", is_flag=True, help="Wait until the tasks have gone to other nodes; fail if some cannot.")
@click.option(
    "--move-volumes/--no-move-volumes",
    default=None,
    help="First move the volumes that services need to other nodes. Default: ask on a terminal.",
)
@ignore_budget_option
@wait_limits
def drain(
    names: tuple[str, ...], wait: bool, move_volumes: bool | None, ignore_budget: bool, quiet: bool, timeout_s: float
) -> None:
    """Drain nodes in preparation for maintenance.

    Each task is replaced on another node, and stops only once its replacement runs, unless the service allows one task
    at a time. Drained nodes accept no tasks until 'swarm-cli node activate'. A task whose data stay on the node
    stops and waits. A running job or migration stays until it has ended.
    """
    drain_nodes(
        current(), names, Wait(not wait, quiet, timeout_s), moves_volumes=move_volumes, ignore_budget=ignore_budget
    )


@node.command("activate")
@click.argument("names", nargs=-1, required=True, type=NODE, metavar="NODE...")
def activate(names: tuple[str, ...]) -> None:
    """Mark nodes as active, so that they accept tasks."""

    def act(name: str) -> None:
        _set_availability(name, NodeAvailability.NODE_AVAILABILITY_ACTIVE)
        echo(name)

    each(names, "change", act)


def _set_availability(name: str, availability: NodeAvailability.ValueType) -> Node:
    def change(spec: NodeSpec) -> None:
        spec.availability = availability

    return current().client.nodes.edit(name, change)


@click.command()
@click.option("--all", "everything", is_flag=True, help="Include services that do not set --rebalance.")
@click.option("--dry-run", is_flag=True, help="Print the moves without making them.")
@ignore_budget_option
@wait_options
@format_option
def rebalance(
    everything: bool, dry_run: bool, ignore_budget: bool, detach: bool, quiet: bool, timeout_s: float
) -> None:
    """Move tasks from busy nodes to idle ones.

    Without --all, only tasks of services that set --rebalance are moved. Tasks are moved a few at a time, and each one
    stops only once its replacement runs.
    """
    even_out(
        current(),
        (),
        Wait(detach, quiet, timeout_s),
        everything=everything,
        dry_run=dry_run,
        ignore_budget=ignore_budget,
    )


node.add_command(rebalance)


@node.command("promote")
@click.argument("names", nargs=-1, required=True, type=NODE, metavar="NODE...")
@ignore_budget_option
@click.option("--detach", "-d", is_flag=True, help="Exit immediately instead of waiting for the nodes to vote.")
@wait_limits
def promote(names: tuple[str, ...], ignore_budget: bool, detach: bool, quiet: bool, timeout_s: float) -> None:
    """Promote nodes to managers.

    Waits until they have the cluster's state and vote.
    """
    promote_nodes(current(), names, Wait(detach, quiet, timeout_s), ignore_budget=ignore_budget)


@node.command("demote")
@click.argument("names", nargs=-1, required=True, type=NODE, metavar="NODE...")
@yes_option
@ignore_budget_option
def demote(names: tuple[str, ...], yes: bool, ignore_budget: bool) -> None:
    """Demote managers to workers.

    Prompts for confirmation if the cluster could not tolerate a manager failure afterwards.
    """
    ask_for_demotion(current(), names, yes=yes)
    demote_nodes(current(), names, ignore_budget=ignore_budget)


@node.command("rm")
@click.argument("names", nargs=-1, required=True, type=NODE, metavar="NODE...")
@click.option("--force", "-f", is_flag=True, help="Remove nodes that are not down.")
@click.option(
    "--compromised",
    is_flag=True,
    help="Treat the node as compromised: rotate the CA, the join tokens and the unlock key, and list other "
    "exposed credentials.",
)
@ignore_budget_option
@format_option
def remove(names: tuple[str, ...], force: bool, compromised: bool, ignore_budget: bool) -> None:
    """Remove nodes from the cluster and revoke their certificates."""
    session = current()
    if compromised:
        if len(names) > 1:
            raise click.UsageError("--compromised takes one node at a time")
        warn_of(session.client.node_changes.preview_removal(names))
        removed = session.client.nodes.remove_compromised(names[0])
        session.show(removed, lambda: exposure_table(removed))
        return

    def act(name: str) -> None:
        with suppress(DeniedError):  # the removal says which permission it needs
            warn_of(session.client.node_changes.preview_removal([name]))
        current().client.nodes.remove(name, force=force, ignore_budget=ignore_budget)
        echo(name)

    each(names, "removal", act)
