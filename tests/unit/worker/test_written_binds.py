"""In which binds a container has written."""

import json
import os
from datetime import UTC, datetime
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from swarm_api.naming import BINDS_LABEL, STANDALONE_LABEL
from swarm_worker.core.events import Container, Phase, VolumesWritten
from swarm_worker.engine.anonymous_volumes import AnonymousVolumeWatch
from swarm_worker.engine.written_binds import MAX_ENTRIES, binds_of

BEFORE, AFTER = datetime(2020, 1, 1, tzinfo=UTC), datetime(2200, 1, 1, tzinfo=UTC)


@pytest.fixture
def tmp_path():
    with TemporaryDirectory(dir="/tmp") as folder:  # pytest's own may be in /dev/shm, where no path counts as data
        yield Path(folder)


def inspected(source, created=BEFORE, *others, writable=True):
    return {
        "Created": created.isoformat(),
        "State": {"Status": "running", "Running": True},
        "Config": {"Labels": {}},
        "Mounts": [{"Type": "bind", "Source": str(source), "Destination": "/d", "RW": writable}, *others],
    }


def written(container):
    return [bind.target for bind in binds_of(container) if bind.is_written()]


def test_only_files_count_that_changed_after_the_container_was_created(tmp_path):
    (tmp_path / "inner").mkdir()
    os.mkfifo(tmp_path / "pipe")
    assert written(inspected(tmp_path)) == []
    (tmp_path / "inner" / "row").touch()
    assert written(inspected(tmp_path)) == ["/d"]
    assert written(inspected(tmp_path / "inner" / "row")) == ["/d"]
    assert written(inspected(tmp_path, AFTER)) == []


def test_the_mount_point_that_the_engine_makes_is_no_data(tmp_path):
    (tmp_path / "app.conf").touch()
    config = {"Type": "bind", "Source": "/etc/app.conf", "Destination": "/d/app.conf", "RW": False}
    assert written(inspected(tmp_path, BEFORE, config)) == []


@pytest.mark.long
def test_a_folder_that_is_too_large_to_read_counts_as_written(tmp_path):
    for number in range(MAX_ENTRIES + 1):
        (tmp_path / str(number)).touch()
    assert written(inspected(tmp_path, AFTER)) == ["/d"]


def test_a_restricted_task_s_write_is_found_when_its_pin_is_gone(tmp_path):
    (tmp_path / "row").touch()
    container = inspected("/run/raftswarm-binds/task/0")
    container["Config"]["Labels"][BINDS_LABEL] = json.dumps({"/d": str(tmp_path)})
    assert written(container) == ["/d"]


def test_some_binds_are_never_read(tmp_path):
    standalone = inspected(tmp_path)
    standalone["Config"]["Labels"][STANDALONE_LABEL] = "true"
    for container in (standalone, inspected("/proc"), inspected(tmp_path, writable=False)):
        assert list(binds_of(container)) == []


def test_a_save_at_the_exit_is_reported(tmp_path):
    events = []
    watch = AnonymousVolumeWatch(events.append)
    assert not watch.add(Container("c", "t", Phase.RUNNING), inspected(tmp_path)).written_binds
    (tmp_path / "dump.rdb").touch()
    watch.finish("c", "t")
    assert events == [VolumesWritten("t", (), frozenset({"/d"}))]
