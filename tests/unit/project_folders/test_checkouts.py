"""The rule of docs/reference/project-files.md, from a checkout to the files that a container has."""

import os
import shutil
import sys

import pytest
from swarm_api.client.errors import ClientError
from swarm_api.compose.convert import convert
from swarm_api.compose.selection import selected
from swarm_api.node_volumes_pb2 import MountSources
from swarm_api.project import deploy
from swarm_api.types_pb2 import TASK_STATE_FAILED

from tests.unit.project_folders.test_declared_folders import copies
from tests.unit.project_folders.world import (
    BROKEN,
    DATABASE,
    bind,
    change,
    is_unchanged,
    make_large,
    problems,
    set_aside,
)

pytestmark = [pytest.mark.long, pytest.mark.rest]
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="it gives files to other users")
written_or_not = pytest.mark.parametrize("written", [{}, {"log": "line"}], ids=["unwritten", "written"])


@written_or_not
def test_a_clone_restarts_nothing_and_leaves_what_git_ignores(world, written):
    ignored, data = ["acl", "pages/"], {"acl": "closed", "pages/one": "private"}
    laptop = world.checkout("laptop", {"code": "v1", **data}, ignored)
    world.up(laptop)
    world.write(written)
    clone = world.checkout("clone", {"code": "v1"}, ignored)
    assert is_unchanged(world.up(clone))
    assert not world.up(clone.edit({"code": "v2"})).warnings
    assert world.files() == {"code": "v2", **data, **written}
    assert is_unchanged(world.up(laptop.edit({"code": "v2"})))


@written_or_not
@pytest.mark.parametrize("placeholder", [{}, {"data/.gitkeep": ""}, {"data/README": "about"}])
def test_a_clone_without_a_mounted_folder_says_nothing_of_it(world, written, placeholder):
    ignored = ["data/*", "!.gitkeep", "!README"]
    world.up(world.checkout("laptop", {"data/rows": "50", **placeholder}, ignored, "./data:/app"))
    world.write(written)
    assert is_unchanged(world.up(world.checkout("clone", placeholder, ignored, "./data:/app")))
    assert world.files()["rows"] == "50"


@written_or_not
def test_a_clone_leaves_a_folder_inside_another_where_it_is(world, written):
    checkouts = [world.checkout("laptop", {"code": "v1", "data/rows": "50"}, ["data"])]
    checkouts.append(world.checkout("clone", {"code": "v1"}, ["data"]))
    for checkout in checkouts:
        checkout.compose({"web": {"volumes": [".:/app"]}, "db": {"volumes": ["./data:/data"]}})
    world.up(checkouts[0])
    world.write(written, "/app/data")
    assert is_unchanged(world.up(checkouts[1]))
    world.down()
    world.up(checkouts[1])
    assert world.files("/data", "db") == {"rows": "50", **written}


def test_a_clone_leaves_a_database_that_is_mounted_as_a_file(world):
    world.up(world.checkout("laptop", {"db": DATABASE}, ["db"], "./db:/app"))
    clone = world.checkout("clone", {}, ["db"], "./db:/app")
    assert is_unchanged(world.up(clone))
    world.down()
    world.up(clone)
    assert world.files() == {"db": DATABASE}


@pytest.mark.parametrize("others", [1, 60])
def test_read_only_copies_keep_the_ignored_files_of_another_checkout(world, others):
    tracked = {f"conf/{number}": "a" for number in range(others)}
    laptop = world.checkout("laptop", tracked | {"conf/acl": "closed", "conf/old": "b"}, ["acl", "old"], "./conf:/c:ro")
    world.up(laptop)
    assert not is_unchanged(world.up(laptop.edit({"conf/old": None})))
    clone = world.checkout("clone", tracked, ["acl", "old"], "./conf:/c:ro")
    assert is_unchanged(world.up(clone))
    assert not is_unchanged(world.up(clone, overwrite_files=["/c/acl"]))


@pytest.mark.parametrize("ignored", [None, []], ids=["without git", "with git"])
def test_a_deleted_page_is_named_in_the_plan_and_can_be_got_back(world, ignored):
    laptop = world.checkout("laptop", {"index": "a", "old.pdf": "b"}, ignored)
    world.up(laptop)
    world.write({"log": "line"})
    plan = " ".join(world.up(laptop.edit({"index": "new", "old.pdf": None}), dry_run=True).notes)
    assert "changed: /app/index." in plan
    assert "removed: /app/old.pdf." in plan
    world.up(laptop)
    assert world.files() == {"index": "new", "log": "line"}
    assert set_aside(world) == {"old.pdf": "b"}


@pytest.mark.parametrize("flag", ["*", "/app/conf"])
def test_a_conflict_is_refused_until_the_flag_applies_it_once(world, flag):
    laptop = world.checkout("laptop", {"conf": "first"}, [])
    world.up(laptop)
    world.write({"conf": "program"})
    laptop.edit({"conf": "mine", "new": "a"})
    for _ in range(2):
        assert "changes /app/conf, where" in world.refusal(laptop)
    assert world.files() == {"conf": "program"}
    assert not world.up(laptop, overwrite_files=[flag]).warnings
    assert (world.files()["conf"], set_aside(world), problems(world)) == ("mine", {"conf": "program"}, {})
    world.write({"conf": "program again"})
    world.refusal(laptop.edit({"conf": "mine again"}))
    assert world.files()["conf"] == "program again"


@pytest.mark.parametrize("path", ["conf", "/elsewhere"])
def test_a_path_to_overwrite_must_be_in_a_folder(world, path):
    with pytest.raises(ClientError, match="cannot be overwritten"):
        world.up(world.checkout("laptop", {"conf": "a"}), overwrite_files=[path])


def test_an_ignored_database_is_the_clusters_from_the_start(world):
    world.up(world.checkout("laptop", {"db": f"{DATABASE}50"}, ["db*"], scale=3))
    assert len({task.node_id for task in world.cluster.tasks("shop_web")}) == 1
    colleague = world.checkout("colleague", {"db": f"{DATABASE}1", "db-wal": "test"}, ["db*"], scale=3)
    assert "/app/db, /app/db-wal" in world.refusal(colleague)
    assert world.files() == {"db": f"{DATABASE}50"}
    world.up(colleague.edit({"db": None, "db-wal": None}))
    assert (world.files(), problems(world)) == ({"db": f"{DATABASE}50"}, {})


@needs_root
@written_or_not
def test_owners_are_set_once(world, written):
    for name, uid in (("laptop", 1000), ("clone", 1001)):
        checkout = world.checkout(name, {"work/old": name, f"work/{name}/new": "a"}, [], "./work:/app")
        for path in (checkout.folder / "work", *checkout.folder.glob("work/**/*")):
            os.chown(path, uid, uid)
        world.up(checkout)
        world.write(written)
    assert {(world.folder() / path).stat().st_uid for path in ("", "old", "clone", "clone/new")} == {1000}


@needs_root
@written_or_not
@pytest.mark.parametrize("name", ["laptop", "clone"])
def test_a_new_file_keeps_the_owner_that_it_was_given(world, written, name):
    laptop = world.checkout("laptop", {"work/old": "a"}, [], "./work:/app")
    world.up(laptop)
    world.write(written)
    checkout = laptop if name == "laptop" else world.checkout(name, {"work/old": "a"}, [], "./work:/app")
    (checkout.folder / "work/uploads").mkdir()
    chosen = ("key", "uploads", "uploads/logo")
    for path in ("key", "uploads/logo", "other"):
        (checkout.folder / "work" / path).write_text("b")
    for path in chosen:
        os.chown(checkout.folder / "work" / path, 1001, 1001)
    world.up(checkout)
    assert [(world.folder() / path).stat().st_uid for path in (*chosen, "other")] == [1001, 1001, 1001, 0]


@needs_root
@written_or_not
@pytest.mark.parametrize(
    ("name", "paths", "owner"),
    [
        ("laptop", ["key"], (0, 1001)),
        ("clone", ["key"], (0, 1001)),
        ("laptop", ["key", "old"], (1001, 1001)),
        ("laptop", ["key", "old", ""], (1001, 1001)),
    ],
)
def test_a_new_key_keeps_its_group_and_an_owner_that_old_files_got_too(world, written, name, paths, owner):
    laptop = world.checkout("laptop", {"work/old": "a"}, [], "./work:/app")
    world.up(laptop)
    world.write(written)
    checkout = laptop if name == "laptop" else world.checkout(name, {"work/old": "a"}, [], "./work:/app")
    (checkout.folder / "work/key").write_text("b")
    for path in paths:
        os.chown(checkout.folder / "work" / path, *owner)
    world.up(checkout)
    key = (world.folder() / "key").stat()
    assert (key.st_uid, key.st_gid) == owner


@needs_root
def test_read_only_files_keep_their_owner_in_another_users_clone(world):
    for name, uid in (("laptop", 1000), ("clone", 1001)):
        checkout = world.checkout(name, {"conf/old": "a", f"conf/{name}": "b"}, [], "./conf:/c:ro")
        for path in checkout.folder.glob("conf/*"):
            os.chown(path, uid, uid)
        world.up(checkout)
    assert {file.target.uid for file in world.cluster.service("shop_web").spec.task.container.configs} == {"1000"}


def test_times_and_links_arrive_and_a_time_is_no_change(world):
    laptop = world.checkout("laptop", {"page": "a"}, [])
    os.utime(laptop.folder / "page", (1580000000, 1580000000))
    (laptop.folder / "latest").symlink_to("page")
    world.up(laptop)
    assert (world.folder() / "page").stat().st_mtime == 1580000000
    assert str((world.folder() / "latest").readlink()) == "page"
    assert is_unchanged(world.up(laptop.edit({"page": "a", ".git/refs/tags/v1": "0"})))


@written_or_not
def test_a_local_environment_blocks_and_restarts_nothing(world, written):
    laptop = world.checkout("laptop", {"code": "v1"}, ["env"])
    world.up(laptop)
    world.write(written)
    make_large(laptop.folder / "env/library")
    (laptop.folder / "env/bin").mkdir()
    (laptop.folder / "env/bin/python").symlink_to(sys.executable)
    response = world.up(laptop)
    assert is_unchanged(response)
    assert "/app/env stays as the cluster has it" in response.warnings[0]
    world.up(laptop.edit({"code": "v2"}))
    assert world.files() == {"code": "v2", **written}


@pytest.mark.parametrize("ignored", [None, ["data"]], ids=["without git", "with git"])
def test_a_large_folder_is_uploaded_first_unless_a_node_has_its_path(world, ignored):
    placement = {"placement": {"constraints": ["node.hostname==n2"]}}
    laptop = world.checkout("laptop", {"data/rows": "50"}, ignored, "./data:/app", deploy=placement)
    make_large(laptop.folder / "data/log")
    request = convert(world.project(laptop), "shop", can_upload=True).request
    upload = world.client.stacks.deploy(request).upload
    assert (upload.node, upload.is_whole) == ("n2", True)
    assert not world.cluster.snapshot.services
    world.cluster.allow_privileged()
    world.cluster.nodes.mount_sources["n2"] = MountSources(paths=[str(laptop.folder / "data")])
    world.up(laptop)
    assert world.cluster.service("shop_web").spec.task.container.mounts[0].source == str(laptop.folder / "data")


@pytest.mark.parametrize("replicas", [1, 3])
def test_a_failed_release_takes_its_files_with_it(world, replicas):
    laptop = world.checkout("laptop", {"code": "v1", "old": "a"}, [], scale=replicas)
    world.up(laptop)
    world.write({"upload": "photo"})
    world.up(laptop.edit({"code": BROKEN, "old": None, "new": "b"}))
    assert world.cluster.service("shop_web").update_status.failed
    assert len(world.cluster.running("shop_web")) == replicas
    assert world.files() == {"code": "v1", "old": "a", "upload": "photo"}
    world.up(laptop.edit({"code": "v3"}))
    assert world.files() == {"code": "v3", "new": "b", "upload": "photo"}


@pytest.mark.parametrize("ignored", [None, ["data"]], ids=["without git", "with git"])
def test_only_down_with_volumes_deletes_files_that_were_moved(world, ignored):
    laptop = world.checkout("laptop", {"data/paper": "thesis"}, ignored, "./data:/app")
    world.up(laptop)
    for _ in range(2):
        world.down()
        world.up(laptop.edit({"data": None}))
        assert world.files() == {"paper": "thesis"}
    world.down()
    world.down(as_project=True, remove_volumes=True)
    assert not world.cluster.snapshot.configs


def test_down_keeps_nothing_that_git_has(world):
    world.up(world.checkout("laptop", {"code": "v1"}, []))
    world.down()
    assert not world.cluster.snapshot.configs


def test_replicas_that_have_split_a_folder_are_a_problem(world):
    world.up(
        world.checkout("laptop", {"orders": ""}, [], deploy={"replicas": 2, "placement": {"max_replicas_per_node": 1}})
    )
    for replica in (0, 1):
        change(world.folder(replica=replica), {"orders": str(replica)})
    world.cluster.run(120)
    assert problems(world).keys() == {"folder_split"}


@written_or_not
def test_a_request_need_not_describe_its_writable_folders(world, written):
    laptop = world.checkout("laptop", {"code": "v1"}, [])
    world.up(laptop)
    world.write(written)
    request = convert(world.project(laptop.edit({"code": "v2"})), "shop").request
    request.ClearField("sent_folders")
    world.client.stacks.deploy(request)
    world.cluster.run(120)
    assert world.files() == {"code": "v2", **written}


def test_the_files_of_an_earlier_release_are_not_a_rollback(world):
    clone = world.checkout("clone", {"site/code": "v1"}, ["acl"], "./site:/app")
    world.up(clone)
    world.write({"log": "line"})
    world.up(world.checkout("laptop", {"site/code": "v1", "site/acl": "closed"}, ["acl"], "./site:/app"))
    world.down()
    world.up(clone)
    assert world.files()["acl"] == "closed"


@written_or_not
def test_a_file_that_was_only_taken_out_of_git_stays(world, written):
    world.up(world.checkout("laptop", {"code": "v1", "acl": "closed"}, []))
    world.write(written)
    world.up(world.checkout("clone", {"code": "v1"}, ["acl"]))
    assert world.files()["acl"] == "closed"


def test_what_another_checkouts_ignored_folder_replaces_is_named_and_comes_back(world):
    world.up(world.checkout("laptop", {"media/photo": "a"}, ["media"]))
    assert "/app/media/photo" in world.up(world.checkout("colleague", {"media/test": "b"}, ["media"])).warnings[0]
    world.write({"media/upload": "c"})
    world.rollback()
    assert world.files().keys() >= {"media/photo", "media/upload"}


def test_a_failed_release_undoes_its_overwrite(world):
    laptop = world.checkout("laptop", {"conf": "open"}, [])
    world.up(laptop)
    world.write({"conf": "closed"})
    world.up(laptop.edit({"conf": BROKEN}), overwrite_files=["/app/conf"])
    assert world.files() == {"conf": "closed"}


def test_a_rollback_leaves_what_was_written_after_an_overwrite(world):
    laptop = world.checkout("laptop", {"db": f"{DATABASE}first"}, ["db"])
    world.up(laptop)
    world.up(laptop.edit({"db": f"{DATABASE}mine"}), overwrite_files=["/app/db"])
    world.write({"db-wal": "rows"})
    world.rollback()
    assert world.files() == {"db": f"{DATABASE}mine", "db-wal": "rows"}


def test_a_large_database_is_uploaded_with_its_journal_and_an_environment_is_not(world):
    laptop = world.checkout("laptop", {"db": DATABASE, "db-wal": "rows", "env/bin/tool": ""}, ["db*", "env"])
    make_large(laptop.folder / "db")
    make_large(laptop.folder / "env/library")
    (laptop.folder / "env/bin/python").symlink_to(sys.executable)
    (sent,) = convert(world.project(laptop), "shop", can_upload=True).request.sent_folders
    assert {one.path: one.is_data for one in sent.listing.checkout.left_out} == {
        b"db": True,
        b"db-wal": True,
        b"env": False,
    }


def test_moved_files_outlast_a_pruned_service(world):
    laptop = world.checkout("laptop", {"data/paper": "thesis"}, ["data"], "./data:/app")
    world.up(laptop)
    laptop.compose({"other": {}})
    world.up(laptop, prune=True)
    world.up(world.checkout("clone", {}, ["data"], "./data:/app"))
    assert world.files() == {"paper": "thesis"}


@pytest.mark.parametrize("others", [1, 60])
def test_ignored_read_only_files_outlast_a_down(world, others):
    tracked = {f"conf/{number}": "a" for number in range(others)}
    world.up(world.checkout("laptop", tracked | {"conf/acl": "closed"}, ["acl"], "./conf:/c:ro"))
    request = convert(world.project(world.checkout("clone", tracked, ["acl"], "./conf:/c:ro")), "shop").request
    for _ in range(3):
        world.client.stacks.deploy(request)
        files = world.cluster.service("shop_web").spec.task.container.configs
        assert any(b"closed" in world.cluster.snapshot.configs[file.config_id].spec.data for file in files)
        world.down()
    world.down(as_project=True, remove_volumes=True)
    assert not world.cluster.snapshot.configs


@pytest.mark.parametrize("update", [{}, {"failure_action": "pause"}])
def test_a_broken_release_never_seems_to_work_with_the_earlier_files(world, update):
    laptop = world.checkout("laptop", {"code": "v1"}, [], deploy={"replicas": 2, "update_config": update})
    world.up(laptop)
    world.write({"log": "line"})
    laptop.edit({"code": BROKEN})
    for _ in range(3):
        world.up(laptop)
        assert world.files()["code"] == "v1"
    world.up(laptop.edit({"code": "v2"}))
    assert (world.files()["code"], len(world.cluster.running("shop_web"))) == ("v2", 2)


@written_or_not
def test_an_ignored_file_of_a_failed_release_is_not_kept(world, written):
    laptop = world.checkout("laptop", {"code": "v1"}, ["local"])
    world.up(laptop)
    world.write(written)
    world.up(laptop.edit({"local": BROKEN}))
    world.up(laptop.edit({"code": "v2", "local": None}))
    assert world.files() == {"code": "v2", **written}


def test_replicas_that_get_a_database_all_at_once_share_it(world):
    laptop = world.checkout(
        "laptop", {"code": "v1"}, ["db"], deploy={"replicas": 3, "update_config": {"parallelism": 0}}
    )
    world.up(laptop)
    world.up(laptop.edit({"db": DATABASE}))
    assert problems(world) == {}


def test_another_try_restarts_a_fellow_that_ran_with_the_earlier_files(world):
    laptop = world.checkout("laptop", {"code": "v1"}, [])
    web = {"volumes": [".:/app"], "scale": 2, "restart": "on-failure"}
    laptop.compose({"web": web, "jobs": {"volumes": [".:/app"], "image": "jobs"}})
    world.up(laptop)
    world.write({"log": "line"})
    world.cluster.end_image("app", TASK_STATE_FAILED)
    world.up(laptop.edit({"code": "v2"}))
    assert world.files(service="jobs")["code"] == "v1"
    (earlier,) = world.cluster.running("shop_jobs")
    for worker in world.workers.values():
        worker.broken_images.clear()
    world.up(laptop)
    assert world.files(service="jobs")["code"] == "v2"
    assert world.cluster.running("shop_jobs")[0].id != earlier.id


def test_a_written_folder_that_was_never_in_git_is_named_when_it_goes(world):
    laptop = world.checkout("laptop", {"code": "v1"}, [])
    change(laptop.folder, {"plugin/page": "a"})
    world.up(laptop)
    world.write({"plugin/cache": "b"})
    assert "keeps /app/plugin/page" in world.up(laptop.edit({"plugin": None})).notes[0]
    world.up(laptop, overwrite_files=["/app/plugin"])
    assert world.files() == {"code": "v1", "plugin/cache": "b"}


def up_only(world, checkout, service, **options):
    deploy(world.client, selected(world.project(checkout), [service], with_dependencies=False), **options)
    world.cluster.run(120)


@pytest.mark.parametrize("mode", ["replicated", "replicated-job"])
def test_a_fellows_failure_or_scaling_does_not_undo_a_partial_deploy(world, mode):
    services = {"web": {"volumes": [".:/app"]}, "jobs": {"volumes": [".:/app"], "deploy": {"mode": mode}}}
    laptop, clone = (world.checkout(name, {"code": "v1"}, ["acl"]) for name in ("laptop", "clone"))
    laptop.compose(services)
    clone.compose(services)
    world.up(laptop)
    world.write({"log": "line"})
    up_only(world, laptop.edit({"code": "v2", "acl": "closed"}), "web")
    world.client.services.edit("shop_jobs", lambda spec: spec.annotations.labels.update(note="a later version"))
    up_only(world, clone.edit({"code": BROKEN}), "jobs")
    assert world.files() == {"code": "v2", "acl": "closed", "log": "line"}
    assert "keeps /app/acl" in world.up(clone.edit({"code": "v3"})).notes[0]


@written_or_not
def test_a_submodule_that_is_not_checked_out_keeps_its_files(world, written):
    modules = {".gitmodules": '[submodule "theme"]\n\tpath = theme\n'}
    world.up(world.checkout("laptop", modules | {"theme/page": "a"}, []))
    world.write(written)
    clone = world.checkout("clone", modules, [])
    (clone.folder / "theme").mkdir()
    assert is_unchanged(world.up(clone))


@pytest.mark.parametrize("path", ["certs", "certs/key"])
def test_an_ignored_read_only_mount_outlasts_a_down(world, path):
    laptop = world.checkout("laptop", {path: "key"}, ["certs"], "./certs:/c:ro")
    world.up(laptop)
    for checkout in (laptop.edit({"certs": None}), world.checkout("clone", {}, ["certs"], "./certs:/c:ro")):
        world.down()
        world.up(checkout)
        (file,) = world.cluster.service("shop_web").spec.task.container.configs
        assert world.cluster.snapshot.configs[file.config_id].spec.data == b"key"


def test_a_name_that_is_not_utf_8_arrives(world):
    files = {os.fsdecode(b"caf\xe9"): "a"}
    world.up(world.checkout("laptop", files, []))
    assert world.files() == files


def test_an_automatic_rollback_takes_the_files_back_from_a_fellow_too(world):
    laptop = world.checkout("laptop", {"code": "v1"}, [])
    web = {"volumes": [".:/app"], "deploy": {"update_config": {"failure_action": "rollback"}}}
    laptop.compose({"web": web, "front": {"volumes": [".:/app:ro"], "scale": 0}})
    world.up(laptop)
    world.write({"log": "line"})
    world.up(laptop.edit({"code": BROKEN}))
    assert world.files()["code"] == "v1"


def test_an_ignored_read_only_file_of_a_failed_release_is_not_kept(world):
    laptop, clone = (
        world.checkout(name, {"conf/main": "a"}, ["local"], "./conf:/c:ro") for name in ("laptop", "clone")
    )
    world.up(laptop)
    world.cluster.end_image("bad", TASK_STATE_FAILED)
    laptop.compose({"web": {"image": "bad", "volumes": ["./conf:/c:ro"]}})
    world.up(laptop.edit({"conf/local": "open"}))
    world.up(clone)
    assert [file.target.name for file in world.cluster.service("shop_web").spec.task.container.configs] == ["/c/main"]


def test_no_file_is_overwritten_under_a_service_that_runs_on(world):
    laptop = world.checkout("laptop", {"db": DATABASE}, ["db"])
    laptop.compose({"web": {"volumes": [".:/app"]}, "jobs": {"volumes": [".:/app"]}})
    world.up(laptop)
    with pytest.raises(ClientError, match="shop_jobs may have the files open"):
        up_only(world, laptop, "web", overwrite_files=["/app/db"])


def test_bytecode_does_not_keep_a_package_from_becoming_a_file(world):
    laptop = world.checkout("laptop", {"tool/code": "v1"}, [])
    world.up(laptop)
    world.write({"log": "line", "tool/__pycache__/code": "compiled"})
    world.up(laptop.edit({"tool": None}).edit({"tool": "v2"}))
    assert world.files() == {"tool": "v2", "log": "line"}


def test_no_consent_gives_up_a_written_folder_for_a_path_that_no_node_has(world):
    laptop = world.checkout("laptop", {"code": "v1"}, [])
    world.cluster.allow_privileged()
    world.up(laptop)
    world.write({"log": "line"})
    make_large(laptop.folder / "video")
    laptop.compose({"web": {"volumes": [".:/app", "/srv/logs:/logs"]}})
    with pytest.raises(ClientError, match="cannot be sent and no node has it"):
        world.up(laptop.edit({}), allow_mount_changes=True)


@written_or_not
def test_without_git_the_patterns_keep_what_another_checkout_has_sent(world, written):
    site = {".gitignore": "*.rules\ndist\n", "site/page": "v1", "site/dist/index": "v1"}
    lacking = {"site/access.rules": "closed", "site/dist/old": "a", "site/withdrawn": "b"}
    world.up(world.checkout("copy", site | lacking, None, "./site:/app"))
    world.write(written)
    world.up(world.checkout("tarball", site, None, "./site:/app"))
    assert world.files() == {"page": "v1", "dist/index": "v1", "access.rules": "closed", **written}


@written_or_not
def test_without_git_the_only_checkout_deletes_whatever_its_patterns_say(world, written):
    copy = world.checkout("copy", {".gitignore": "*.rules", "page": "v1", "access.rules": "closed"})
    world.up(copy)
    world.write(written)
    world.up(copy.edit({"access.rules": None}))
    assert world.files() == {"page": "v1", **written}


@written_or_not
def test_a_new_clone_in_the_same_path_keeps_a_key_next_to_a_placeholder(world, written):
    files, patterns = {"certs/.gitkeep": "", "certs/ca.pem": "ca"}, ["certs/*", "!.gitkeep"]
    workspace = world.checkout("workspace", {**files, "certs/prod.key": "secret"}, patterns)
    world.up(workspace)
    world.write(written)
    shutil.rmtree(workspace.folder)
    world.up(world.checkout("workspace", files, patterns))
    assert "certs/prod.key" in world.files()


@written_or_not
def test_a_page_that_stays_next_to_a_placeholder_is_named_with_a_remedy_that_works(world, written):
    files, patterns = {"dist/.gitkeep": "", "dist/index": "v1"}, ["dist/*", "!.gitkeep"]
    world.up(world.checkout("laptop", files | {"dist/offer": "old"}, patterns, "./dist:/app"))
    world.write(written)
    clone = world.checkout("clone", files, patterns, "./dist:/app")
    (note,) = world.up(clone).notes
    assert "keeps /app/offer" in note
    assert "'x-files: checkout'" in note
    clone.compose({"web": {"volumes": [bind("./dist", "/app", "checkout")]}})
    world.up(clone)
    assert "offer" not in world.files()


def test_a_file_of_another_checkout_stays_next_to_a_placeholder(world):
    patterns = ["certs/*", "!.gitkeep"]
    world.up(world.checkout("admin", {"certs/.gitkeep": "", "certs/prod.key": "secret"}, patterns))
    world.up(world.checkout("laptop", {"certs/.gitkeep": "", "certs/dev.key": "test"}, patterns))
    assert "certs/prod.key" in world.files()


@needs_root
def test_a_new_clone_in_the_same_path_keeps_the_owners_of_an_unwritten_folder(world):
    workspace = world.checkout("workspace", {"work/old": "a"}, [], "./work:/app", user="1000")
    for path in ("work", "work/old"):
        os.chown(workspace.folder / path, 1000, 1000)
    world.up(workspace)
    shutil.rmtree(workspace.folder)
    response = world.up(world.checkout("workspace", {"work/old": "a"}, [], "./work:/app", user="1000"))
    assert {(world.folder() / path).stat().st_uid for path in ("", "old")} == {1000}
    assert is_unchanged(response)
    assert response.warnings == [
        "The files at /app keep their owners; to change those, take the project down, and deploy it again."
    ]


@needs_root
def test_the_only_checkout_changes_the_owners_of_an_unwritten_folder_that_follows_it(world):
    laptop = world.checkout("laptop", {"work/old": "a"}, [], bind("./work", "/app", "checkout"))
    world.up(laptop)
    for path in ("work", "work/old"):
        os.chown(laptop.folder / path, 1000, 1000)
    assert not world.up(laptop).warnings
    assert {(world.folder() / path).stat().st_uid for path in ("", "old")} == {1000}


@pytest.mark.parametrize("later", [{}, {"conf": "program again"}])
def test_a_file_that_was_copied_back_and_committed_can_be_edited(world, later):
    laptop = world.checkout("laptop", {"conf": "first"}, [])
    world.up(laptop)
    world.write({"conf": "program"})
    world.up(laptop.edit({"conf": "program"}))
    world.write(later)
    (world.refusal if later else world.up)(laptop.edit({"conf": "edited"}))
    assert world.files() == {"conf": "edited", **later}


@pytest.mark.parametrize("written", [{"db": f"{DATABASE}orders"}, {"db-wal": "orders"}])
def test_a_database_that_a_container_has_changed_is_no_problem_and_needs_its_path(world, written):
    laptop = world.checkout("laptop", {"db": DATABASE, "code": "v1"}, ["db*"])
    world.up(laptop)
    world.write(written)
    assert "/app/db" in world.up(laptop.edit({"db": f"{DATABASE}trial"})).warnings[0]
    assert not problems(world)
    (warning,) = world.up(laptop, overwrite_files="*").warnings
    assert "keeps its database /app/db" in warning
    assert "--overwrite-files=PATH" in warning
    assert world.files() == {"db": DATABASE, "code": "v1", **written}
    world.up(laptop, overwrite_files="/app/db")
    assert world.files() == {"db": f"{DATABASE}trial", "code": "v1"}


@written_or_not
def test_an_ignored_file_that_replaces_another_checkouts_is_named(world, written):
    laptop = world.checkout("laptop", {"code": "v1", "local": "first"}, ["local"])
    world.up(laptop)
    world.write(written)
    assert not world.up(laptop.edit({"local": "login"})).warnings
    (warning,) = world.up(world.checkout("colleague", {"code": "v2", "local": "no login"}, ["local"])).warnings
    assert "ignored /app/local, " in warning


@pytest.mark.parametrize("others", [1, 60], ids=["single files", "archive"])
def test_a_revoked_key_goes_after_the_projects_folder_was_renamed(world, others):
    files = {f"keys/{number}": "a" for number in range(others)} | {"keys/key": "former"}
    world.up(world.checkout("mine", files, ["key"], "./keys:/app:ro"))
    renamed = world.checkout("renamed", files, ["key"], "./keys:/app:ro")
    assert is_unchanged(world.up(renamed))
    assert b"former" in copies(world)
    world.up(renamed.edit({"keys/key": None}))
    assert b"former" not in copies(world)
