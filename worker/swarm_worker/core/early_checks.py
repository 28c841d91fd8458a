"""Which tasks have their health checked from their start on, and how often.

All replicas do, except on new data. There many images first run a temporary server, which an early check would take
for the real one. The leader says which data are not new, and only the node knows the volumes of the image.
"""

from collections.abc import Iterable

from swarm_api._ports import FIRST_RANDOM_PORT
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
    """Say whether a server has yet to open the ports at which its clients expect it.

    A check that only looks for the process passes at once. Its user relies on the interval before the first check.
    """
    listening = set() if sockets is None else set(sockets.ports).difference(sockets.closed_ports)
    if not listening:
        return bool(published_ports(task) or task.proof.before.ports)
    # In an outage no other task would serve meanwhile, so clients gain nothing from a longer wait.
    return not task.ends_outage and not _ports_of_clients(task) <= listening


def published_ports(task: Task) -> set[int]:
    """Return the task's own TCP ports to which published ports lead."""
    return {port.target_port for port in task.endpoint.ports if port.protocol == PortConfig.PROTOCOL_TCP}


def _ports_of_clients(task: Task) -> set[int]:
    """Return the ports on which the earlier tasks had clients or could expect some, and the newly published ones."""
    before, named_before = task.proof.before, set(task.proof.named_before)
    reached = {port for port in before.reached_ports if port < FIRST_RANDOM_PORT}
    newly_published = published_ports(task) - named_before
    return named_before.intersection(before.ports) | reached | newly_published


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
