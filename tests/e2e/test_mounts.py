"""Folders of a project and of the nodes, on real engines."""

import os
import subprocess
from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images.catalogue import TEST_IMAGES
from testbed.swarm import Swarm

FILE = """
x-idle: &idle {image: "busybox:local", stop_signal: SIGKILL, command: sleep 100000}
services:
  web: {<<: *idle, volumes: ["FOLDER/uploads:/uploads"]}
  backup: {<<: *idle, volumes: ["FOLDER:/all:ro"]}
"""


@pytest.fixture(scope="module")
def hosts(testbed: Testbed) -> list[Host]:
    return testbed.renew(2, TEST_IMAGES)


@pytest.fixture(scope="module")
def swarm(hosts: list[Host]) -> Swarm:
    cluster = Swarm(hosts, managers=1)
    cluster.form()
    return cluster


def test_nested_folders_of_the_project_outlast_a_stray_file(swarm: Swarm, tmp_path: Path) -> None:
    file = tmp_path / "compose.yaml"
    file.write_text(FILE.replace("FOLDER", "./data"))
    swarm.cli("up", "-f", file, "-p", "own")
    swarm.cli("exec", "own_web", "touch", "/uploads/photo")
    (tmp_path / "data/uploads").mkdir(parents=True)
    (tmp_path / "data/uploads/notes.txt").write_text("stray")
    swarm.cli("up", "-f", file, "-p", "own")
    assert swarm.cli("exec", "own_backup", "ls", "/all/uploads").stdout == "notes.txt\nphoto\n"


def test_a_folder_with_files_keeps_what_is_written_and_takes_what_its_user_changes(
    swarm: Swarm, tmp_path: Path
) -> None:
    file, data = tmp_path / "compose.yaml", tmp_path / "data/uploads"
    file.write_text(FILE.replace("FOLDER", "./data"))
    data.mkdir(parents=True)
    for name in ("flows", "settings.js"):
        (data / name).write_text("first\n")
    for words in (["init", "--template="], ["add", "."]):
        subprocess.run(["git", "-C", tmp_path, *words], check=True, capture_output=True)
    swarm.cli("up", "-f", file, "-p", "saved")
    swarm.cli("exec", "saved_web", "sh", "-c", "cd /uploads; echo saved > next; mv next flows")
    swarm.cli("down", "-f", file, "-p", "saved")
    for name in ("flows", "settings.js"):
        (data / name).write_text("second\n")
    refused = swarm.cli("up", "-f", file, "-p", "saved", check=False)
    assert refused.returncode == 1
    assert "This deploy changes /uploads/flows, where" in refused.stderr
    swarm.cli("up", "-f", file, "-p", "saved", "--overwrite-files=/uploads/flows")
    assert swarm.cli("exec", "saved_backup", "sh", "-c", "cat /all/uploads/*").stdout == "second\nsecond\n"
    (volume,) = (name for name in swarm.cli("volume", "ls", "-q").stdout.split() if name.startswith("saved_uploads"))
    swarm.cli("volume", "backup", "--removed", volume, tmp_path / "removed.tar.gz")
    assert subprocess.check_output(["tar", "-xOf", tmp_path / "removed.tar.gz"]) == b"saved\n"


def test_a_large_folder_that_no_node_has_is_uploaded_when_it_changes(
    swarm: Swarm, hosts: list[Host], tmp_path: Path
) -> None:
    project, laptop = tmp_path / "project", tmp_path / "laptop"
    data, rows = project / "data/uploads", os.urandom(21 * 2**20)
    data.mkdir(parents=True)
    laptop.mkdir()
    (project / "compose.yaml").write_text(FILE.replace("FOLDER", "./data"))
    (data / "rows").write_bytes(rows)
    os.utime(data / "rows", (1580000000, 1580000000))
    (data / "latest").symlink_to("rows")
    up = ["unshare", "-m", "sh", "-c", 'mount --bind "$0" "$1" && cd "$1" && swarm-cli up -p large', project, laptop]
    hosts[0].run(up, timeout_s=120)
    script = "cd /all/uploads; sha256sum < rows; stat -c %Y rows; readlink latest"
    seen = swarm.cli("exec", "large_backup", "sh", "-c", script).stdout.split()
    assert seen == [sha256(rows).hexdigest(), "-", "1580000000", "rows"]
    (data / "rows").write_bytes(rows[::-1])
    hosts[0].run(up, timeout_s=120)
    assert sha256(rows[::-1]).hexdigest() in swarm.cli("exec", "large_backup", "sh", "-c", script).stdout


@pytest.fixture
def disk(hosts: list[Host]) -> Iterator[Path]:
    """A folder with other content on each host. `tmp_path` may be in /dev/shm, where the cluster places nothing."""
    with TemporaryDirectory(dir="/tmp") as folder:
        for host in hosts:
            host.run(["mount", "-t", "tmpfs", "disk", folder])
        yield Path(folder)


def test_a_folder_is_made_on_one_node_never_deleted_and_found_again(swarm: Swarm, disk: Path, tmp_path: Path) -> None:
    file = tmp_path / "compose.yaml"
    file.write_text(FILE.replace("FOLDER", f"{disk}/data"))
    said = swarm.cli("up", "-f", file, "-p", "bound").stdout
    (home,) = (host.name for host in swarm.hosts if host.run(["ls", str(disk)]).stdout)
    assert f"is made on {home}" in said
    swarm.cli("exec", "bound_web", "touch", "/uploads/photo")
    swarm.cli("down", "-f", file, "-p", "bound", "--volumes")
    swarm.cli("volume", "rm", disk / "data", disk / "data/uploads")
    assert f"is on {home}" in swarm.cli("up", "-f", file, "-p", "bound").stdout
    assert swarm.cli("exec", "bound_backup", "ls", "/all/uploads").stdout == "photo\n"
