"""The threads and loops of daemons that have failed lately, as their nodes and managers report them."""

from collections.abc import Iterator, Mapping

from swarm_api.defaults import MAX_PROBLEMS
from swarm_api.kinds import NODE
from swarm_api.overview_pb2 import SEVERITY_WARNING, Problem
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.access.other_namespaces import LAST_ERROR
from swarm_manager.core.overview.managers import Managers
from swarm_manager.core.overview.problems import Finding, Scope, found, sentence
from swarm_manager.core.state.snapshot import View


def failed_part_problems(view: View, managers: Managers) -> Iterator[Finding]:
    """Yield a problem for each failed part of a worker or a manager. What a lost node said last does not count."""
    for node in view.nodes.values():
        if node.description.failed_parts and not view.node_is_gone(node.id):
            yield from _problems(view, node.id, "worker", node.description.failed_parts)
    for member in managers.members:
        if member.report is not None:
            yield from _problems(view, member.node_id, "manager", member.report.failed_parts)


def _problems(view: View, node_id: str, daemon: str, errors: Mapping[str, str]) -> Iterator[Finding]:
    name = view.name_of_node(node_id)
    for part, error in sorted(errors.items())[:MAX_PROBLEMS]:
        problem = Problem(
            kind="part_failed",
            severity=SEVERITY_WARNING,
            title=f"The part '{part}' of the {daemon} on {name} has failed",
            reason=sentence(f"The {daemon} keeps trying. {LAST_ERROR}{error}"),
            remedy=Remedy(
                action=f"Read the log of {name}. If the machine is not the cause, report this bug with that log.",
                cli=f"run 'swarm-cli node logs {name}'",
            ),
            node_id=node_id,
        )
        yield found(problem, Scope(NODE.noun, name), f"{node_id}/{daemon}/{part}")
