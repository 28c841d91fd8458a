"""Holds changes to nodes within the disruption budgets, whichever request makes them."""

from swarm_api.kinds import NODE
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.permitted import sees
from swarm_manager.core.node_changes.budgets import blockers, disturbed_tasks
from swarm_manager.core.orchestrate.budget import charged
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.store.change_sets import ChangeSetBuilder


def review(view: View, changes: ChangeSetBuilder) -> None:
    """Raise RefusedError if a budget forbids the changes. Otherwise charge the budgets in the same commit."""
    nodes = {
        change.id: None if change.delete else change.object.node
        for change in changes.change_set.changes
        if change.kind == NODE.number
    }
    disturbed = disturbed_tasks(view, nodes)
    if not disturbed:
        return
    if not changes.ignores_budgets and blockers(view, nodes):
        node_id = disturbed[0].node_id
        raise RefusedError(
            " ".join(blockers(view, nodes, sees(view))).removesuffix("."),
            Remedy(
                action="Try again when the budget allows it, or ignore the budget.",
                cli="try again when the budget allows it, or use swarm-cli's --ignore-budget",
                rpc="RemoveNode" if nodes[node_id] is None else "UpdateNode",
                target=view.name_of_node(node_id),
                field="ignore_budget",
            ),
        )
    for service in charged(view, disturbed):
        changes.follow(service)
