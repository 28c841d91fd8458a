"""Takes a node through its turn in a rolling reboot.

    stage      the node                                it begins when
    DUE        is unchanged                            a run starts
    MOVING     is paused; its stateless tasks leave    the cluster can spare the node
    WITHDRAWN  is in maintenance; its health URL fails those tasks serve elsewhere, and its one-shots have ended
    BOOTING    may be rebooted; this stage is optional the cluster can still spare it, and it holds no floating address
    RESTORED   has its earlier availability            it is back, and the tasks that stayed serve again
    NONE       is done                                 its services have as many ready tasks as before

The stage is stored with the node, so any client can continue a run. A drained node stays drained throughout.
"""

from collections.abc import Iterator, Sequence

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.kinds import name_of
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Node, NodeReboot, Service, Task
from swarm_api.reboots_pb2 import AdvanceRebootRequest
from swarm_api.states import is_wanted, quorum_of
from swarm_api.types_pb2 import (
    NODE_AVAILABILITY_DRAIN,
    NODE_AVAILABILITY_MAINTENANCE,
    NODE_AVAILABILITY_PAUSE,
    NODE_STATE_READY,
)

from swarm_manager.core.cluster.quorum import Health
from swarm_manager.core.data.volume_work import Work, explain, work_on
from swarm_manager.core.node_changes.drain import waits_for_one_shots
from swarm_manager.core.node_changes.reboot_tasks import is_replaced, movable_tasks, ready_tasks, services_on
from swarm_manager.core.orchestrate.slots.budget import blocked
from swarm_manager.core.orchestrate.slots.reconciler import slot_key
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.state.objects import copy_of, is_assigned, is_live, proven_since_ns
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

#: The stages from which a node may enter each stage.
FOLLOWS = {
    NodeReboot.STAGE_MOVING: (NodeReboot.STAGE_DUE,),
    NodeReboot.STAGE_WITHDRAWN: (NodeReboot.STAGE_MOVING,),
    NodeReboot.STAGE_BOOTING: (NodeReboot.STAGE_WITHDRAWN,),
    NodeReboot.STAGE_RESTORED: (NodeReboot.STAGE_WITHDRAWN, NodeReboot.STAGE_BOOTING),
    NodeReboot.STAGE_NONE: (NodeReboot.STAGE_RESTORED,),
}
_AVAILABILITY = {
    NodeReboot.STAGE_MOVING: NODE_AVAILABILITY_PAUSE,
    NodeReboot.STAGE_WITHDRAWN: NODE_AVAILABILITY_MAINTENANCE,
    NodeReboot.STAGE_BOOTING: NODE_AVAILABILITY_MAINTENANCE,
}


def at_stage(view: View, node: Node, stage: NodeReboot.Stage.ValueType, now: Timestamp) -> Node:
    """Return the node as it is at this stage. STAGE_NONE also cancels a turn."""
    changed = copy_of(node)
    if stage == node.reboot.stage:
        return changed
    reboot = changed.reboot
    reboot.stage = stage
    reboot.ClearField("moving_task_ids")
    if stage == NodeReboot.STAGE_MOVING:
        moving = movable_tasks(view, node)
        reboot.availability = node.spec.availability
        reboot.moving_task_ids.extend(task.id for task in moving)
        reboot.moved_service_ids.extend(sorted({task.service_id for task in moving}))
        for service in filter(is_replaced, services_on(view, node.id)):
            reboot.ready_slots[service.id] = _ready_slots(view, node, service)
    if stage == NodeReboot.STAGE_BOOTING:
        reboot.boot_id = node.description.boot_id
        reboot.booting_since.CopyFrom(now)
    if stage in _AVAILABILITY and reboot.availability != NODE_AVAILABILITY_DRAIN:
        changed.spec.availability = _AVAILABILITY[stage]
    elif node.reboot.stage in _AVAILABILITY:
        changed.spec.availability = reboot.availability
    if stage == NodeReboot.STAGE_NONE:
        changed.ClearField("reboot")
    return changed


def interrupt_turn(node: Node) -> None:
    """End the turn of a node whose availability a user sets. It is due again unless it has rebooted."""
    if _has_booted(node):
        node.ClearField("reboot")
    elif node.reboot.stage in _AVAILABILITY:
        node.reboot.CopyFrom(NodeReboot(stage=NodeReboot.STAGE_DUE, run_id=node.reboot.run_id))


def obstacles(view: View, node: Node, request: AdvanceRebootRequest, members: Sequence[Health]) -> Iterator[str]:
    """Yield a sentence for each thing that keeps the node from the stage that is asked for."""
    stage = request.stage
    if stage in (NodeReboot.STAGE_MOVING, NodeReboot.STAGE_RESTORED) and node.status.state != NODE_STATE_READY:
        yield f"Node {node_name(node)} is down."
    if stage == NodeReboot.STAGE_RESTORED and node.reboot.boot_id and not _has_booted(node):
        yield f"Node {node_name(node)} has not reported since its reboot."
    if request.force:
        return
    if stage in _AVAILABILITY:
        yield from _quorum(view, node, members)
        yield from _work_on_data(view, node)
    if stage == NodeReboot.STAGE_WITHDRAWN:
        yield from _moves(view, node)
        yield from waits_for_one_shots(view, node)
    if stage in _AVAILABILITY and not request.ignore_budget:
        yield from _budgets(view, node)
    if stage == NodeReboot.STAGE_BOOTING and not view.node_is_gone(node.id):
        held = (report.address for report in node.description.floating_addresses if report.held)
        yield from (f"Node {node_name(node)} still holds the floating address {address}." for address in held)
    if stage == NodeReboot.STAGE_RESTORED:
        # The other services may need the node to take new tasks again.
        stayed = {task.service_id for task in _live_tasks(view, node)}
        yield from (reason for service_id, reason in _shortfalls(view, node) if service_id in stayed)
    if stage == NodeReboot.STAGE_NONE:
        yield from (reason for _, reason in _shortfalls(view, node))


def _has_booted(node: Node) -> bool:
    return node.reboot.boot_id not in ("", node.description.boot_id)


def _live_tasks(view: View, node: Node) -> list[Task]:
    return [task for _, task in sorted(view.tasks_on_node(node.id).items()) if is_assigned(task) and is_live(task)]


def _quorum(view: View, node: Node, members: Sequence[Health]) -> Iterator[str]:
    """One or two managers lose their quorum in any case, as `downtime` warns."""
    voters = [member for member in members if member.voter]
    others = [member for member in voters if member.node_id != node.id]
    away = sorted(view.name_of_node(member.node_id) for member in others if member.unreachable_s)
    if away and len(others) < len(voters) and len(others) - len(away) < quorum_of(len(voters)):
        yield f"The managers have no quorum without {node_name(node)}, because {', '.join(away)} cannot be reached."


def _budgets(view: View, node: Node) -> Iterator[str]:
    """Tasks that have yet to move do not go down with the node, and neither do their sidecars."""
    moving = set(node.reboot.moving_task_ids)
    if node.reboot.stage == NodeReboot.STAGE_DUE:
        moving = {task.id for task in movable_tasks(view, node)}
    staying = (task for task in _live_tasks(view, node) if moving.isdisjoint((task.id, task.shares_network_of)))
    if obstacle := blocked(view, staying):
        yield f"{obstacle}."


def _work_on_data(view: View, node: Node) -> Iterator[str]:
    for volume in sorted(view.volumes.values(), key=name_of):
        work = work_on(view, volume, [node.id], besides=Work.REMOVAL)
        is_elsewhere = work is Work.MOVE and node.id not in (volume.move.source_node_id, volume.move.target_node_id)
        if work and not is_elsewhere:
            cause, _ = explain(view, volume, work)
            yield f"{cause}."


def _moves(view: View, node: Node) -> Iterator[str]:
    if node.reboot.stage != NodeReboot.STAGE_MOVING:
        return
    for task in _live_tasks(view, node):
        if task.id in node.reboot.moving_task_ids:
            reason = progress(view, task.service_id).waiting_for if is_wanted(task) else "the old task is stopping"
            yield _sentence(f"Service {task.service_annotations.name} is moving", reason)
    yield from (reason for service_id, reason in _shortfalls(view, node) if service_id in node.reboot.moved_service_ids)


def _shortfalls(view: View, node: Node) -> Iterator[tuple[str, str]]:
    """Yield the id of each service that is worse off than before the node's turn, with a sentence about it."""
    for service_id, before in sorted(node.reboot.ready_slots.items()):
        service = view.services.get(service_id)
        if service is None:
            continue
        counts = progress(view, service_id)
        ready = _ready_slots(view, node, service)
        if ready < min(before, counts.wanted):
            state = f"Service {name_of(service)} has {ready} of {counts.wanted} tasks ready"
            yield service_id, _sentence(state, counts.waiting_for)


def _ready_slots(view: View, node: Node, service: Service) -> int:
    """A node that returns has yet to report that its tasks from before the boot have ended, so they do not count."""
    booting_ns = ns(node.reboot.booting_since)
    tasks = ready_tasks(view, service.id)
    return len({slot_key(task) for task in tasks if task.node_id != node.id or proven_since_ns(task) >= booting_ns})


def _sentence(state: str, reason: str) -> str:
    return f"{state}: {reason.rstrip('.')}." if reason else f"{state}."
