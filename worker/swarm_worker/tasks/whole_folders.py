"""Keeps tasks from a folder in which a restore broke off, and which no worker could put right."""

from swarm_api.files.machine_files import on_machine
from swarm_api.objects_pb2 import Task
from swarm_api.types_pb2 import Mount

from swarm_worker.tasks.runtime import RefusedError
from swarm_worker.volumes.own_entries import refuse_half_swapped


def require_whole_folders(task: Task) -> None:
    """Raise RefusedError if the task binds a folder that has only a part of its files."""
    for mount in task.spec.container.mounts:
        if mount.type == Mount.TYPE_BIND:
            try:
                refuse_half_swapped(on_machine(mount.source))
            except OSError as error:
                raise RefusedError(f"The folder {mount.source} cannot be used: {error.strerror}.") from error
