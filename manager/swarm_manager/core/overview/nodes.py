"""The row of a node, and what is wrong with it."""

from collections.abc import Iterator

from swarm_api.defaults import MAX_PROBLEMS
from swarm_api.kinds import NODE, SERVICE
from swarm_api.naming import node_name
from swarm_api.node_claims import usable_resources
from swarm_api.objects_pb2 import Node
from swarm_api.overview_pb2 import (
    SEVERITY_BUSY,
    SEVERITY_ERROR,
    SEVERITY_NONE,
    SEVERITY_OK,
    SEVERITY_WARNING,
    Judgement,
    NodeRow,
    Problem,
)
from swarm_api.spec.web import web_url
from swarm_api.states import has_engine, has_left, is_rebooting, is_restarting
from swarm_api.types_pb2 import (
    NODE_AVAILABILITY_DRAIN,
    NODE_AVAILABILITY_MAINTENANCE,
    NODE_AVAILABILITY_PAUSE,
    NODE_STATE_DISCONNECTED,
    NODE_STATE_DOWN,
    NODE_STATE_READY,
    Remedy,
)

from swarm_manager.core.overview.managers import Managers
from swarm_manager.core.overview.problems import Finding, Scope, found, sentence
from swarm_manager.core.overview.tasks import shown_name
from swarm_manager.core.state.snapshot import View

_AT_REST = {
    NODE_AVAILABILITY_PAUSE: ("paused", "It keeps its tasks, and gets no new ones."),
    NODE_AVAILABILITY_DRAIN: ("drained", "Its tasks go to other nodes."),
    NODE_AVAILABILITY_MAINTENANCE: ("maintenance", "It gets no new tasks, and its tasks wait while it is down."),
}
_STATE_OF_PROBLEM = {
    "node_left": "left",
    "node_down": "down",
    "node_disconnected": "disconnected",
    "engine": "no engine",
    "kernel": "not ready",
    "disk_full": "disk full",
}


def node_row(view: View, node: Node, managers: Managers, warning: str) -> NodeRow:
    """Describe a node, about which there may be a warning."""
    return NodeRow(
        id=node.id,
        name=node_name(node),
        judgement=_judgement(node, managers, warning),
        role=node.spec.role,
        leader=node.id == managers.leader_id,
        state=node.status.state,
        availability=node.spec.availability,
        address=node.status.address,
        resources=usable_resources(node),
        web_url="" if view.cluster is None else web_url(view.cluster.spec.web, node.manager_address),
    )


def node_problems(node: Node) -> list[Finding]:
    """Return what keeps the node from running tasks, if anything does."""
    if (problem := _problem(node)) is None:
        return []
    problem.node_id = node.id
    return [found(problem, Scope(NODE.noun, node_name(node)))]


def stuck_problems(view: View) -> Iterator[Finding]:
    """Yield what nodes keep failing at. An engine's error may quote a spec, so it is for those who see that."""
    for node in filter(has_engine, view.nodes.values()):
        name = node_name(node)
        for task_id, failure in sorted(node.description.stuck_tasks.items())[:MAX_PROBLEMS]:
            task = view.tasks_on_node(node.id).get(task_id)
            problem = Problem(
                kind="task_stuck",
                severity=SEVERITY_WARNING,
                title=f"{'A former task' if task is None else shown_name(view, task)} is stuck on {name}",
                reason=sentence(f"The node {failure}"),
                remedy=Remedy(
                    action=f"Remove the cause on {name}; the node keeps trying.",
                    cli=f"run 'swarm-cli doctor --node {name}'",
                    rpc="CheckNodes",
                    target=name,
                ),
            )
            service = "" if task is None else task.service_annotations.name
            yield found(problem, Scope(SERVICE.noun, service), f"{node.id}/{task_id}")


def _judgement(node: Node, managers: Managers, warning: str) -> Judgement:
    if (problem := _problem(node)) is not None:
        return Judgement(severity=problem.severity, state=_STATE_OF_PROBLEM[problem.kind], reason=problem.reason)
    if node.id in managers.missing or node.description.manager_problem:
        severity = SEVERITY_ERROR if managers.stale_since_ns else SEVERITY_WARNING
        failure = "follow the leader" if node.id in managers.behind else "answer"
        return Judgement(severity=severity, state="unreachable", reason=f"Its manager does not {failure}.")
    if is_rebooting(node):
        return Judgement(severity=SEVERITY_BUSY, state="rebooting", reason="It is in maintenance; its tasks wait.")
    if is_restarting(node):
        return Judgement(severity=SEVERITY_BUSY, state="restarting", reason="Its daemon is stopped; its tasks run on.")
    if node.status.state != NODE_STATE_READY:
        return Judgement(severity=SEVERITY_BUSY, state="joining", reason="It has not reported yet.")
    state, reason = _AT_REST.get(node.spec.availability, ("ready", ""))
    if warning:
        return Judgement(severity=SEVERITY_WARNING, state=state, reason=warning)
    return Judgement(severity=SEVERITY_NONE if reason else SEVERITY_OK, state=state, reason=reason)


def _problem(node: Node) -> Problem | None:
    name = node_name(node)
    if node.status.state in (NODE_STATE_DOWN, NODE_STATE_DISCONNECTED):
        return None if is_rebooting(node) else _absence(node, name)
    if node.description.engine_error:
        return Problem(
            kind="engine",
            severity=SEVERITY_ERROR,
            title=f"Node {name} cannot run tasks",
            reason=sentence(node.description.engine_error),
            remedy=Remedy(
                action=f"Start Docker on {name}. If it runs, the doctor says what else is wrong.",
                cli=f"run 'swarm-cli doctor --node {name}'",
                rpc="CheckNodes",
                target=name,
            ),
        )
    if node.description.kernel_error:
        return Problem(
            kind="kernel",
            severity=SEVERITY_ERROR,
            title=f"Node {name} gets no new tasks",
            reason=sentence(node.description.kernel_error),
            remedy=Remedy(
                action=f"Provide what the kernel of {name} lacks. The node notices that within a minute.",
                cli=f"run 'swarm-cli doctor --node {name}'",
                rpc="CheckNodes",
                target=name,
            ),
        )
    if node.description.disk.is_full:
        return Problem(
            kind="disk_full",
            severity=SEVERITY_WARNING,
            title=f"The disk of {name} is full",
            reason="It gets no new tasks until it has more free space.",
            remedy=Remedy(
                action="Remove images and volumes that are not needed, or enlarge the disk.",
                cli="'swarm-cli system df' shows what takes the space",
            ),
        )
    return None


def _absence(node: Node, name: str) -> Problem:
    problem = Problem(severity=SEVERITY_WARNING, reason=sentence(node.status.message), since=node.status.since)
    removal = "demote and remove the node" if node.manager_address else "remove the node"
    if has_left(node):
        problem.kind, problem.title = "node_left", f"Node {name} has left"
        remedy = Remedy(action=sentence(removal), cli=f"run 'swarm-cli node rm {name}'", rpc="RemoveNode", target=name)
    elif node.status.state == NODE_STATE_DISCONNECTED:
        problem.kind, problem.title = "node_disconnected", f"Node {name} has not reconnected"
        remedy = Remedy(action=f"Have it rejoin the cluster, or {removal}.", cli=f"run 'swarm-cli rejoin' on {name}")
    else:
        problem.kind, problem.title = "node_down", f"Node {name} is down"
        if node.spec.availability != NODE_AVAILABILITY_DRAIN or node.manager_address:
            problem.severity = SEVERITY_ERROR
        remedy = Remedy(
            action=f"Check its power, network and daemon. If it is gone for good, {removal}.",
            cli=f"'swarm-cli info' on it says why it does not rejoin, and 'swarm-cli node ps {name}' lists its tasks",
        )
    problem.remedy.CopyFrom(remedy)
    return problem
