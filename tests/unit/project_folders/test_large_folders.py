"""Data that do not fit into a deploy: uploaded when they change, unless a container has written there."""

import os
import shutil

import pytest
from swarm_api.client.errors import ClientError
from swarm_api.control_pb2 import RollbackStackRequest
from swarm_worker.volumes.folder_files import FolderFiles

from tests.unit.project_folders.test_restarts import act
from tests.unit.project_folders.world import (
    BROKEN,
    DATABASE,
    LARGE,
    bind,
    change,
    files_in,
    is_unchanged,
    make_large,
    problems,
    set_aside,
    write_at_next_start,
)

pytestmark = [pytest.mark.long, pytest.mark.rest]
LAYOUTS = {
    "ignored": (["dist"], "./dist:/app", "/app"),
    "without git": (None, "./dist:/app", "/app"),
    "next to code": (["dist"], ".:/app", "/app/dist"),
}
FIRST = {"page": "v1", "old": "a", "video": LARGE}
SECOND = {"page": "v2", "video": LARGE}


class Site:
    def __init__(self, world, ignored, mount, path):
        self.world, self.path = world, path
        self.laptop = world.checkout("laptop", {"code": "v1", "dist/page": "v1", "dist/old": "a"}, ignored, mount)
        self.clone = world.checkout("clone", {"code": "v1"}, ignored, mount)

    def begin(self):
        make_large(self.laptop.folder / "dist/video")
        assert not self.world.up(self.laptop).warnings

    def rebuild(self, page="v2"):
        make_large(self.laptop.folder / "dist/video")
        return self.laptop.edit({"dist/page": page, "dist/old": None})

    def overwrite(self, page="v2"):
        return self.world.up(self.rebuild(page), overwrite_files=self.path)

    def folder(self):
        return self.world.folder() / os.path.relpath(self.path, "/app")

    def files(self):
        return files_in(self.folder())


@pytest.fixture(params=LAYOUTS)
def site(request, world):
    return Site(world, *LAYOUTS[request.param])


def test_unchanged_data_are_not_named(world, site):
    site.begin()
    assert is_unchanged(world.up(site.clone))
    assert is_unchanged(world.up(site.laptop))
    assert not problems(world)
    world.down()
    assert not world.up(site.laptop).warnings
    assert site.files() == FIRST


def test_a_change_arrives_where_no_container_has_written(world, site):
    site.begin()
    for page in ("v2", "v3"):
        assert not world.up(site.rebuild(page)).warnings
        assert site.files() == SECOND | {"page": page}
    assert is_unchanged(world.up(site.laptop))
    world.rollback()
    assert site.files() == SECOND


def test_a_restart_brings_the_change_too(world):
    site = Site(world, *LAYOUTS["ignored"])
    site.begin()
    act(world, site.rebuild())
    assert site.files() == SECOND


@pytest.mark.parametrize("written", [{"page": "program"}, {"old": None}], ids=["changed", "deleted"])
def test_a_write_after_the_check_fails_the_update(world, monkeypatch, written):
    site = Site(world, *LAYOUTS["ignored"])
    site.begin()
    write_at_next_start(monkeypatch, site.folder(), written)
    world.up(site.rebuild())
    assert world.cluster.service("shop_web").update_status.failed
    assert site.files() == {path: text for path, text in (FIRST | written).items() if text}
    assert "large data at /app" in world.refusal(site.laptop)


def test_a_copy_of_what_containers_have_written_is_no_change(world, site):
    site.begin()
    (site.folder() / "dump").write_text("rows")
    shutil.copy2(site.folder() / "dump", site.laptop.folder / "dist")
    response = world.up(site.laptop)
    assert is_unchanged(response)
    assert not response.warnings


def test_a_large_live_database_stays_and_is_no_conflict(world):
    laptop = world.checkout("laptop", {"code": "v1", "db": DATABASE}, ["db*"])
    make_large(laptop.folder / "db")
    world.up(laptop)
    world.write({"db-wal": "orders"})
    change(laptop.folder, {"db-wal": "trial"})
    (warning,) = world.up(laptop.edit({"code": "v2"})).warnings
    assert "keeps its database /app/db" in warning
    assert world.files() == {"code": "v2", "db": LARGE, "db-wal": "orders"}


def test_large_data_of_a_read_only_mount_are_refused_with_a_line_that_works(world):
    laptop = world.checkout("laptop", {"code": "v1"}, ["media"], ".:/app:ro")
    make_large(laptop.folder / "media/video")
    assert "'x-files: checkout'" in world.refusal(laptop)
    laptop.compose({"web": {"volumes": [bind(".", "/app", "checkout", read_only=True)]}})
    world.up(laptop)
    assert world.files() == {"code": "v1", "media/video": LARGE}


def test_a_change_of_written_data_is_refused_until_its_path_is_overwritten(world, site):
    site.begin()
    (site.folder() / "photo").write_text("of a visitor")
    assert f"--overwrite-files={site.path}' " in world.refusal(site.rebuild())
    world.refusal(site.laptop, overwrite_files="*")
    assert site.files()["page"] == "v1"
    with pytest.raises(ClientError, match="as a whole"):
        world.up(site.laptop, overwrite_files=f"{site.path}/page")
    assert not site.overwrite().warnings
    assert site.files() == SECOND
    assert "of a visitor" in set_aside(world).values()
    assert is_unchanged(world.up(site.laptop))
    assert not problems(world)


def test_a_failed_release_takes_its_upload_with_it(world, site):
    site.begin()
    site.overwrite(BROKEN)
    assert site.files() == FIRST
    site.overwrite()
    assert site.files() == SECOND


def test_a_rollback_undoes_uploads_and_leaves_what_was_added(world, site):
    site.begin()
    site.overwrite()
    site.overwrite("v3")
    (site.folder() / "photo").write_text("new")
    world.client.connection.call(lambda stub: stub.RollbackStack, RollbackStackRequest(id="shop", revision=1))
    world.cluster.run(120)
    assert site.files() == {**FIRST, "photo": "new"}
    assert not problems(world)


@pytest.mark.parametrize("written", ["page", "page-wal"])
def test_a_rollback_leaves_and_names_an_upload_that_was_written(world, site, written):
    site.begin()
    site.overwrite()
    (site.folder() / written).write_text("rows")
    assert f"large data at {site.path} stay" in " ".join(world.rollback().warnings)
    assert site.files() == {**SECOND, written: "rows"}


@pytest.mark.parametrize("layout", ["ignored", "next to code"])
def test_a_failed_release_in_which_a_folder_has_grown_is_undone(world, layout):
    site = Site(world, *LAYOUTS[layout])
    world.up(site.laptop)
    site.overwrite(BROKEN)
    assert site.files() == {"page": "v1", "old": "a"}


@pytest.mark.parametrize("written", [{}, {"log": "line"}], ids=["unwritten", "written"])
def test_a_folder_that_has_grown_is_uploaded_on_request(world, site, written):
    world.up(site.laptop)
    world.write(written)
    has_git = (site.laptop.folder / ".git").exists()
    world.up(site.rebuild(), overwrite_files=site.path if has_git else "/app/video")
    assert site.files().items() >= SECOND.items()
    assert "old" not in site.files()
    assert is_unchanged(world.up(site.laptop))
    assert not problems(world)


@pytest.mark.parametrize("moves", [1, 4])
def test_an_interrupted_exchange_is_finished_or_undone(world, monkeypatch, moves):
    site = Site(world, *LAYOUTS["ignored"])
    site.begin()
    move_to, calls = FolderFiles.move_to, []

    def fail_once(*arguments):
        calls.append(arguments)
        if len(calls) == moves + 1:
            raise OSError("the disk has failed")
        move_to(*arguments)

    monkeypatch.setattr(FolderFiles, "move_to", fail_once)
    site.overwrite()
    assert len(calls) > moves
    assert site.files() in (FIRST, SECOND)
