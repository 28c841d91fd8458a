"""A compose project that a test rewrites and deploys, on three nodes."""

from pathlib import Path
from typing import Any
from unittest.mock import patch

import yaml
from swarm_api.compose.convert import Conversion, convert
from swarm_api.states import is_wanted

from tests.unit.cli.conftest import Result, Run
from tests.unit.served_cluster import ServedCluster

ALLOW = "--allow-mount-changes"


class ComposeFolder:
    """The project `shop`."""

    def __init__(self, folder: Path, cluster: ServedCluster, swarm: Run) -> None:
        self.folder, self._cluster, self._swarm = folder, cluster, swarm
        self.volumes: dict[str, Any] = {"data": {}, "other": {}}
        for name in ("n2", "n3"):
            cluster.add_node(name)

    def up(self, *flags: str, **services: list[Any] | dict[str, Any]) -> Result:
        """Deploy services, each given by its keys or only by its volumes."""
        return self._swarm("up", "-f", self._file_with(services), *flags)

    def deploy(self, *flags: str, **services: list[Any] | dict[str, Any]) -> Result:
        """Deploy them without waiting for their start."""
        return self._swarm("stack", "deploy", "-d", "-c", self._file_with(services), *flags, "shop")

    def _file_with(self, services: dict[str, Any]) -> str:
        keys = {name: given if isinstance(given, dict) else {"volumes": given} for name, given in services.items()}
        defined = {name: {"image": "app", **own} for name, own in keys.items()}
        file = self.folder / "compose.yaml"
        file.write_text(yaml.safe_dump({"name": "shop", "services": defined, "volumes": self.volumes}))
        return str(file)

    def up_without(self, *fields: str, **services: list[Any]) -> Result:
        """Deploy without these fields of the request, to get the specs that an earlier release has stored."""

        def convert_without(*args: Any, **options: Any) -> Conversion:
            conversion = convert(*args, **options)
            for name in fields:
                conversion.request.ClearField(name)
            return conversion

        with patch("swarm_api.project.deployment.convert", convert_without):
            return self.up(**services)

    def write(self, path: str) -> None:
        (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / path).write_text("text")

    def mounts(self, service: str) -> dict[str, str]:
        """The sources by target."""
        container = self._cluster.service(f"shop_{service}").spec.task.container
        return {mount.target: mount.source for mount in container.mounts}

    def nodes(self, *services: str) -> set[str]:
        """Where the tasks are; an empty name for those that wait."""
        return {task.node_id for name in services for task in self._cluster.tasks(f"shop_{name}") if is_wanted(task)}
