"""Which anonymous volumes of a container have data."""

import os
import queue
import threading
from pathlib import Path

import pytest
from swarm_api.naming import JOB_LABEL, STANDALONE_LABEL
from swarm_worker.core.events import AnonymousVolume, Container, Phase, VolumesWritten
from swarm_worker.engine.anonymous_volumes import AnonymousVolumeWatch, split_by_data
from swarm_worker.engine.parse import Json

NAME = "a" * 64


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    (tmp_path / "_data" / "inner").mkdir(parents=True)
    return tmp_path / "_data"


def inspected(folder: Path, target: str = "/d/data") -> Json:
    return {
        "Created": "2020-01-01T00:00:00.123456789Z",
        "State": {"Status": "running", "Running": True, "StartedAt": "2200-01-01T00:00:00Z"},
        "Config": {"Volumes": {"/d/data/": {}}, "Labels": {}},
        "HostConfig": {"Mounts": [{"Source": "named", "Target": "/d"}]},
        "Mounts": [{"Name": NAME, "Source": str(folder), "Destination": target, "Driver": "local", "RW": True}],
    }


def test_folders_pipes_and_the_files_of_the_image_are_no_data(folder: Path) -> None:
    os.mkfifo(folder / "pipe")
    (folder / "default.conf").touch()
    os.utime(folder / "default.conf", (0, 0))
    assert split_by_data(inspected(folder)) == (set(), {NAME})


def test_a_watch_without_work_wakes_for_a_container_and_for_its_end(folder: Path) -> None:
    events: queue.Queue[VolumesWritten] = queue.Queue()
    watch = AnonymousVolumeWatch(events.put)
    thread = threading.Thread(target=watch.run, daemon=True)
    thread.start()
    with pytest.raises(queue.Empty):
        events.get(timeout=0.4)
    watch.add(Container("c", "t", Phase.RUNNING), inspected(folder))
    (folder / "row").touch()
    assert events.get(timeout=30).task_id == "t"
    watch.close()
    thread.join(30)
    assert not thread.is_alive()


def test_a_last_write_is_reported_and_counts_for_good(folder: Path) -> None:
    events: list[VolumesWritten] = []
    watch = AnonymousVolumeWatch(events.append)
    container = watch.add(Container("c", "t", Phase.RUNNING), inspected(folder))
    assert container.anonymous_volumes == (AnonymousVolume(NAME, "/d/data", has_data=False),)
    (folder / "inner" / "row").touch()
    watch.finish("c", "t")
    assert events == [VolumesWritten("t", (AnonymousVolume(NAME, "/d/data", has_data=True),))]
    (folder / "inner" / "row").unlink()
    assert split_by_data(inspected(folder)) == ({NAME}, set())


@pytest.mark.parametrize(("target", "label"), [("/var/cache/x", ""), ("/d/node_modules", ""), ("/d/data", JOB_LABEL)])
def test_disposable_ones_go_with_their_container(folder: Path, target: str, label: str) -> None:
    (folder / "row").touch()
    container = inspected(folder, target)
    container["Config"]["Labels"][label] = "true"
    assert split_by_data(container) == (set(), {NAME})


@pytest.mark.parametrize("target", ["/d/uploads", "/var/cache/bind"])
def test_a_written_one_that_only_looks_disposable_outlives_its_container(folder: Path, target: str) -> None:
    (folder / "photo").touch()
    assert split_by_data(inspected(folder, target)) == ({NAME}, set())


@pytest.mark.parametrize("target", ["/d/data", "/var/cache/x", "/d/uploads"])
def test_a_standalone_container_keeps_what_is_copied_in_before_its_start(folder: Path, target: str) -> None:
    created = inspected(folder, target)
    created["Config"]["Labels"][STANDALONE_LABEL] = "true"
    created["State"] |= {"Status": "created", "Running": False}
    (folder / "old").touch()
    os.utime(folder / "old", (0, 0))
    container = AnonymousVolumeWatch(print).add(Container("c", "t", Phase.CREATED), created)
    assert container.anonymous_volumes == (AnonymousVolume(NAME, target, has_data=False),)
    os.utime(folder.with_name("filled"), (1, 1))  # as if the file had come after that look
    assert split_by_data(created) == ({NAME}, set())


def test_an_inherited_one_is_left_alone(folder: Path) -> None:
    container = inspected(folder)
    container["HostConfig"]["Mounts"].append({"Source": NAME, "Target": "/d/data"})
    assert split_by_data(container) == (set(), set())
