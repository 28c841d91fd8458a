"""No command loses data: the commands, the manager and the workers' code, on real files."""

import asyncio
import io
import os
import shutil
import stat
import tarfile
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import suppress
from pathlib import Path

import grpc
import pytest
from swarm_api.kinds import VOLUME
from swarm_api.node_paths import NodePaths
from swarm_api.node_volumes_pb2 import FetchProgress
from swarm_api.objects_pb2 import Task, Volume, VolumeMove
from swarm_api.states import is_moving
from swarm_api.types_pb2 import TASK_STATE_STARTING
from swarm_api.volumes_pb2 import FilePart, RestoreVolumeRequest, VolumeChunk
from swarm_manager.leader import volume_mover
from swarm_manager.rpc.auth import USER, Caller
from swarm_manager.rpc.status import StatusError
from swarm_worker.core.events import Container, Phase
from swarm_worker.core.record import TaskRecord
from swarm_worker.rpc import volumes as worker_volumes
from swarm_worker.volumes.staging import clear_noted

from tests.programs import privileged
from tests.unit.cli.conftest import Run
from tests.unit.manager.test_permitted import person
from tests.unit.nodes_with_volumes import Node, NodesWithVolumes
from tests.unit.served_cluster import ServedCluster, in_background

pytestmark = pytest.mark.long


@pytest.fixture(autouse=True)
def nodes(
    cluster: ServedCluster, swarm: Run, tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> Iterator[NodesWithVolumes]:
    """The volume db has the file `old` on n2."""
    found = NodesWithVolumes()
    for name in ("n1", "n2", "n3"):
        node = cluster.node(name) if name == "n1" else cluster.add_node(name)
        node.status.address = "127.0.0.1"
        cluster.put(node)
        found[name] = Node(name, tmp_path_factory.mktemp(name))
        in_background(found[name].start()).result()
    monkeypatch.setattr(cluster.nodes, "call", found.call)
    monkeypatch.setattr(volume_mover, "RETRY_S", 0.001)
    monkeypatch.setattr(worker_volumes, "_EXIT_TIMEOUT_S", 0)
    swarm("volume", "create", "db")
    swarm("volume", "move", "db", "n2")
    (found["n2"].create("db") / "old").write_text("precious")
    yield found
    for one in found.values():
        in_background(one.stop()).result()


def lead_until(cluster: ServedCluster, is_reached: Callable[[Volume], object]) -> Volume:
    async def lead() -> None:
        async with asyncio.timeout(60), asyncio.TaskGroup() as group:
            leader = group.create_task(volume_mover.VolumeMover(cluster, cluster.nodes).run(cluster.term))
            while not is_reached(cluster.get(VOLUME, "db")):  # noqa: ASYNC110 - the state has no event
                await asyncio.sleep(0.001)
            leader.cancel()

    in_background(lead()).result()
    return cluster.get(VOLUME, "db")


def move(cluster: ServedCluster, swarm: Run, node: str) -> Volume:
    """The volume when the move has ended, and each leftover is deleted or held back."""
    assert swarm("volume", "move", "-d", "db", node).code == 0
    return lead_until(cluster, lambda one: not is_moving(one) and all(left.message for left in one.leftovers))


def files(nodes: NodesWithVolumes) -> dict[str, list[str]]:
    return {name: sorted(os.listdir(one.data("db"))) for name, one in nodes.items() if "db" in one.volumes}


def when_copied(nodes: NodesWithVolumes, action: Callable[[], object]) -> None:
    nodes.on_answer["FetchVolume"] = lambda raw: FetchProgress.FromString(raw).is_complete and action()


def archive(folder: Path) -> str:
    entry = tarfile.TarInfo("new")
    entry.uid = os.geteuid()  # only root can restore another user's file
    entry.gid = os.getegid()
    with tarfile.open(folder / "new.tar.gz", "w:gz") as made:
        made.addfile(entry, io.BytesIO())
    return str(folder / "new.tar.gz")


def test_a_volume_moves_there_and_back(cluster: ServedCluster, swarm: Run, nodes: NodesWithVolumes) -> None:
    for node in ("n3", "n2", "n3"):
        assert not move(cluster, swarm, node).leftovers
        assert files(nodes) == {node: ["old"]}


def test_a_write_after_the_copy_fails_the_move(cluster: ServedCluster, swarm: Run, nodes: NodesWithVolumes) -> None:
    when_copied(nodes, (nodes["n2"].data("db") / "new").touch)
    assert "Something wrote to" in move(cluster, swarm, "n3").move.message
    assert files(nodes) == {"n2": ["new", "old"]}


def test_a_write_after_the_commit_keeps_the_old_copy(
    cluster: ServedCluster, swarm: Run, nodes: NodesWithVolumes
) -> None:
    nodes.before["DiscardVolume"] = (nodes["n2"].data("db") / "new").touch
    move(cluster, swarm, "n3")
    assert files(nodes) == {"n2": ["new", "old"], "n3": ["old"]}
    assert "has changed since" in swarm("volume", "ls").out
    nodes["n2"].delete("db")
    lead_until(cluster, lambda one: not one.leftovers)


def test_a_deletion_that_broke_off_is_finished(cluster: ServedCluster, swarm: Run, nodes: NodesWithVolumes) -> None:
    nodes["n2"].deletion_fails = True
    move(cluster, swarm, "n3")
    lead_until(cluster, lambda one: not one.leftovers)
    assert files(nodes) == {"n3": ["old"]}


def test_a_container_that_held_the_old_copy_may_have_written(
    cluster: ServedCluster, swarm: Run, nodes: NodesWithVolumes
) -> None:
    nodes["n2"].containers.append({"Id": "by hand", "State": "exited", "Labels": {}})
    assert "in use" in move(cluster, swarm, "n3").leftovers[0].message
    (nodes["n2"].data("db") / "new").touch()
    nodes["n2"].containers.clear()
    lead_until(cluster, lambda one: not one.leftovers or "has changed" in one.leftovers[0].message)
    assert files(nodes)["n2"] == ["new", "old"]


def test_an_empty_volume_in_place_of_the_new_copy_keeps_the_old_one(
    cluster: ServedCluster, swarm: Run, nodes: NodesWithVolumes
) -> None:
    """As when the target loses its disk right after the commit, and its engine makes a volume for the task."""

    def lose_disk() -> None:
        nodes["n3"].delete("db")
        nodes["n3"].create("db")

    when_copied(nodes, lose_disk)
    move(cluster, swarm, "n3")
    assert files(nodes) == {"n2": ["old"], "n3": []}
    nodes.on_answer.clear()
    move(cluster, swarm, "n1")
    assert files(nodes) == {"n2": ["old"], "n1": []}
    for command in ("rm --force db", "create db", "move db n2"):  # as the docs say
        assert swarm("volume", *command.split()).code == 0
    assert files(nodes) == {"n2": ["old"]}


def test_a_leftover_follows_a_second_move(cluster: ServedCluster, swarm: Run, nodes: NodesWithVolumes) -> None:
    nodes["n2"].containers.append({"Id": "by hand", "State": "exited", "Labels": {}})
    move(cluster, swarm, "n3")
    assert "has yet to delete" in swarm("volume", "move", "db", "n2").err
    move(cluster, swarm, "n1")
    nodes["n2"].containers.clear()
    lead_until(cluster, lambda one: not one.leftovers)
    assert files(nodes) == {"n1": ["old"]}


def test_a_deposed_leader_deletes_no_later_volume(cluster: ServedCluster, swarm: Run, nodes: NodesWithVolumes) -> None:
    async def repeat() -> None:
        async def requests() -> AsyncIterator[bytes]:
            yield nodes.last_request["DiscardVolume"]

        with suppress(StatusError):
            await anext(nodes.call("n2", "DiscardVolume", requests()))

    move(cluster, swarm, "n3")
    (nodes["n2"].create("db") / "of another replica").touch()
    in_background(repeat()).result()
    assert files(nodes)["n2"] == ["of another replica"]


def test_a_container_that_the_cluster_lost_sight_of_fails_the_move(
    cluster: ServedCluster, swarm: Run, nodes: NodesWithVolumes
) -> None:
    nodes["n2"].containers.append({"Id": "cut off", "State": "running"})
    moved = move(cluster, swarm, "n3").move
    assert moved.phase == VolumeMove.PHASE_FAILED and "runs with the volume" in moved.message
    assert files(nodes) == {"n2": ["old"]}


def test_a_live_backup_of_a_volume_that_is_deleted_fails(swarm: Run, nodes: NodesWithVolumes, tmp_path: Path) -> None:
    (nodes["n2"].data("db") / "large").write_bytes(bytes(2**19))
    nodes.on_answer["BackupVolume"] = lambda _: nodes["n2"].volumes and nodes["n2"].delete("db")
    assert "while it was read" in swarm("volume", "backup", "--live", "db", str(tmp_path / "db.tar.gz")).err
    assert not (tmp_path / "db.tar.gz").exists()


@pytest.mark.parametrize("is_listed", [True, False])
def test_a_restore_takes_no_folder_from_a_task_that_is_starting(
    swarm: Run, nodes: NodesWithVolumes, tmp_path: Path, is_listed: bool
) -> None:
    def create() -> None:
        nodes["n2"].containers.append({"Id": "c1", "State": "created"})
        nodes["n2"].records.append(
            TaskRecord(Task(), TASK_STATE_STARTING, container=Container("c1", "", Phase.CREATED))
        )

    create() if is_listed else nodes["n2"].after_listing.append(create)
    assert "runs with the volume" in swarm("volume", "restore", "--force", "db", archive(tmp_path)).err
    assert files(nodes) == {"n2": ["old"]}


def test_the_next_worker_deletes_the_files_of_a_restore_that_died(
    swarm: Run, nodes: NodesWithVolumes, tmp_path: Path
) -> None:
    node, at_death = nodes["n2"], tmp_path / "disk"
    notes = NodePaths(node.folder).restores_dir
    kept = [node.folder / "volumes", notes]
    node.after_listing.append(lambda: [shutil.copytree(one, at_death / one.name, symlinks=True) for one in kept])
    assert swarm("volume", "restore", "--force", "db", archive(tmp_path)).code == 0
    assert (os.listdir(node.data("db").parent), os.listdir(notes)) == (["_data"], [])
    for one in kept:
        shutil.rmtree(one)
        (at_death / one.name).rename(one)
    assert list(node.folder.glob("volumes/**/new"))
    for note in notes.iterdir():
        clear_noted(note)
    assert (os.listdir(node.data("db").parent), os.listdir(notes), files(nodes)) == (["_data"], [], {"n2": ["old"]})


def test_a_restore_that_loses_its_node_says_what_became_of_the_volume(
    swarm: Run, nodes: NodesWithVolumes, tmp_path: Path
) -> None:
    def lose() -> None:
        raise StatusError(grpc.StatusCode.UNAVAILABLE, "Lost node n2.")

    nodes.before["RestoreVolume"] = lose
    said = swarm("volume", "restore", "--force", "db", archive(tmp_path)).err
    assert "all old files or all new ones" in said and "Lost node n2." in said


@privileged
def test_a_deployer_restores_only_its_own_volumes_and_only_what_a_container_could_write(
    cluster: ServedCluster, swarm: Run, nodes: NodesWithVolumes
) -> None:
    def restore(user: str, attribute: bytes) -> str:
        async def requests() -> AsyncIterator[bytes]:
            part = FilePart(path=b"new", mode=stat.S_IFREG, attributes=[{"name": attribute, "value": b"y"}])
            yield RestoreVolumeRequest(volume="db", replace=True, privileged=True).SerializeToString()
            yield RestoreVolumeRequest(chunk=VolumeChunk(parts=[part], is_last=True)).SerializeToString()

        who = Caller(USER, user, fingerprint=f"of {user}", proof=b"x")
        error = in_background(cluster.door.handle(who, "/swarm.v1.Volumes/RestoreVolume", requests())).exception()
        return str(error or "")

    cluster.put(person("bob", "deployer@db"), person("eve", "deployer@shop"), person("ada", "admin"))
    assert "no volume" in restore("eve", b"user.a").lower()
    for attribute in (b"trusted.overlay.redirect", b"security.ima"):
        assert "needs the policy privileged" in restore("bob", attribute)
    assert files(nodes) == {"n2": ["old"]}
    assert restore("bob", b"user.a") == restore("ada", b"trusted.overlay.opaque") == ""


def test_rm_deletes_nothing_unless_it_can_delete_all(
    cluster: ServedCluster, swarm: Run, nodes: NodesWithVolumes
) -> None:
    volume = cluster.get(VOLUME, "db")
    for name in ("n3", "n1"):
        volume.data.add(node_id=name)
        nodes[name].create("db")
    cluster.put(volume)
    cluster.lose_node("n3")
    assert "is kept" in swarm("volume", "rm", "db").err
    assert set(files(nodes)) == {"n1", "n2", "n3"}
    assert swarm("volume", "rm", "--force", "db").code == 0
    assert set(files(nodes)) == {"n3"}


def test_rm_of_a_mount_spares_a_folder_of_the_same_name(swarm: Run, nodes: NodesWithVolumes) -> None:
    nodes["n2"].create("media", Options={"type": "nfs"})
    nodes["n3"].create("media")
    swarm("volume", "create", "-o", "type=nfs", "-o", "device=:/media", "media")
    assert swarm("volume", "rm", "media").code == 0
    assert [name for name, one in nodes.items() if "media" in one.volumes] == ["n3"]


def test_prune_spares_what_a_service_names_by_the_time_of_the_answer(
    cluster: ServedCluster, swarm: Run, nodes: NodesWithVolumes, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Person(io.StringIO):
        def isatty(self) -> bool:
            return True

        def readline(self, *_: int) -> str:  # type: ignore[override]
            service = cluster.service("web")
            service.spec.task.container.mounts[0].source = "db"
            cluster.put(service)
            return "y\n"

    flags = ["--name", "web", "--replicas", "0", "--mount", "source=other,target=/d"]
    swarm("service", "create", "-d", *flags, "sha256:" + "1" * 64)
    monkeypatch.setattr("sys.stdin", Person())
    assert swarm("volume", "prune", "--all").code == 0
    assert files(nodes) == {"n2": ["old"]}
