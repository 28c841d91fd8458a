"""Whether a task may stay on its node."""

from enum import Enum

from swarm_api.kinds import VOLUME
from swarm_api.objects_pb2 import Node, Service, Task
from swarm_api.spec.constraints import Constraint, ConstraintError, meets_hard_constraints, parse_constraints
from swarm_api.spec.modes import is_on_every_node
from swarm_api.spec.platforms import can_run
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.states import has_left, is_rebooting
from swarm_api.types_pb2 import (
    TASK_STATE_ASSIGNED,
    TASK_STATE_COMPLETE,
    TASK_STATE_RUNNING,
    NodeAvailability,
    NodeState,
)

from swarm_manager.core.data.mounts import local_data
from swarm_manager.core.data.project_folders import lacks_written_folder
from swarm_manager.core.data.silent_engines import is_lost_with_engine
from swarm_manager.core.data.volume_work import Work
from swarm_manager.core.data.volumes import has_lost_volume, must_release_volume
from swarm_manager.core.orchestrate.slots.parted_tasks import may_be_parted, networks_to_join, own_networks
from swarm_manager.core.orchestrate.specs.given_files import is_irreplaceable
from swarm_manager.core.orchestrate.specs.running_one_shots import awaited_run, is_at_work
from swarm_manager.core.orchestrate.specs.sidecars import has_lost_partner
from swarm_manager.core.orchestrate.volumes.found_data import lacks_data
from swarm_manager.core.releases import held_spec
from swarm_manager.core.schedule.filters import platform_fits
from swarm_manager.core.schedule.image_platforms import image_platforms
from swarm_manager.core.schedule.network_faults import should_move
from swarm_manager.core.state.objects import is_assigned
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.status import is_held


class Stay(Enum):
    """Whether a task may stay on its node, and why not."""

    MAY_STAY = "may stay"
    LOST = "lost"  # the node is down or removed, or the task's network ended with its partner: replace it at once
    MUST_LEAVE = "must leave"  # the node works, but does not admit the task any more, or the task lacks a network
    MUST_STOP = "must stop"  # a volume of the task is being moved, or its node did not find its data


class NodeRules:
    """What a service requires of the nodes its tasks run on."""

    def __init__(self, service: Service) -> None:
        self._service = service
        placement = service.spec.task.placement
        self._constraints = _parse(list(placement.constraints))
        self._platforms = list(placement.platforms)
        self._image_platforms = image_platforms(service, service.spec.task)
        self._is_on_every_node = is_on_every_node(service.spec)
        self._is_replicated = service.spec.HasField("replicated")
        self._recreates = bool(service.spec.recreations)
        self._is_stopped = getattr(service.spec, "global").stopped
        self._keeps_disconnected = service.spec.task.on_disconnect == TaskSpec.ON_DISCONNECT_KEEP
        self._may_be_parted = may_be_parted(service)
        self._networks_to_join: dict[frozenset[str], list[str]] = {}

    def admit(self, node: Node) -> bool:
        """Whether the service's placement allows the node, and the node can run its image."""
        return self.allow(node) and can_run(node.description.platform, self._image_platforms)

    def keep(self, node: Node) -> bool:
        """Whether the node may keep its tasks. Where only the new image cannot run, the update moves the replicas."""
        return self.admit(node) if self._is_on_every_node else self.allow(node)

    def keep_task(self, node: Node, task: Task) -> bool:
        """Say whether the node may keep this task. A placement that came with a new release waits for the update."""
        if self.keep(node):
            return True
        if self._is_stopped or (self._is_on_every_node and not self._service.rollout.stalled):
            return False  # no update would take a global service's task from its node
        earlier = held_spec(self._service, task)
        return earlier is not None and NodeRules(Service(spec=earlier)).allow(node)

    def allow(self, node: Node) -> bool:
        """Whether the service's constraints and platforms allow the node; a stopped global service allows none."""
        if self._is_stopped:
            return False
        return meets_hard_constraints(self._constraints, node) and platform_fits(node, self._platforms)

    def verdict(self, view: View, task: Task) -> Stay:
        """Whether a task of the service may stay where it is."""
        if not is_assigned(task):
            return Stay.MAY_STAY
        node = view.nodes.get(task.node_id)
        if node is None:
            return Stay.LOST
        if node.status.state == NodeState.NODE_STATE_DOWN:
            if has_left(node) or has_lost_volume(view, task, node):  # the machine returns as another node, if at all
                return Stay.LOST
            if is_irreplaceable(view, task):
                return Stay.MAY_STAY
            waits = (is_rebooting(node) or is_held(node)) and not has_lost_partner(view, task)
            return Stay.MAY_STAY if self._keeps_disconnected or waits else Stay.LOST
        if has_lost_partner(view, task):
            return Stay.LOST
        if node.description.engine_error and is_lost_with_engine(view, task) and not self._waits_for(node):
            return Stay.LOST
        if self._recreates and has_lost_volume(view, task, node):  # a leader died in the middle of its plan
            return Stay.MUST_STOP
        if lacks_data(task) or (view.volumes and _must_give_up_data(view, task, node)):
            return Stay.MUST_STOP
        return Stay.MUST_LEAVE if self._should_leave(view, node, task) and not is_at_work(view, task) else Stay.MAY_STAY

    def _should_leave(self, view: View, node: Node, task: Task) -> bool:
        if _is_sent_away(node, task) and awaited_run(view, task) is None:
            return True
        if not self.keep_task(node, task):
            return True
        if self._is_replicated and should_move(view, task):
            return True
        if view.volumes and lacks_written_folder(view, task):
            return True
        return self.is_parted(view, task)

    def _waits_for(self, node: Node) -> bool:
        return self._keeps_disconnected and node.spec.availability != NodeAvailability.NODE_AVAILABILITY_DRAIN

    def is_parted(self, view: View, task: Task) -> bool:
        """Say whether the task lacks a network to which services that it could reach have moved."""
        if not self._may_be_parted:
            return False
        own = own_networks(task)
        if own not in self._networks_to_join:
            self._networks_to_join[own] = networks_to_join(view, self._service, own)
        return not {joined.network_id for joined in task.networks}.issuperset(self._networks_to_join[own])

    def is_settled(self, view: View, task: Task) -> bool:
        """Whether the task runs or is on its way to, on a node where it may stay."""
        if task.desired_state != TASK_STATE_RUNNING:
            return False
        state = task.status.state
        if state < TASK_STATE_ASSIGNED:
            return True
        return state < TASK_STATE_COMPLETE and self.verdict(view, task) is Stay.MAY_STAY


def leaves_after_one_shot(view: View, task: Task) -> bool:
    """Say whether the task stays on its node only until a one-shot that needs it has ended."""
    node = view.nodes.get(task.node_id)
    if node is None or not _is_sent_away(node, task):
        return False
    run = awaited_run(view, task)
    return run is not None and run.id != task.id


def _is_sent_away(node: Node, task: Task) -> bool:
    is_drained = node.spec.availability == NodeAvailability.NODE_AVAILABILITY_DRAIN
    return is_drained or (node.HasField("reboot") and task.id in node.reboot.moving_task_ids)


def _must_give_up_data(view: View, task: Task, node: Node) -> bool:
    """Say whether work on its data stops the task. A one-shot may begin just before a backup closes them."""
    if not must_release_volume(view, task, node):
        return False
    volumes = filter(None, (view.named(VOLUME, name) for name in local_data(task, node)))
    is_for_backup = any(volume.stopped_for.get(node.id) == Work.BACKUP for volume in volumes)
    return not (is_for_backup and is_at_work(view, task))


def _parse(constraints: list[str]) -> list[Constraint]:
    """The constraints; none if one of them cannot be parsed, because a typo must not evict tasks."""
    try:
        return parse_constraints(constraints)
    except ConstraintError:
        return []
