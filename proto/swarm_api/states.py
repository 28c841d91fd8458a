"""States of tasks and managers, and what follows from them.

A task's states are SwarmKit's; they only move forward (types.proto, TaskState).
"""

from swarm_api.naming import LOCAL_VOLUME_DRIVERS
from swarm_api.objects_pb2 import Node, RunStatus, Service, Task, TaskStatus, Volume, VolumeMove
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.text.enums import label
from swarm_api.types_pb2 import NODE_AVAILABILITY_MAINTENANCE, NODE_STATE_DOWN, NODE_STATE_READY, TaskState

#: What people read of a ready task that waits for nothing on its node, and what workers say of it.
READY_TO_START = "ready to start"
_PREPARED = "prepared"

#: Tasks in these states have no running container and never will have one again.
#: The managers' state machine uses this set: with another one, it would make another state from the same log.
TERMINAL: frozenset[int] = frozenset(
    {
        TaskState.TASK_STATE_COMPLETE,
        TaskState.TASK_STATE_SHUTDOWN,
        TaskState.TASK_STATE_FAILED,
        TaskState.TASK_STATE_REJECTED,
        TaskState.TASK_STATE_ORPHANED,
    }
)

#: Desired states of tasks that should run.
WANTED: frozenset[int] = frozenset({TaskState.TASK_STATE_READY, TaskState.TASK_STATE_RUNNING})

#: The act of copying files into a container that has not run yet, in the words of an engine's event.
FILES_GIVEN = "extract-to-dir"

UNKNOWN_EXIT_CODE = 255  # as an engine says after a power loss
_FAILURE_CODE = 1

_WAITING_FOR = {
    TaskStatus.WAITING_FOR_NODE: "waits for a node",
    TaskStatus.WAITING_FOR_ADDRESS: "waits for an address",
    TaskStatus.WAITING_FOR_SERVICES: "waits for other services",
    TaskStatus.WAITING_FOR_DATA: "waits for its data",
}


def message_of(status: TaskStatus) -> str:
    """What people read of a task that has no error: what it waits for, else what happened last."""
    message = READY_TO_START if status.message == _PREPARED else status.message
    return _WAITING_FOR.get(status.waiting_for) or message


def problem_of(status: TaskStatus) -> str:
    """What went wrong with a task, on one line: `service ps` and the events say the same. Empty: nothing."""
    container, text = status.container, status.err
    if not text and container.health and status.state != TaskState.TASK_STATE_COMPLETE:
        text = f"unhealthy: {container.health}"
    was_stopped = status.state == TaskState.TASK_STATE_SHUTDOWN and not container.oom_killed  # the code is our signal's
    if not text and status.state in TERMINAL and container.exit_code and not was_stopped:
        text = f"exit code {container.exit_code}" + (" (out of memory)" if container.oom_killed else "")
    return " ".join(text.split())


def is_unhealthy(status: TaskStatus) -> bool:
    """Whether the task failed because of its health check; its container may still run."""
    return status.state == TaskState.TASK_STATE_FAILED and status.unhealthy


def fails_checks(status: TaskStatus) -> bool:
    """Whether the task fails its health check, and runs on until the leader has it ended."""
    return status.unhealthy and status.state not in TERMINAL


def is_failure(status: TaskStatus) -> bool:
    """Whether the task failed or was rejected, rather than ended with its machine or engine."""
    return status.state in (TaskState.TASK_STATE_FAILED, TaskState.TASK_STATE_REJECTED) and not status.interrupted


def shown_exit_code(status: TaskStatus, *, is_lost: bool = False) -> int:
    """Return the exit code for clients. Of a container that has ended or `is_lost`, it is 0 only after a clean exit.

    A status has 0 also if no exit was reported, as when a health check has ended the task or its node is down.
    """
    container = status.container
    if container.exit_code or not (is_lost or status.state in TERMINAL):
        return container.exit_code
    if container.run.phase == RunStatus.PHASE_EXITED:
        return container.run.last_exit_code
    has_vanished = status.HasField("running_since") and not container.container_id
    was_stopped = status.state == TaskState.TASK_STATE_SHUTDOWN and not has_vanished
    if was_stopped or status.state == TaskState.TASK_STATE_COMPLETE:
        return 0
    return _FAILURE_CODE if is_failure(status) else UNKNOWN_EXIT_CODE


def state_name(state: int) -> str:
    """The state as people read it: `running`, `pending`, ...; its number where this release does not know it."""
    return label(TaskState, state) if state in TaskState.values() else str(state)


def is_over(task: Task) -> bool:
    """Whether the task is in a terminal state."""
    return task.status.state in TERMINAL


def has_used_container(task: Task) -> bool:
    """Say whether the task's container was started for it, rather than only prepared."""
    status = task.status
    if not status.container.container_id:
        return False
    if status.state in (TaskState.TASK_STATE_COMPLETE, TaskState.TASK_STATE_FAILED) and not status.interrupted:
        return True
    states = {status.state, *(passed.state for passed in status.states)}
    return not states.isdisjoint((TaskState.TASK_STATE_STARTING, TaskState.TASK_STATE_RUNNING))


def is_wanted(task: Task) -> bool:
    """Whether the task should run, now or as soon as it may."""
    return task.desired_state in WANTED


def may_advance(current: int, new: int) -> bool:
    """Whether an observed state may follow another: forward only, and never out of a terminal one."""
    return new > current and current not in TERMINAL


def quorum_of(voters: int) -> int:
    """How many of this number of voting managers must be reachable, or nothing can be changed."""
    return voters // 2 + 1


def has_engine(node: Node) -> bool:
    """Whether the node is ready and its engine answers."""
    return node.status.state == NODE_STATE_READY and not node.description.engine_error


def has_left(node: Node) -> bool:
    """Whether the machine left the cluster; its node is listed until it is removed."""
    return node.status.left


def is_restarting(node: Node) -> bool:
    """Whether the node's daemon was stopped on purpose, and is expected back. Its containers keep serving."""
    return node.status.state == NODE_STATE_READY and node.status.HasField("expected_by")


def is_rebooting(node: Node) -> bool:
    """Whether the node is down for maintenance, and its tasks still wait for it."""
    is_expected = node.status.state == NODE_STATE_DOWN and node.status.HasField("expected_by")
    return is_expected and node.spec.availability == NODE_AVAILABILITY_MAINTENANCE


def is_moving(volume: Volume) -> bool:
    """Whether a move of the volume is under way."""
    return VolumeMove.PHASE_NONE < volume.move.phase < VolumeMove.PHASE_DONE


def has_options(volume: Volume) -> bool:
    """Whether the volume was created with a driver or options, and so is not a plain folder of an engine."""
    return volume.spec.driver not in LOCAL_VOLUME_DRIVERS or bool(volume.spec.driver_opts)


def is_folder(volume: Volume) -> bool:
    """Say whether this is the record of a folder that services bind.  Its name is the path; nothing deletes it."""
    return volume.spec.annotations.name.startswith("/")


def without_inherited(spec: TaskSpec) -> TaskSpec:
    """Return a copy of a task's spec as its service gave it."""
    given = TaskSpec()
    given.CopyFrom(spec)
    for mount in spec.container.mounts:
        if mount.inherited:
            given.container.mounts.remove(mount)
    return given


def is_standalone(obj: Service | Task) -> bool:
    """Say whether this is the service, or a task, of a standalone container."""
    return (obj.spec.task if isinstance(obj, Service) else obj.spec).HasField("standalone")


def is_at_rest(obj: Service | Task) -> bool:
    """Say whether it is a standalone container that is not meant to run: only created, stopped, or exited."""
    return is_standalone(obj) and (obj.run.stopped or not obj.run.number)


def was_given_files(run: RunStatus) -> bool:
    """Say whether files were copied into the container, as by `docker cp`, or by compose for some configs."""
    return any(act.action == FILES_GIVEN for act in run.acts)


def has_ended(run: RunStatus, number: int) -> bool:
    """Say whether the run of this number is over, or has failed to start."""
    return run.number >= number and run.phase in (RunStatus.PHASE_CREATED, RunStatus.PHASE_EXITED)
