"""A deploy applies all of the checkout's changes, or changes nothing."""

import os
import shutil

import pytest
from swarm_api.releases import Release
from swarm_manager.errors import UnavailableError

from tests.unit.project_folders.world import (
    BROKEN,
    DATABASE,
    bind,
    is_unchanged,
    set_aside,
    write_at_next_start,
)

pytestmark = [pytest.mark.long, pytest.mark.rest]
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="it gives files to other users")
written_or_not = pytest.mark.parametrize("written", [{}, {"log": "line"}], ids=["unwritten", "written"])


def written_site(world, **keys):
    laptop = world.checkout("laptop", {"site/page": "v1", "site/conf": "v1"}, [], "./site:/app", **keys)
    world.up(laptop)
    world.write({"log": "line"})
    return laptop


def chown_all(folder, uid):
    for path in (folder, *folder.rglob("*")):
        os.chown(path, uid, uid)


@pytest.mark.parametrize("replicas", [1, 2])
def test_a_conflict_after_the_check_fails_the_update_and_the_old_release_serves(world, monkeypatch, replicas):
    laptop = written_site(world, scale=replicas)
    write_at_next_start(monkeypatch, world.folder(), {"conf": "program"})
    world.up(laptop.edit({"site/page": "v2", "site/conf": "v2"}))
    assert world.cluster.service("shop_web").update_status.failed
    assert len(world.cluster.running("shop_web")) == replicas
    assert world.files() == {"page": "v1", "conf": "program", "log": "line"}
    assert "/app/conf" in world.refusal(laptop)
    world.up(laptop, overwrite_files="*")
    assert world.files() == {"page": "v2", "conf": "v2", "log": "line"}


def test_a_rollback_goes_on_and_names_what_stays(world):
    laptop = written_site(world)
    world.up(laptop.edit({"site/page": "v2", "site/conf": "v2"}))
    world.write({"conf": "program"})
    assert "/app/conf" in " ".join(world.rollback().warnings)
    assert not world.cluster.service("shop_web").update_status.failed
    assert world.files() == {"page": "v1", "conf": "program", "log": "line"}


def test_before_finalize_a_conflict_is_a_warning_and_its_task_heals_afterwards(world, monkeypatch):
    laptop = written_site(world)
    world.write({"conf": "program"})
    with monkeypatch.context() as earlier:
        earlier.setattr("swarm_manager.core.data.file_conflicts.cluster_version", lambda _: Release(0, 7))
        (warning,) = world.up(laptop.edit({"site/page": "v2", "site/conf": "v2"})).warnings
    assert "'x-files: cluster'" in warning
    world.client.services.edit("shop_web", lambda spec: setattr(spec.task, "force_update", 1))
    world.cluster.run(120)
    assert not world.cluster.service("shop_web").update_status.failed
    assert world.files() == {"page": "v2", "conf": "program", "log": "line"}


def test_a_silent_node_refuses_only_a_change_that_no_key_settles(world, monkeypatch):
    laptop = written_site(world)

    def fail(*_):
        raise UnavailableError("The node does not answer.")

    monkeypatch.setattr("tests.unit.container_logs.preview", fail)
    assert is_unchanged(world.up(laptop))
    assert "has not said" in world.refusal(laptop.edit({"site/page": "v2"}))
    laptop.compose({"web": {"volumes": [bind("./site", "/app", "checkout")]}})
    world.up(laptop)
    assert world.files()["page"] == "v2"


def test_a_live_database_holds_back_no_other_file(world):
    laptop = world.checkout("laptop", {"data/db": DATABASE, "data/conf": "v1"}, ["data"], "./data:/app")
    world.up(laptop)
    world.write({"db": f"{DATABASE}orders"})
    (warning,) = world.up(laptop.edit({"data/db": f"{DATABASE}trial", "data/conf": "v2"})).warnings
    assert "keeps its database /app/db" in warning
    assert world.files() == {"db": f"{DATABASE}orders", "conf": "v2"}


def test_a_file_in_the_place_of_a_folder_that_containers_have_filled_is_refused(world):
    laptop = world.checkout("laptop", {"tool/code": "v1"}, [])
    world.up(laptop)
    world.write({"tool/cache": "a"})
    assert "/app/tool" in world.refusal(laptop.edit({"tool": None}).edit({"tool": "v2"}))


@written_or_not
@pytest.mark.parametrize("ignored", [["site/old"], ["site/*", "!.gitkeep"], ["site"]])
def test_an_ignored_file_that_the_only_checkout_deletes_goes(world, written, ignored):
    files = {"site/.gitkeep": "", "site/page": "v1", "site/old": "a"}
    laptop = world.checkout("laptop", files, ignored, "./site:/app")
    world.up(laptop)
    world.write(written)
    world.up(laptop.edit({"site/old": None}))
    assert world.files() == {".gitkeep": "", "page": "v1", **written}
    assert not written or set_aside(world) == {"old": "a"}
    world.rollback()
    assert world.files()["old"] == "a"


def test_the_only_checkout_deletes_no_data(world):
    data = {"conf": "first", "db": DATABASE, "media/photo": "a"}
    laptop = world.checkout("laptop", {"code": "v1", **data}, ["conf", "db", "media", "made"])
    world.up(laptop)
    written = {"conf": "program", "made": "program"}
    world.write(written)
    world.up(laptop.edit({"made": "program"}))
    assert not world.up(laptop.edit(dict.fromkeys(["conf", "db", "media", "made"]))).warnings
    assert world.files() == {"code": "v1", **data, **written}


def test_a_containers_file_that_was_committed_and_deleted_is_a_conflict(world):
    laptop = written_site(world)
    world.up(laptop.edit({"site/log": "line"}))
    assert "/app/log" in world.refusal(laptop.edit({"site/log": None}))
    assert world.files()["log"] == "line"


@needs_root
@written_or_not
def test_a_new_clone_in_the_same_path_never_deletes_or_gives_away_what_it_has_found(world, written):
    first = world.checkout("workspace", {"site/code": "v1", "site/key": "secret"}, ["key"], "./site:/app")
    world.up(first)
    world.write(written)
    shutil.rmtree(first.folder)
    clone = world.checkout("workspace", {"site/code": "v2"}, ["key"], "./site:/app")
    os.utime(clone.folder / "site/code", (2_000_000_000, 2_000_000_000))
    chown_all(clone.folder / "site", 1001)
    world.up(clone)
    assert is_unchanged(world.up(clone))
    assert world.files() == {"code": "v2", "key": "secret", **written}
    assert world.folder().stat().st_uid == 0


@needs_root
@written_or_not
def test_a_chown_in_the_only_checkout_arrives_and_a_failed_release_takes_it_back(world, written):
    laptop = world.checkout("laptop", {"site/code": "v1", "site/lib/util": "v1"}, [], "./site:/app")
    world.up(laptop)
    world.write(written)
    paths = ["", "code", "lib", "lib/util", *written]
    chown_all(laptop.folder / "site", 1000)
    world.up(laptop.edit({"site/code": BROKEN}))
    assert {(world.folder() / path).stat().st_uid for path in paths} == {0}
    assert not world.up(laptop.edit({"site/code": "v2"})).warnings
    assert {(world.folder() / path).stat().st_uid for path in paths} == {1000}
    assert is_unchanged(world.up(laptop))


@needs_root
def test_an_owner_that_a_container_has_set_stays(world):
    laptop = written_site(world)
    os.chown(world.folder() / "conf", 999, 999)
    chown_all(laptop.folder / "site", 1000)
    world.up(laptop)
    assert [(world.folder() / path).stat().st_uid for path in ("page", "conf")] == [1000, 999]
