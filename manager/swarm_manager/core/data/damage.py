"""Could an older release damage what a newer one has run on? These are the facts for `slots/slot_release.py`.

A folder of the node counts even if no write was reported, unless its node has compared it: while a task runs, a node
sees no deletion, and does not watch a file server.
"""

from collections.abc import Collection
from typing import NamedTuple

from swarm_api.objects_pb2 import Node, Task
from swarm_api.spec._mount_kinds import LOCAL_DATA, writable
from swarm_api.spec.host_paths import canonical
from swarm_api.spec.templates import TemplateError, expand_container
from swarm_api.spec.written_data import common_data, written_data
from swarm_api.specs_pb2 import ContainerSpec, TaskSpec
from swarm_api.types_pb2 import TASK_STATE_FAILED, TASK_STATE_REJECTED, Mount

from swarm_manager.core.data.template_values import values_on
from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.snapshot import View


class DataMount(NamedTuple):
    """A writable mount of local data, without templates."""

    target: str
    names: frozenset[str]  #: of its volume or folder; a volume that is a folder of the node has two
    subpath: str


def convertible_data(new: TaskSpec) -> frozenset[str]:
    """Return the volumes and folders whose data a new release may convert."""
    return _names_of(writable(new.container.mounts, *LOCAL_DATA))


def data_at_risk(converted: Collection[str], old: TaskSpec) -> str:
    """Return one of these volumes and folders that the old release would write; empty if there is none."""
    return common_data(converted, written_data(old)) or ""


def mounts_at_risk(task: Task, old: TaskSpec) -> list[Mount]:
    """Return the task's mounts of local data that an old release would write in its slot."""
    mounts = writable(task.spec.container.mounts, *LOCAL_DATA)
    return [mount for mount in mounts if mount.inherited or data_at_risk(_names_of([mount]), old)]


def data_mounts(view: View, task: Task, node_id: str = "", mounts: list[Mount] | None = None) -> list[DataMount]:
    """Return the task's mounts of local data, or only these, as its node or the given one names them."""
    if mounts is None:
        mounts = writable(task.spec.container.mounts, *LOCAL_DATA)
    if not mounts:
        return []
    node_id = node_id or task.node_id
    values = values_on(task, view.nodes.get(node_id) or Node(id=node_id))
    try:
        expanded = expand_container(ContainerSpec(mounts=mounts), values).mounts
    except TemplateError:  # its node refuses the task
        return []
    return [DataMount(canonical(mount.target), _names_of([mount]), mount.volume_subpath) for mount in expanded]


def may_have_run(task: Task) -> bool:
    """Say whether the task's program has run, or the task has ended in a way that leaves it open."""
    status, container = task.status, task.status.container
    if status.state == TASK_STATE_REJECTED or task.turn == Task.TURN_MISSED:
        return False
    if status.HasField("running_since") or container.pid or container.exit_code or status.interrupted:
        return True
    # The engine refuses to start a mistyped command, for one.
    was_refused = status.state == TASK_STATE_FAILED and bool(container.container_id) and not status.unhealthy
    return not (is_live(task) or was_refused)


def changed_mounts(view: View, task: Task) -> list[DataMount]:
    """Return the local data that a task which has ended may have changed: all that its node does not call unchanged."""
    if is_live(task) or not may_have_run(task):
        return []
    return [mount for mount in data_mounts(view, task) if mount.target not in task.status.container.unchanged_mounts]


def runs_code_of(container: ContainerSpec, old: ContainerSpec, new: ContainerSpec) -> bool:
    """Say whether another service's container shows that it is of the old release, as a queue worker may.

    It needs the old image. If the new release has that too, it needs something else that the new one has changed.
    Example: a log shipper has busybox, as do both releases. It says nothing about which of them can read the data.
    """
    if image_of(container) != image_of(old):
        return False
    traits = zip(_traits(container), _traits(old), _traits(new), strict=True)
    return any(its == earlier != later for its, earlier, later in traits)


def is_command_of(container: ContainerSpec, release: ContainerSpec) -> bool:
    """Say whether a container has the image, variables and files of this release, whatever its command."""
    return _traits(container)[:-1] == _traits(release)[:-1]


def image_of(container: ContainerSpec) -> tuple[str, str]:
    """Return what tells the container's image from others."""
    return container.image, container.image_pin


def _traits(container: ContainerSpec) -> tuple[object, ...]:
    files = sorted(config.config_id for config in container.configs)
    return image_of(container), sorted(container.env), files, [*container.command, *container.args]


def _names_of(mounts: list[Mount]) -> frozenset[str]:
    return written_data(TaskSpec(container=ContainerSpec(mounts=mounts)))
