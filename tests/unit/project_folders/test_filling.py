"""What a node puts into the volume of a project's folder, and what it takes for a write."""

import json
import os

import pytest
from swarm_api.node_volumes_pb2 import PreviewFilesRequest
from swarm_api.objects_pb2 import NodeDescription, Task
from swarm_api.spec._sent_files import TRACKED, UNTRACKED
from swarm_api.spec.archives import join, split
from swarm_api.spec.project_folders import inherit_folder
from swarm_api.types_pb2 import FileArchive, Mount
from swarm_worker.rpc.file_previews import preview
from swarm_worker.tasks.project_folders import fill_folders
from swarm_worker.volumes.sent_list import LIST_NAME, FolderVolume, list_before_load, may_be_deleted, write_list

PROJECT = {"main.py": "v1", "db": "SQLite format 3\0", "lib/util.py": "util", "blank": ""}


class Node:
    def __init__(self, root):
        self.folder = root / "volume/_data"
        self.folder.mkdir(parents=True)
        self.version = 0
        self.checkout = {"path": b"."}

    def start(self, files, service="web", *, is_recorded=False, version=None, secret="", tracked=()):
        """Start a task with these files, and return the conflicts that the merge has found."""
        archive = FileArchive(checkout=self.checkout)
        owner = {"uid": os.getuid(), "gid": os.getgid()}
        for folder in sorted({"/".join(path.split("/")[:end]) for path in files for end in range(path.count("/") + 1)}):
            archive.entries.add(path=folder.encode(), is_folder=True, mode=0o750, **owner)
        for path, text in files.items():
            git = TRACKED if path in tracked else UNTRACKED
            archive.entries.add(path=path.encode(), data=text.encode(), mode=0o640, git=git, **owner)
        (part,) = split(archive, "shop")
        self.version += 1
        task = Task(service_annotations={"name": service}, spec_version={"index": version or self.version})
        container = task.spec.container
        container.configs.add(config_name=part.annotations.name, target={"name": "/app"}, archive_part=1)
        mount = container.mounts.add(type=Mount.TYPE_VOLUME, target="/app", project_folder="shop_app-0123abcd")
        if secret:
            container.secrets.add(secret_name="key", target={"name": secret})
        if is_recorded:
            inherit_folder(container, mount, "shop_app-0123abcd.00000000")
        conflicts = preview(self.folder, PreviewFilesRequest(files=join([part.data]))).not_applied
        fill_folders(task, NodeDescription(), lambda _: part.data, lambda _: str(self.folder))
        return tuple(f"/app/{path.decode()}" for path in conflicts)

    def write(self, path, text):
        (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / path).write_text(text)

    def is_written(self):
        return FolderVolume("/app", self.folder).is_written()

    def files(self):
        found = (path for path in self.folder.rglob("*") if path.is_file() and path.name != LIST_NAME)
        return {str(path.relative_to(self.folder)): path.read_text() for path in found}


@pytest.fixture
def node(tmp_path):
    started = Node(tmp_path)
    started.start(PROJECT)
    return started


def test_it_begins_with_the_projects_files_and_modes(node):
    assert node.files() == PROJECT
    assert sorted(path.name for path in node.folder.iterdir()) == ["blank", "db", "lib", "main.py"]
    assert node.folder.stat().st_mode & 0o777 == 0o750
    assert (node.folder / "db").stat().st_mode & 0o777 == 0o640


def test_bytecode_times_modes_and_mount_points_are_no_data(node):
    node.start(PROJECT, "worker", secret="/app/keys/key")
    node.write("lib/__pycache__/util.pyc", "code")
    node.write("main.py", "v1")
    (node.folder / "db").chmod(0o600)
    assert (node.folder / "keys/key").exists()
    assert may_be_deleted(node.folder)


@pytest.mark.parametrize(
    "change",
    [
        lambda node: node.write("db", "rows"),
        lambda node: node.write(".cache/server.pid", "1"),
        lambda node: node.write("uploads/installed", ""),
        lambda node: (node.folder / "lib/util.py").unlink(),
        lambda node: (node.folder / "link").symlink_to("db"),
    ],
)
def test_any_other_change_is_kept(node, change):
    change(node)
    written = node.files()
    assert not may_be_deleted(node.folder)
    node.start(PROJECT, is_recorded=True)
    assert node.files() == written


def test_a_deploy_changes_only_what_no_container_has_changed(node):
    node.write("db", "rows")
    node.write("upload", "photo")
    (node.folder / "main.py").chmod(0o600)
    changed = {"main.py": "v2", "db": "of a laptop", "new/file.py": "new", "blank": "text"}
    assert node.start(changed, is_recorded=True) == ("/app/db",)
    assert node.files() == changed | {"db": "rows", "upload": "photo"}
    assert (node.folder / "main.py").stat().st_mode & 0o777 == 0o600
    node.start(PROJECT, is_recorded=True)
    assert node.files() == PROJECT | {"db": "rows", "upload": "photo"}


def test_a_release_that_0_5_has_stored_deletes_nothing(tmp_path):
    node = Node(tmp_path)
    node.checkout = None
    node.start({"main.py": "v1", "acl": "closed"})
    node.write("log", "line")
    assert node.start({"main.py": "v2"}, is_recorded=True) == ()
    assert node.files() == {"main.py": "v2", "acl": "closed", "log": "line"}
    node.checkout = {"path": b"."}
    node.start({"main.py": "v3"}, is_recorded=True)
    assert node.files() == {"main.py": "v3", "log": "line"}


def test_a_list_of_format_1_still_tells_sent_files_from_written_ones(tmp_path):
    node = Node(tmp_path)
    node.start({"main.py": "v1", "gone.py": "v1", "notes": "sent"})
    node.write("notes", "written")
    node.start({"main.py": "v1", "gone.py": "v1", "notes": "sent"}, is_recorded=True)
    stored = json.loads((node.folder / LIST_NAME).read_text())
    in_format_1 = {key: stored[key] for key in ("release", "version", "mount_points", "services", "is_loaded")}
    in_format_1["files"] = {key: [digest, 0, 0, mode] for key, (digest, mode, *_) in stored["files"].items()}
    (node.folder / LIST_NAME).write_text(json.dumps({**in_format_1, "filled_ns": 0, "yielded": []}))
    node.start({"main.py": "v2", "notes": "sent"}, is_recorded=True)
    assert node.files() == {"main.py": "v2", "notes": "written"}
    assert json.loads((node.folder / LIST_NAME).read_text())["format"] == 2


def test_a_rollback_leaves_what_the_user_had_copied_back(node):
    node.write("db", "rows")
    assert node.start(PROJECT | {"db": "rows"}, is_recorded=True) == ()
    node.start(PROJECT, is_recorded=True)
    assert node.files()["db"] == "rows"


def test_a_program_that_ran_on_both_sides_keeps_all_its_files(tmp_path):
    node = Node(tmp_path)
    node.start({"manifest": "1.log", "1.log": "seed", "1.base": "old", "redis.conf": "a"})
    node.write("1.log", "seed, live")
    live = node.files()
    for number in (2, 3):
        local = {"manifest": f"{number}.log", f"{number}.log": "seed, local", "redis.conf": "b"}
        assert "/app/1.log" in node.start(local, is_recorded=True)
        assert node.files() == live


def test_without_git_a_conflict_holds_back_only_its_own_folder(tmp_path):
    node = Node(tmp_path)
    node.start({"data/1.blk": "seed", "data/readers/next": "2", "site/index.html": "a"})
    node.write("data/1.blk", "seed, live")
    node.start({"data/1.blk": "seed, local", "data/readers/next": "3", "site/index.html": "b"}, is_recorded=True)
    assert node.files() == {"data/1.blk": "seed, live", "data/readers/next": "2", "site/index.html": "b"}


def test_a_checkout_without_the_data_leaves_their_settings(tmp_path):
    node = Node(tmp_path)
    data = {"repo/db/rows": "seed", "repo/conf/server.conf": "closed"}
    node.start(data | {"old/code.py": "a", "README": "hi"})
    node.write("repo/db/rows", "live")
    assert node.start({"README": "hi"}, is_recorded=True) == ()
    assert node.files() == data | {"repo/db/rows": "live", "README": "hi"}


def test_settings_that_were_copied_back_stay_the_clusters(node):
    node.write("main.py", "of the container")
    node.start(PROJECT | {"main.py": "of the container"}, is_recorded=True)
    node.start(PROJECT, is_recorded=True)
    assert node.files()["main.py"] == "of the container"
    node.start(PROJECT | {"main.py": "of the container"}, is_recorded=True)
    assert node.start(PROJECT | {"main.py": "edited"}, is_recorded=True) == ("/app/main.py",)
    assert node.files()["main.py"] == "of the container"


def test_a_database_from_a_dump_gets_the_projects_settings_and_none_of_its_data(tmp_path):
    node = Node(tmp_path)
    for name in ("server.conf", "users.conf", "other.conf"):
        node.write(name, "of the image")
    sent = list_before_load(node.folder)
    loaded = {"db/3.seg": "all rows", "users.conf": "of the dump"}
    for path, text in loaded.items():
        node.write(path, text)
    write_list(node.folder, sent, is_inside=True)
    project = {"db/1.seg": "deleted rows", "server.conf": "closed", "users.conf": "old"}
    for _ in range(2):
        assert not node.start(project, is_recorded=True, tracked=["server.conf", "users.conf"])
        assert node.files() == loaded | {"server.conf": "closed", "other.conf": "of the image"}


@pytest.mark.parametrize(("written", "sent", "named"), [("db-wal", "db", ()), ("db", "db-wal", ("/app/db-wal",))])
def test_the_files_of_a_database_are_never_mixed(node, written, sent, named):
    node.write(written, "rows")
    before = node.files()
    assert node.start(PROJECT | {sent: "of a laptop"}, is_recorded=True) == named
    assert node.files() == before


@pytest.mark.parametrize("has_run_before", [True, False])
def test_a_service_that_was_left_out_of_a_deploy_does_not_undo_it(node, has_run_before):
    if has_run_before:
        node.start(PROJECT, "worker", version=1)
    node.start(PROJECT | {"main.py": "v2"}, is_recorded=True)
    node.start(PROJECT, "worker", is_recorded=True, version=1)
    assert node.files()["main.py"] == "v2"


def test_the_list_goes_with_a_copy_of_the_files(node, tmp_path):
    node.write("db", "rows")
    assert node.is_written()
    other = Node(tmp_path / "other")
    node.folder.replace(other.folder)
    other.start(PROJECT | {"main.py": "v2"}, is_recorded=True)
    assert other.files() == PROJECT | {"main.py": "v2", "db": "rows"}


def test_no_link_leads_a_file_out_of_the_volume(node, tmp_path):
    (tmp_path / "outside").mkdir()
    (node.folder / "new").symlink_to(tmp_path / "outside")
    node.start(PROJECT | {"new/file": "new"}, is_recorded=True)
    assert not list((tmp_path / "outside").iterdir())


@pytest.mark.parametrize("text", ["", "[]", '{"files": {"a": 1}}', '{"version": "x"}'])
def test_a_damaged_list_costs_no_data(node, text):
    node.write("db", "rows")
    assert node.is_written()
    node.write(LIST_NAME, text)
    node.start(PROJECT, is_recorded=True)
    assert node.files() == PROJECT | {"db": "rows"}


@pytest.mark.parametrize("checkout", [None, {}], ids=["stored by 0.5", "sent by a client of 0.5"])
def test_the_caches_of_a_release_of_0_5_still_hold_no_replica(tmp_path, checkout):
    node = Node(tmp_path)
    node.checkout = checkout
    node.start(PROJECT)
    node.write("server.pid", "1")
    node.write(".cache/page", "text")
    node.start(PROJECT, "worker")
    assert not node.is_written()
    node.write("upload", "photo")
    assert node.is_written()


def test_a_deleted_file_with_a_mount_on_it_is_emptied_and_can_return(node):
    node.write("log", "line")
    node.start(PROJECT, secret="/app/main.py", tracked=PROJECT)
    under_mount = (node.folder / "main.py").stat()
    without = {path: text for path, text in PROJECT.items() if path != "main.py"}
    assert not node.start(without, secret="/app/main.py", tracked=PROJECT)
    assert node.files()["main.py"] == ""
    assert os.path.samestat((node.folder / "main.py").stat(), under_mount)
    assert [file.read_text() for file in node.folder.with_name("removed").glob("*/main.py")] == ["v1"]
    assert not node.start(PROJECT | {"main.py": "v2"}, tracked=PROJECT)
    assert node.files()["main.py"] == "v2"
