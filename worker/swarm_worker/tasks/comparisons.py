"""Reads the local data of tasks before they start and after they have stopped (`core/comparison.py` says when)."""

import asyncio
import posixpath
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor

from swarm_api.objects_pb2 import Task
from swarm_api.spec._mount_kinds import LOCAL_DATA, writable
from swarm_api.spec.host_paths import canonical, data_folder, is_below
from swarm_api.types_pb2 import Mount

from swarm_worker.tasks.files import kinds_of_mounts
from swarm_worker.volumes.baseline import Baseline, take_baseline

TIME_TO_COMPARE_S = 5.0
_MAX_PARALLEL = 4


class Comparisons:
    """The baselines of this node's tasks. A daemon that starts again has none, so it calls no data unchanged."""

    def __init__(self, folder_of_volume: Callable[[str], str]) -> None:
        self._folder_of_volume = folder_of_volume
        self._baselines: dict[str, dict[str, Baseline]] = {}  # by task id and target
        self._pool = ThreadPoolExecutor(_MAX_PARALLEL, "compare")  # a disk that hangs must hold up no start or stop

    def begin(self, task: Task) -> None:
        """Take the baselines of a task without templates. This blocks, and asks the engine."""
        if task.id in self._baselines:  # a start that got no answer may have succeeded
            return
        mounts = writable(task.spec.container.mounts, *LOCAL_DATA)
        taken = {canonical(mount.target): self._baseline_of(task, mount) for mount in mounts}
        self._baselines[task.id] = {target: baseline for target, baseline in taken.items() if baseline is not None}

    async def unchanged_mounts(self, task_id: str) -> tuple[str, ...]:
        """Return the targets whose data are as before the task, as far as that is found out in time."""
        deadline_s = time.monotonic() + TIME_TO_COMPARE_S
        baselines = self._baselines.pop(task_id, {})
        found = asyncio.get_running_loop().run_in_executor(self._pool, _unchanged, baselines, deadline_s)
        try:
            return await asyncio.wait_for(found, TIME_TO_COMPARE_S + 1)
        except TimeoutError:
            return ()

    def forget(self, task_id: str) -> None:
        """Drop the baselines of a task that is gone."""
        self._baselines.pop(task_id, None)

    def close(self) -> None:
        """Begin no further comparison."""
        self._pool.shutdown(wait=False, cancel_futures=True)

    def _baseline_of(self, task: Task, mount: Mount) -> Baseline | None:
        folder = data_folder(mount) or self._folder_of_volume(mount.source)
        if not folder:
            return None
        outer = canonical(mount.target)
        others = set(map(canonical, kinds_of_mounts(task))) - {outer}
        inner = (target for target in others if is_below(target, outer))
        points = (posixpath.join(mount.volume_subpath, posixpath.relpath(target, outer)) for target in inner)
        return take_baseline(folder, [posixpath.normpath(point).lstrip("/") for point in points])


def _unchanged(baselines: Mapping[str, Baseline], deadline_s: float) -> tuple[str, ...]:
    return tuple(target for target, baseline in sorted(baselines.items()) if baseline.is_unchanged(deadline_s))
