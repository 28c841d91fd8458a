"""Removes a task's container, and the volumes that have no use without one.

The unwritten volume of a project's folder has only sent files, and the managers have no record of it. So its node
deletes it with the last container that has it. A sweep deletes those whose container went in another way: another
program removed it, or the worker ended between the two steps.
"""

import threading
from contextlib import nullcontext, suppress

import structlog
from swarm_api.files.machine_files import on_machine
from swarm_api.spec.project_folders import folder_of_volume

from swarm_worker.engine.anonymous_volumes import split_by_data
from swarm_worker.engine.api import LONG_TIMEOUT_S, SHORT_TIMEOUT_S, DockerApi
from swarm_worker.engine.folder_volumes import folder_mounts
from swarm_worker.tasks.runtime import EngineError, NotFoundError, RefusedError
from swarm_worker.volumes.sent_list import is_untouched, may_be_deleted

_SWEEP_PAUSE_S = 2.0  # containers often go many at a time
_removing = threading.Lock()  # a container that writes stays until the volume's fate is decided

log = structlog.get_logger(__name__)


def remove_container(api: DockerApi, container_id: str, *, force: bool, timeout_s: int = LONG_TIMEOUT_S) -> None:
    """Remove it unless it is gone, with its volumes that have no data. Without `force`, a running one is refused."""
    with suppress(NotFoundError):
        with api.call(timeout_s) as client:
            inspected = client.inspect_container(container_id)
        kept, disposable = split_by_data(inspected)
        folders = folder_mounts(inspected)
        with _removing if folders else nullcontext():
            with api.call(timeout_s) as client:
                client.remove_container(container_id, v=not kept, force=force)
            for mount in folders:
                _delete_if_unwritten(api, mount["Name"], mount["Source"])
        if kept:
            with api.call(timeout_s) as client:
                for name in disposable:
                    client.remove_volume(name)


def sweep_unwritten(api: DockerApi) -> None:
    """Delete the unwritten volumes of projects' folders that no container has."""
    with api.call(SHORT_TIMEOUT_S) as client:
        unused = client.volumes(filters={"dangling": True, "driver": "local"})["Volumes"] or ()
    for volume in unused:
        # An empty one that was never filled may be about to get the files of a move or a restore.
        with suppress(OSError):
            if folder_of_volume(volume["Name"]) and is_untouched(on_machine(volume["Mountpoint"])):
                with _removing:
                    _delete_if_unwritten(api, volume["Name"], volume["Mountpoint"])


def _delete_if_unwritten(api: DockerApi, name: str, folder: str) -> None:
    """The engine refuses while another container has the volume."""
    with suppress(OSError, NotFoundError, RefusedError), api.call(LONG_TIMEOUT_S) as client:
        if may_be_deleted(on_machine(folder)):
            client.remove_volume(name)


class VolumeSweeper:
    """Runs `sweep_unwritten` on request. Any thread may call it."""

    def __init__(self, api: DockerApi) -> None:
        self._api = api
        self._is_due = threading.Event()
        self._closing = threading.Event()

    def request(self) -> None:
        """Have a sweep begin soon."""
        self._is_due.set()

    def close(self) -> None:
        """End `run`."""
        self._closing.set()
        self._is_due.set()

    def run(self) -> None:
        """Sweep until `close`."""
        while not self._closing.is_set():
            self._is_due.wait()
            if self._closing.wait(_SWEEP_PAUSE_S):
                return
            self._is_due.clear()
            try:
                sweep_unwritten(self._api)
            except EngineError as error:  # the engine's return requests the next one
                log.info("unwritten volumes not swept", error=str(error))
