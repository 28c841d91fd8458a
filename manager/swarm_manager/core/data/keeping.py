"""From when on a folder holds a slot of a service: from the slot's first start, once it is written, or never."""

from typing import NamedTuple

from swarm_api.objects_pb2 import Node, Service, Task
from swarm_api.releases import Release, cluster_version
from swarm_api.spec._mount_kinds import MountKind, kind_of, writable
from swarm_api.spec.host_paths import canonical, data_folder
from swarm_api.spec.templates import TemplateError, expand
from swarm_api.states import is_standalone

from swarm_manager.core.data.template_values import values_on
from swarm_manager.core.releases import admitted_spec
from swarm_manager.core.state.earlier_services import is_of_0_4
from swarm_manager.core.state.snapshot import View


class Keeping(NamedTuple):
    """What a service wants of one folder."""

    has_backups: bool = False  #: a backup needs a claim from the first start
    once_written: bool = False
    any_node: bool = False  #: its user has said that every node's files will do


class Write(NamedTuple):
    """A folder in which a task has written."""

    target: str
    source: str  #: with its templates
    path: str


def pin_policies(view: View, service: Service) -> dict[str, Keeping]:
    """Return the terms of each data folder of the service, by its path with templates."""
    spec = admitted_spec(service)
    if not spec.task.container.mounts or spec.task.one_off or spec.task.standalone.auto_remove:
        return {}
    stated = {backup.path: not backup.policy.disabled for backup in spec.backups}
    has_default = view.cluster is not None and view.cluster.spec.HasField("backup")
    # A container claims its folders as a whole when it is created.
    is_default = not (is_standalone(service) or is_of_0_4(view, service))
    holds_without_backups = cluster_version(view.cluster) >= Release(0, 8)
    found: dict[str, Keeping] = {}
    for mount in spec.task.container.mounts:
        if (path := data_folder(mount)) and kind_of(mount) is not MountKind.OF_ONE_TASK:
            has_backups = "{{" not in path and stated.get(mount.target, has_default and not mount.read_only)
            once_written = is_default and (holds_without_backups or stated.get(mount.target, True))
            if mount.HasField("bind_any_node"):
                once_written = not mount.bind_any_node
            other = found.get(path, Keeping(any_node=True))
            found[path] = Keeping(
                has_backups=has_backups or other.has_backups,
                once_written=once_written or other.once_written,
                any_node=mount.bind_any_node and other.any_node,
            )
    return found


def writes_of(view: View, task: Task) -> list[Write]:
    """Return the data folders in which the task has written, by the report of its node."""
    reported = task.status.container.written_binds
    found = []
    mounts = task.spec.container.mounts if reported else ()
    for mount in writable(mounts, MountKind.NODE_FOLDER, MountKind.ANY_NODE_FOLDER):
        if (target := canonical(mount.target)) in reported:
            node = view.nodes.get(task.node_id) or Node(id=task.node_id)
            try:
                path = expand(mount.source, values_on(task, node))
            except TemplateError:  # the node has changed since it started the task
                continue
            found.append(Write(target, data_folder(mount), canonical(path)))
    return found


def has_unjudged_writes(task: Task) -> bool:
    """Say whether the task's status has news about its folders."""
    return task.status.container.written_binds != task.judged_binds
