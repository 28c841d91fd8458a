"""The ended runs of containers (`core/runs.py`), in one file for each container that was handed on.

The files alone count, so any thread or process may read. All methods block briefly.
"""

import json
from dataclasses import asdict
from pathlib import Path

from swarm_api.files.atomic_file import write_private

from swarm_worker.core.runs import EndedRun, Period, period_of, with_run


class RunFiles:
    """The folder of these files."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def of(self, container_id: str) -> list[EndedRun]:
        """Return the container's ended runs, the oldest first."""
        try:
            return [EndedRun(**fields) for fields in json.loads(self._path(container_id).read_bytes())]
        except (FileNotFoundError, ValueError, TypeError):  # a damaged file must not hide its container
            return []

    def period(self, container_id: str, task_id: str) -> Period:
        """Return the task's part of the container's log."""
        return period_of(task_id, self.of(container_id))

    def container_of(self, task_id: str) -> str:
        """Return the id of the container that the task has handed on; empty if there is none."""
        for container_id in self.container_ids():
            if any(run.task_id == task_id for run in self.of(container_id)):
                return container_id
        return ""

    def container_ids(self) -> set[str]:
        """Return the containers that have a file."""
        return {path.stem for path in self._folder.glob("*.json")}

    def add(self, container_id: str, ended: EndedRun) -> None:
        """Note a run, so that it survives a power loss."""
        runs = with_run(self.of(container_id), ended)
        self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_private(self._path(container_id), json.dumps([asdict(run) for run in runs]).encode())

    def remove(self, container_id: str) -> None:
        """Forget a container that is gone."""
        self._path(container_id).unlink(missing_ok=True)

    def _path(self, container_id: str) -> Path:
        return self._folder / f"{container_id}.json"
