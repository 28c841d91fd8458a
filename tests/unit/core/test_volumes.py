"""Volumes whose names are templates are known by the names that the nodes give them."""

from pathlib import Path

import pytest
from swarm_api.types_pb2 import Mount
from swarm_manager.core.data.mounts import local_volumes
from swarm_worker.tasks.binds import provide_sources
from swarm_worker.tasks.runtime import RefusedError

from tests.unit.core.simulated import SimulatedCluster, service_spec


def running_with(source: str) -> SimulatedCluster:
    """Three nodes; a service with two tasks has the volume."""
    cluster = SimulatedCluster("n1", "n2", "n3")
    spec = service_spec("web", replicas=2)
    spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source=source, target="/data")
    cluster.create(spec)
    cluster.run(30)
    return cluster


@pytest.mark.parametrize("source", ["data-{{.Task.Slot}}", "data-{{.Node.ID}}", "data-{{ .Task.Slot }}-{{.Node.ID}}"])
def test_a_task_stays_with_its_volume(source: str) -> None:
    cluster = running_with(source)
    tasks = cluster.running("web")
    places = {task.slot: task.node_id for task in tasks}
    names = {name for task in tasks for name in local_volumes(task, cluster.snapshot.nodes[task.node_id])}
    known = {volume.spec.annotations.name: volume for volume in cluster.snapshot.volumes.values()}
    assert set(known) == names
    assert not [name for name in known if "{{" in name]
    cluster.update("web", image="app:2")
    cluster.run(60)
    assert {task.slot: task.node_id for task in cluster.running("web")} == places


def test_a_volume_of_one_task_is_not_remembered() -> None:
    """No later task has it, so a task that fails again and again must not fill the state."""
    cluster = running_with("data-{{.Task.ID}}")
    assert len(cluster.running("web")) == 2
    assert not cluster.snapshot.volumes


def test_volumes_that_a_later_task_needs_together_begin_on_one_node() -> None:
    cluster = SimulatedCluster("n1", "n2", "n3")
    for name, volumes in {"a": "x", "b": "z", "backup": "xy", "export": "yz"}.items():
        spec = service_spec(name)
        for volume in volumes:
            spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source=volume, target=f"/{volume}")
        if len(volumes) > 1:
            spec.depends_on.add(service="b")
        cluster.create(spec)
    cluster.run(30)
    assert cluster.running("backup") and cluster.running("export")


def test_a_folder_is_made_on_the_only_node_and_an_update_goes_back_to_it(tmp_path: Path) -> None:
    cluster, folder = SimulatedCluster("n1"), tmp_path / "data"
    spec = service_spec("db")
    spec.task.container.mounts.add(source=str(folder), target="/data", bind_create_on_only_node=True)
    cluster.create(spec)
    cluster.create(service_spec("load", replicas=3))
    cluster.run(30)
    provide_sources(cluster.running("db")[0], "n1")
    folder.rmdir()
    cluster.add_node("n2")
    cluster.update("db", image="app:2")
    cluster.run(60)
    assert cluster.nodes_of("db") == ["n1"]
    with pytest.raises(RefusedError, match="does not exist on node n1"):
        provide_sources(cluster.running("db")[0], "n1")
