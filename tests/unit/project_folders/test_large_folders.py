"""Data that do not fit into a deploy: uploaded once, named when they change, and replaced on request."""

import os

import pytest
from swarm_api.client.errors import ClientError
from swarm_api.control_pb2 import RollbackStackRequest
from swarm_worker.volumes.folder_files import FolderFiles

from tests.unit.project_folders.world import BROKEN, LARGE, files_in, is_unchanged, make_large, problems, set_aside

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


def test_a_change_is_named_until_its_path_is_overwritten(world, site):
    site.begin()
    (site.folder() / "photo").write_text("of a visitor")
    response = world.up(site.rebuild())
    assert is_unchanged(response)
    assert "--overwrite-files=PATH" in response.warnings[0]
    assert site.path in problems(world)["files_not_applied"]
    world.up(site.laptop, overwrite_files="*")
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
    world.rollback()
    assert site.files() == {**SECOND, written: "rows"}
    assert world.not_applied() == {site.path}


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
