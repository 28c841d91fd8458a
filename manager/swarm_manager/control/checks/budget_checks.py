"""Refusals and warnings about disruption budgets."""

from collections.abc import Iterable, Iterator

from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Task
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.permitted import sees
from swarm_manager.control.references import visible_members
from swarm_manager.core.node_changes.budgets import describe_blocked
from swarm_manager.core.orchestrate.slots.budget import blocked
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError


def refuse_over_budget(view: View, tasks: Iterable[Task], rpc: str, target: str) -> None:
    """Raise RefusedError unless the tasks may stop now. The request of `rpc` has the field `ignore_budget`."""
    if obstacle := blocked(view, tasks):
        raise budget_refusal(describe_blocked(obstacle, sees(view)), rpc, target)


def budget_refusal(cause: str, rpc: str, target: str) -> RefusedError:
    """Return the error that offers to ignore the budget. It names the program, as Docker's clients show it too."""
    remedy = Remedy(
        action="Try again when the budget allows it, or ignore the budget.",
        cli="try again when the budget allows it, or use swarm-cli's --ignore-budget",
        rpc=rpc,
        target=target,
        field="ignore_budget",
    )
    return RefusedError(cause, remedy)


def held_updates(view: View, stack: str) -> list[str]:
    """Say which updates in a stack wait for a budget, as far as the caller may see."""
    return [
        f"The update of {name_of(service)} waits. {service.update_status.blocked_by}."
        for service in visible_members(view, SERVICE, stack)
        if service.update_status.blocked_by
    ]


def budget_warnings(before: ServiceSpec, spec: ServiceSpec) -> Iterator[str]:
    """Warn if the change leaves the service with a budget that protects nothing."""
    if _covers_all(spec) and not _covers_all(before):
        yield (
            f"The disruption budget of {spec.annotations.name} lets all its tasks stop at once; give it more replicas "
            f"than {spec.max_unavailable}."
        )


def _covers_all(spec: ServiceSpec) -> bool:
    return 0 < spec.replicated.replicas <= spec.max_unavailable
