"""What a dry run says of each service: its spec before and after, and what happens to its tasks."""

from swarm_api.control_pb2 import DeployStackResponse, StackChange
from swarm_api.ids import new_id
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service
from swarm_api.spec.modes import is_on_every_node
from swarm_api.spec.values import withhold
from swarm_api.store_pb2 import ChangeSet
from swarm_api.syntax.spec_diff import field_diffs

from swarm_manager.control.compose_text import remark_of
from swarm_manager.control.mounts import WOULD_BE_REFUSED
from swarm_manager.control.permitted import sees
from swarm_manager.control.references import with_names
from swarm_manager.control.stack_history import deployed_version
from swarm_manager.control.value_access import sees_values
from swarm_manager.core.forecast import forecast
from swarm_manager.core.orchestrate.workloads.jobs import tasks_at_once
from swarm_manager.core.state.machine import Conflict, apply
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.errors import RefusedError
from swarm_manager.time_zones import zone_of

MAX_NEW_TASKS = 5000  # the leader does nothing else meanwhile


def add_details(response: DeployStackResponse, before: Snapshot, change_set: ChangeSet, *, show_values: bool) -> None:
    """Complete the answer to a deploy with these changes; RefusedError when the state would not accept them."""
    after, outcome = apply(before, before.index + 1, change_set)
    if isinstance(outcome, Conflict):
        raise RefusedError(outcome.reason)
    for warning in response.warnings:
        if warning not in response.objections and not warning.startswith(WOULD_BE_REFUSED):
            response.remarks.append(remark_of(warning))
    if (stack := before.stacks.get(response.stack_id)) is not None:
        response.stack_version = deployed_version(stack)
    changed = {change.id for change in change_set.changes if change.kind == SERVICE.number}
    if sum(_new_tasks(after, after.services[one]) for one in changed if one in after.services) > MAX_NEW_TASKS:
        raise RefusedError(
            f"A plan shows at most {MAX_NEW_TASKS} new tasks; plan with fewer replicas, and scale later."
        )
    listed, is_visible = {change.id: change for change in response.changes}, sees(before)
    for service_id, tasks in forecast(after, changed, iter(new_id, ""), zone_of).items():
        service = after.services[service_id]
        if not is_visible(service):
            continue
        change = listed.get(service_id) or response.changes.add(
            kind=SERVICE.number, id=service_id, name=name_of(service)
        )
        change.tasks.extend(tasks)
        if change.action == StackChange.ACTION_UNCHANGED and tasks:
            change.action = StackChange.ACTION_RECREATED
        if change.action == StackChange.ACTION_UPDATED:
            change.before.CopyFrom(with_names(before, before.services[service_id].spec))
        if change.action in (StackChange.ACTION_CREATED, StackChange.ACTION_UPDATED):
            change.after.CopyFrom(with_names(after, service.spec))
            _compare_specs(change, show_values=show_values and sees_values(before, SERVICE, change.name))


def _compare_specs(change: StackChange, *, show_values: bool) -> None:
    old = change.before if change.HasField("before") else None
    change.fields.extend(field_diffs(old, change.after, show_values=show_values))
    if not show_values:
        withhold(change)


def _new_tasks(view: Snapshot, service: Service) -> int:
    spec = service.spec
    wanted = len(view.nodes) if is_on_every_node(spec) else spec.replicated.replicas or tasks_at_once(spec)
    return max(0, wanted - sum(not task.before_stop for task in view.tasks_of_service(service.id).values()))
