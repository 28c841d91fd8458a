"""Which tasks have their health checked from their start on, and how often.

All replicas do, except on new data. There many images first run a temporary server, which an early check would take
for the real one. The leader says which data are not new, and only the node knows the volumes of the image.
"""

from collections.abc import Iterable

from swarm_api.objects_pb2 import Sockets, Task
from swarm_api.spec._first_start import may_get_data, proven_mounts
from swarm_api.spec.anonymous_volumes import is_disposable
from swarm_api.spec.host_paths import canonical
from swarm_api.types_pb2 import PortConfig

from swarm_worker.core.port_history import reports_sockets

#: From the end of one check to the start of the next. Checks take processor time from the program that starts.
_PAUSE_S, _PAUSE_IN_OUTAGE_S = 1.0, 0.2


def early_pause_s(task: Task, image_volumes: Iterable[str]) -> float | None:
    """Return the pause between the task's early checks; None if it gets none."""
    if task.ends_outage:
        return _PAUSE_IN_OUTAGE_S
    has_new_data = bool(_data_paths(task, image_volumes) - proven_mounts(task))
    return _PAUSE_S if reports_sockets(task) and not has_new_data else None


def lacks_its_ports(task: Task, sockets: Sockets | None) -> bool:
    """Say whether a task listens nowhere yet, although it publishes a port or the tasks before it listened.

    A check that only looks for the process passes at once. Its user relies on the interval before the first check.
    """
    is_published = any(port.protocol == PortConfig.PROTOCOL_TCP for port in task.endpoint.ports)
    is_server = is_published or bool(task.proof.before.ports)
    return is_server and (sockets is None or set(sockets.ports) <= set(sockets.closed_ports))


def _data_paths(task: Task, image_volumes: Iterable[str]) -> set[str]:
    mounts = {canonical(mount.target): mount for mount in task.spec.container.mounts}
    paths = {path for path in map(canonical, image_volumes) if not is_disposable(path)}
    for path, mount in mounts.items():
        is_kept = bool(mount.source or mount.project_folder) or not is_disposable(path, mounts)
        if may_get_data(mount) and is_kept:
            paths.add(path)
        elif mount.read_only or mount.source:
            paths.discard(path)
    return paths
