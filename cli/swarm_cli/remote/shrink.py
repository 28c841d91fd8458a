"""`cluster remove` and `cluster down`: the plans that take machines out of a cluster."""

from collections.abc import Sequence

from swarm_api.client.client import Client
from swarm_api.objects_pb2 import Node
from swarm_api.types_pb2 import NodeRole

from swarm_cli.actions.node_changes import set_drain
from swarm_cli.errors import MachineError, MachinesError
from swarm_cli.remote.inventory import Inventory
from swarm_cli.remote.machine import Machine
from swarm_cli.remote.manager import RemoteManager
from swarm_cli.remote.plan import Plan, Say, Step, script_step


def plan_removal(
    inventory: Inventory,
    manager: RemoteManager,
    node_ids: dict[Machine, str],
    timeout_s: float,
    *,
    force: bool,
    ignore_budget: bool = False,
) -> Plan:
    """Move the machines' tasks away, unless by `force`; then take them out one by one, as the quorum needs it.

    A machine that is another node than was recorded, as after a change of addresses, is not touched: MachinesError,
    unless by `force`.
    """
    present = [one for one, node_id in node_ids.items() if inventory.has(one) and one.facts.node_id == node_id]
    if not force:
        MachinesError.check({one.name: _changed(one) for one in node_ids if inventory.has(one) and one not in present})
    nodes = {node.id: node for node in manager.ask(lambda client: client.nodes.list())}
    drained = [one for one in present if node_ids[one] in nodes and not force]
    plan = Plan(
        [{one: [_drain(manager, nodes[node_ids[one]], timeout_s, ignore_budget=ignore_budget)] for one in drained}]
    )
    for machine, node_id in node_ids.items():
        node, steps = nodes.get(node_id), []
        if node and (node.spec.role == NodeRole.NODE_ROLE_MANAGER or node.HasField("manager_status")):
            steps.append(_demote(manager, node_id, timeout_s))
        if machine in present:
            steps.append(_leave(machine))
        if node:
            steps.append(_forget(manager, node_id, ignore_budget=ignore_budget))
        plan.stages.append({machine: steps})
    return plan


def plan_down(nodes: Sequence[Machine]) -> Plan:
    """Have all nodes leave at once, so that no task is moved first.  It needs no quorum."""
    return Plan([{machine: [_leave(machine)] for machine in nodes}])


def _changed(machine: Machine) -> MachineError:
    return MachineError(
        f"It is node {machine.facts.node_id} now; record that with 'swarm-cli cluster up' and all machines, or remove "
        "only the node that it was with --force."
    )


def _leave(machine: Machine) -> Step:
    return script_step(machine, "leave the cluster", "swarm-cli leave --force")


def _drain(manager: RemoteManager, node: Node, timeout_s: float, *, ignore_budget: bool) -> Step:
    def missing(client: Client) -> str:
        answer = client.node_changes.drain_verdict(node.id)
        # The user has agreed to leave tasks that no node can take.
        return answer.reason if answer.verdict == answer.VERDICT_WAITING else ""

    def run(say: Say) -> None:
        manager.ask(lambda client: client.nodes.edit(node.id, set_drain, ignore_budget=ignore_budget))
        manager.wait(missing, timeout_s, say)

    flags = ["--ignore-budget"] if ignore_budget else []
    return Step("move its tasks away", run, manager.shown("node", "drain", "--wait", *flags, node.id))


def _demote(manager: RemoteManager, node_id: str, timeout_s: float) -> Step:
    def demote(client: Client) -> None:
        client.nodes.edit(node_id, lambda spec: setattr(spec, "role", NodeRole.NODE_ROLE_WORKER))

    def missing(client: Client) -> str:
        return "it is still a member" if any(one.node_id == node_id for one in client.info().managers) else ""

    def run(say: Say) -> None:
        manager.ask(demote)
        manager.wait(missing, timeout_s, say)

    return Step("become a worker", run, manager.shown("node", "demote", "--yes", node_id))


def _forget(manager: RemoteManager, node_id: str, *, ignore_budget: bool) -> Step:
    def run(_: Say) -> None:
        manager.ask(lambda client: client.nodes.remove(node_id, force=True, ignore_budget=ignore_budget))

    flags = ["--ignore-budget"] if ignore_budget else []
    return Step("revoke its certificate", run, manager.shown("node", "rm", "--force", *flags, node_id))
