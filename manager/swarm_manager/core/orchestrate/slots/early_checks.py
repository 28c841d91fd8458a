"""The leader's part of early health checks (the worker's `core/early_checks.py`)."""

from swarm_api.objects_pb2 import Task
from swarm_api.spec._first_start import may_get_data, proven_mounts
from swarm_api.spec._mount_kinds import MountKind, kind_of
from swarm_api.spec.host_paths import canonical
from swarm_api.types_pb2 import TASK_STATE_STARTING

from swarm_manager.core.state.objects import proven_since_ns, was_proven
from swarm_manager.core.state.times import ns, seconds_ns


def mounts_proven_by(old: Task, new: Task) -> list[str]:
    """Return the paths at which the new task finds data that need no setting up.

    The old task was proven on the same data, or with an anonymous volume that it left empty. If it never was proven,
    it passes on what it inherited, so a crash loop loses nothing.
    """
    old_sources, new_sources = _sources(old), _sources(new)
    if was_proven(old):
        unused = {volume.target for volume in old.status.container.anonymous_volumes if not volume.has_data}
        targets = old_sources.keys() | unused
    else:
        targets = proven_mounts(old)
    return sorted(target for target in targets if old_sources.get(target) == new_sources.get(target))


def _sources(task: Task) -> dict[str, tuple[str, str]]:
    """Return the name and subfolder of the data at each path, if they outlive the task."""
    return {
        canonical(mount.target): (name, mount.volume_subpath)
        for mount in task.spec.container.mounts
        if may_get_data(mount)
        and kind_of(mount) is not MountKind.OF_ONE_TASK
        and (name := mount.project_folder or mount.source)
    }


def monitored_since_ns(task: Task) -> int:
    """Return from when on `monitor` counts. Early health checks bring a task's traffic forward, but not that."""
    proven_ns = proven_since_ns(task)
    started_ns = next((ns(one.since) for one in task.status.states if one.state == TASK_STATE_STARTING), proven_ns)
    return max(proven_ns, started_ns + seconds_ns(task.status.container.usual_first_check_ms / 1000))
