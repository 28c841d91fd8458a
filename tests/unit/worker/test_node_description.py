"""What a worker says of its machine, on an engine that answers from this process."""

import contextlib
import shutil
from collections.abc import Iterator
from typing import Any

import pytest
from swarm_api.spec.validation import problems
from swarm_worker.engine import node_description
from swarm_worker.engine.api import DockerApi
from swarm_worker.engine.node_description import describe
from swarm_worker.net.kernel.host import LastingPorts


class Engine(DockerApi):
    """An engine with one task, which has the port 8085 of the node."""

    def info(self) -> dict[str, Any]:
        return {"OSType": "linux", "NCPU": 2, "DockerRootDir": "/usr"}

    def images(self) -> list[dict[str, Any]]:
        return [{"Id": str(number), "Created": number, "RepoTags": [f"shop:{number}"]} for number in range(10_000)]

    def containers(self, filters: dict[str, list[str]]) -> list[dict[str, Any]]:
        assert filters == {"label": ["swarm.task.id"]}
        published = {"IP": "0.0.0.0", "PrivatePort": 80, "PublicPort": 8085, "Type": "tcp"}
        return [{"Id": "c1", "Ports": [published, {"PrivatePort": 81, "Type": "tcp"}]}, {"Id": "c2", "Ports": None}]

    @contextlib.contextmanager
    def call(self, timeout_s: int) -> Iterator[Any]:
        yield self


def test_the_ports_of_tasks_are_not_those_of_other_programs(monkeypatch: pytest.MonkeyPatch) -> None:
    listening = {("tcp", 22), ("tcp", 8085), ("udp", 8085)}
    monkeypatch.setattr(node_description, "listening_ports", lambda: listening)
    description = describe(Engine("unix:///none"), LastingPorts())
    assert (list(description.tcp_ports), list(description.udp_ports)) == ([22], [8085])


def test_the_disk_is_that_of_the_engines_data() -> None:
    disk = describe(Engine("unix:///none"), LastingPorts()).disk
    assert (disk.folder, disk.size_bytes) == ("/usr", shutil.disk_usage("/usr").total)


def test_of_very_many_images_the_newest_are_reported() -> None:
    description = describe(Engine("unix:///none"), LastingPorts())
    assert (description.images[0].names, problems(description)) == (["shop:9999"], [])
