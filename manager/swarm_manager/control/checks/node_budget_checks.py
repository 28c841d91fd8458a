"""Holds changes to nodes within the disruption budgets, whichever request makes them."""

from swarm_api.kinds import NODE

from swarm_manager.control.checks.budget_checks import budget_refusal
from swarm_manager.control.permitted import sees
from swarm_manager.core.node_changes.budgets import blockers, disturbed_tasks
from swarm_manager.core.orchestrate.slots.budget import charged
from swarm_manager.core.state.snapshot import View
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
        cause = " ".join(blockers(view, nodes, sees(view))).removesuffix(".")
        rpc = "RemoveNode" if nodes[node_id] is None else "UpdateNode"
        raise budget_refusal(cause, rpc, view.name_of_node(node_id))
    for service in charged(view, disturbed):
        changes.follow(service)
