"""What a node says of the folders and volumes that a deploy mounts."""

import errno
import os
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from swarm_api.containers_pb2 import DeleteVolumeDataRequest
from swarm_api.node_volumes_pb2 import InspectMountSourcesRequest
from swarm_api.objects_pb2 import Task
from swarm_worker.rpc.mount_sources import on_shared_file_systems
from swarm_worker.tasks.binds import provide_sources
from swarm_worker.tasks.runtime import RefusedError

from tests.unit.nodes_with_volumes import Node


async def test_only_what_exists_is_reported_and_a_folder_is_never_deleted(tmp_path: Path) -> None:
    node = Node("n1", tmp_path)
    folder = str(node.create("media", Options={"type": "nfs"}))
    request = InspectMountSourcesRequest(
        paths=[folder, f"{folder}/new", "/\0", "/" + "x" * 300], volumes=["media", "new"]
    )
    await node.start()
    try:
        for path in (folder, "/media"):
            await node.service.DeleteVolumeData(DeleteVolumeDataRequest(volume=path))
        found = await node.service.InspectMountSources(request)
    finally:
        await node.stop()
    assert found.paths == [folder]
    assert [(data.name, data.is_empty) for data in found.found] == [(folder, True)]
    assert {name: dict(made.volume_driver_opts) for name, made in found.volumes.items()} == {"media": {"type": "nfs"}}


def test_the_innermost_and_latest_file_system_counts() -> None:
    table = "auto /my\\040nas autofs rw 0 0\nnas:/ /my\\040nas nfs4 rw 0 0\n/dev/sdb /my\\040nas/disk ext4 rw 0 0\n"
    assert on_shared_file_systems(["/my nas/a", "/my nas/disk/a", "/my nastier"], table) == {"/my nas/a"}


def test_a_container_that_moved_gets_no_empty_folder_for_the_files_that_it_read() -> None:
    with TemporaryDirectory(dir="/tmp") as folder:  # `tmp_path` may be in /dev/shm, where no path counts as data
        mount = {"source": f"{folder}/html", "read_only": True, "bind_create_source": True}
        task = Task(replaces="earlier", spec={"standalone": {}, "container": {"mounts": [mount]}})
        with pytest.raises(RefusedError, match="html does not exist on node n2"):
            provide_sources(task, "n2")
        task.replaces = ""
        provide_sources(task, "n2")
        assert Path(folder, "html").is_dir()


async def test_a_folder_on_a_failing_disk_does_not_count_as_absent(tmp_path: Path, monkeypatch) -> None:
    def stat(path, **options):
        if str(path) == "/srv/failing":
            raise OSError(errno.EIO, "Input/output error")
        return os.stat(path, **options)

    monkeypatch.setattr(Path, "stat", stat)
    request = InspectMountSourcesRequest(paths=["/srv/failing", "/srv/absent"])
    found = await Node("n1", tmp_path).service.InspectMountSources(request)
    assert found.paths == ["/srv/failing"]
