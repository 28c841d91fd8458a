"""`x-files` where data come by uploads, or change between read-only copies and a volume."""

import os
import shutil

import pytest
from swarm_api.client.errors import ClientError, PreconditionError
from swarm_api.control_pb2 import RollbackStackRequest
from swarm_worker.volumes.folder_files import FolderFiles

from tests.unit.project_folders.test_declared_folders import LAYOUTS, LargeSite, copies, site, with_key
from tests.unit.project_folders.world import (
    DATABASE,
    LARGE,
    bind,
    change,
    files_in,
    is_unchanged,
    make_large,
    problems,
    set_aside,
)

pytestmark = [pytest.mark.long, pytest.mark.rest]
whole_or_part = pytest.mark.parametrize("layout", ["ignored", "next to code"])


def roll_back_to(world, revision):
    request = RollbackStackRequest(id="shop", revision=revision)
    response = world.client.connection.call(lambda stub: stub.RollbackStack, request)
    world.cluster.run(120)
    return response


def with_fixed_times(checkout):
    for path in (checkout.folder / "site").rglob("*"):
        os.utime(path, (1_700_000_000, 1_700_000_000))
    return checkout


def before_first_move(monkeypatch, action):
    move_to, due = FolderFiles.move_to, [action]

    def move(*arguments, **options):
        if due:
            due.pop()()
        move_to(*arguments, **options)

    monkeypatch.setattr(FolderFiles, "move_to", move)


@whole_or_part
def test_an_upload_touches_only_what_the_checkout_has_changed(world, monkeypatch, layout):
    large = LargeSite(world, *LAYOUTS[layout])
    folder = world.folder() / large.prefix
    (folder / "sessions").mkdir()
    large.write({"old": None})
    during = {"up/photo": "b", "conf": "program"}
    before_first_move(monkeypatch, lambda: change(folder, during))
    large.up({"page": "v2"})
    assert large.files() == {"page": "v2", "video": LARGE, **during}
    assert (folder / "sessions").is_dir()


def test_a_file_that_is_made_where_one_arrives_is_kept(world, monkeypatch):
    large = LargeSite(world, *LAYOUTS["ignored"])
    folder = world.folder()
    before_first_move(monkeypatch, lambda: change(folder, {"new": "program"}))
    large.up({"page": "v2", "new": "mine"})
    assert large.files()["new"] == "mine"
    assert "program" in files_in(folder.with_name("removed")).values()


def test_an_interrupted_upload_of_the_checkout_is_finished_or_undone(world, monkeypatch):
    large = LargeSite(world, *LAYOUTS["ignored"])
    first = large.files()
    before_first_move(monkeypatch, lambda: os.close(-1))
    large.up({"page": "v2", "old": None})
    assert large.files() in (first, {"page": "v2", "conf": "mine", "video": LARGE})


def test_folders_come_and_go_with_their_files(world):
    large = LargeSite(world, *LAYOUTS["ignored"])
    (large.laptop.folder / "site/empty").mkdir(mode=0o700)
    large.up({"a/b/c": "1", "d/e": "2", "old": None, "old/f": "3"})
    assert (world.folder() / "empty").stat().st_mode & 0o777 == 0o700
    second = large.files()
    large.write({"media/photo": "b"})
    large.up({"a": None, "d": None})
    assert not (world.folder() / "a").exists()
    world.rollback()
    assert large.files() == second | {"media/photo": "b"}
    with pytest.raises(ClientError, match="/app/media, where containers"):
        large.up({"media": "file", "d": "file"})
    large.up({"media": None})
    assert large.files().items() >= {"d": "file", "media/photo": "b"}.items()


@pytest.mark.parametrize("options", [{}, {"overwrite_files": "/app"}], ids=["by the key", "by the flag"])
def test_a_mount_point_of_another_service_stays(world, options):
    laptop = site(world, "laptop", {"page": "v1", "media/sample": "a"}, "checkout")
    make_large(laptop.folder / "site/video")
    outer = bind("./site", "/app", "checkout")
    laptop.compose({"cron": {"volumes": [outer]}, "web": {"volumes": [outer, "./media:/app/media"]}})
    world.up(laptop)
    mount_point = os.open(world.folder() / "media", os.O_RDONLY)
    laptop.compose({"cron": {"volumes": [outer]}, "web": {"volumes": [outer, "./media:/app/media"], "scale": 0}})
    world.up(laptop)
    world.up(laptop.edit({"site/page": "v2", "site/media": None}), **options)
    assert world.files(service="cron") == {"page": "v2", "video": LARGE}
    assert os.path.samestat(os.fstat(mount_point), (world.folder(service="cron") / "media").stat())
    os.close(mount_point)


@whole_or_part
def test_rollbacks_go_back_and_forth(world, layout):
    large = LargeSite(world, *LAYOUTS[layout])
    states = {1: large.files()}
    for number in (2, 3, 4):
        large.up({"page": f"v{number}", f"only{number}": "a", f"only{number - 1}": None})
        states[number] = large.files()
    for revision in (1, 3, 2, 4):
        assert not roll_back_to(world, revision).warnings
        assert large.files() == states[revision]
    assert is_unchanged(large.up({}))
    assert not problems(world)


def test_a_rollback_to_an_upload_that_is_gone_is_refused(world):
    large = LargeSite(world, *LAYOUTS["ignored"])
    for number in range(2, 6):
        large.up({"page": f"v{number}"})
    before = world.cluster.service("shop_web")
    with pytest.raises(ClientError, match="no longer has"):
        roll_back_to(world, 1)
    assert world.cluster.service("shop_web") == before


def test_an_upload_that_the_node_lacks_is_made_again(world, monkeypatch):
    large = LargeSite(world, *LAYOUTS["ignored"])
    large.up({"page": "v2"})
    world.rollback()
    for place in world.folder().with_name("removed").glob("superseded-*"):
        shutil.rmtree(place)
    with monkeypatch.context() as unasked:
        unasked.setattr("swarm_manager.relay.file_previews._copies", lambda *_: ())
        roll_back_to(world, 2)
    assert large.files()["page"] == "v1"
    large.up({})
    assert large.files()["page"] == "v2"
    assert not problems(world)


@pytest.mark.parametrize("written", [{}, {"log": "line"}], ids=["unwritten", "written"])
def test_rollbacks_reach_a_small_release_behind_large_ones(world, written):
    laptop = site(world, "laptop", {"page": "v1"}, "checkout")
    world.up(laptop)
    world.write(written)
    make_large(laptop.folder / "site/video")
    world.up(laptop.edit({"site/page": "v2"}))
    world.rollback()
    assert world.files() == {"page": "v1", **written}
    roll_back_to(world, 2)
    assert world.files() == {"page": "v2", "video": LARGE, **written}
    world.up(laptop.edit({"site/page": "v3"}))
    roll_back_to(world, 1)
    assert world.files() == {"page": "v1", **written}


@pytest.mark.parametrize("page", ["v2", "v2, longer"])
@pytest.mark.parametrize("whose", ["checkout", None])
def test_a_change_with_a_fixed_time_is_noticed(world, whose, page):
    laptop = site(world, "laptop", {"page": "v1"}, whose, ignored=None)
    make_large(laptop.folder / "site/video")
    world.up(with_fixed_times(laptop))
    world.up(with_fixed_times(laptop.edit({"site/page": page})))
    assert world.files()["page"] == page


@whole_or_part
def test_a_large_build_that_keeps_names_sizes_and_times_arrives(world, layout):
    large = LargeSite(world, *LAYOUTS[layout])
    world.up(with_fixed_times(large.laptop))
    world.up(with_fixed_times(large.laptop.edit({"site/page": "v2"})))
    assert large.files()["page"] == "v2"
    large.laptop.compose({"web": {"volumes": [bind(large.source, "/app", None)]}})
    assert not world.up(large.laptop).warnings


@whole_or_part
def test_a_small_build_replaces_a_large_one_after_down(world, layout):
    large = LargeSite(world, *LAYOUTS[layout])
    large.write({"photo": "b"})
    world.down(remove_volumes=True)
    (warning,) = large.up({"page": "v2", "old": None, "video": None}).warnings
    assert "This checkout lacks /app/" in warning
    assert large.files() == {"page": "v2", "conf": "mine", "photo": "b"}
    assert is_unchanged(large.up({}))


@pytest.mark.parametrize("is_restored", [False, True], ids=["interrupted", "restored"])
def test_a_volume_that_no_service_has_had_takes_an_upload(world, monkeypatch, is_restored):
    laptop = site(world, "laptop", {"page": "v1", "old": "a"}, "checkout")
    make_large(laptop.folder / "site/video")
    deploy, restore = world.client.stacks.deploy, world.client.volumes.restore

    def as_backup(first, chunks):
        if is_restored:
            first.ClearField("upload_for_stack")
        return restore(first, chunks)

    def interrupted(request, **options):
        if request.sent_folders[0].upload_id:
            raise InterruptedError
        return deploy(request, **options)

    with monkeypatch.context() as patch:
        patch.setattr(type(world.client.stacks), "deploy", staticmethod(interrupted))
        patch.setattr(type(world.client.volumes), "restore", staticmethod(as_backup))
        with pytest.raises(InterruptedError):
            world.up(laptop)
    response = world.up(laptop.edit({"site/page": "v2", "site/old": None}))
    assert ("those that you have deleted stay" in " ".join(response.warnings)) == is_restored
    assert world.files() == {"page": "v2", "video": LARGE} | ({"old": "a"} if is_restored else {})
    assert not problems(world)


@pytest.mark.parametrize("colleague", ["other files", "large files", "no files"])
@pytest.mark.parametrize("was_down", [False, True])
def test_copies_of_the_cluster_become_its_volume(world, colleague, was_down):
    first = {"keys": "prod", "only": "prod"}
    world.up(site(world, "laptop", first, "cluster", read_only=True))
    if was_down:
        world.down()
    clone = site(world, "clone", {} if colleague == "no files" else {"keys": "dev"}, "cluster")
    if colleague == "large files":
        make_large(clone.folder / "site/video")
    world.up(clone)
    assert world.files() == first
    assert is_unchanged(world.up(clone))


def test_a_single_file_stays_when_it_becomes_the_clusters(world):
    world.up(world.checkout("laptop", {"site": "prod"}, ["site"], "./site:/app"))
    world.up(world.checkout("clone", {"site": "dev"}, ["site"], bind("./site", "/app", "cluster")))
    assert world.files() == {"site": "prod"}


def test_a_new_writer_begins_with_the_copies_of_a_reader(world):
    world.up(site(world, "laptop", {"keys": "prod"}, "cluster", read_only=True))
    clone = site(world, "clone", {"keys": "dev"}, "cluster")
    reader = bind("./site", "/app", "cluster", read_only=True)
    clone.compose({"web": {"volumes": [reader]}, "admin": {"volumes": ["./site:/app"]}})
    world.up(clone)
    assert world.files() == world.files(service="admin") == {"keys": "prod"}


def test_an_unwritten_folder_stays_when_it_becomes_copies_of_the_cluster(world):
    world.up(with_key(site(world, "laptop", {"keys": "prod"}, None), None))
    world.up(site(world, "clone", {"keys": "dev"}, "cluster", read_only=True), allow_mount_changes=True)
    assert b"prod" in copies(world)


@whole_or_part
@pytest.mark.parametrize("written", ["program", None], ids=["changed", "deleted"])
def test_a_change_with_the_old_size_and_time_replaces_a_containers(world, layout, written):
    large = LargeSite(world, *LAYOUTS[layout])
    world.up(with_fixed_times(large.laptop))
    large.write({"page": written})
    response = world.up(with_fixed_times(large.laptop.edit({"site/page": "v2"})))
    assert large.files()["page"] == "v2"
    assert ("Containers have changed" in " ".join(response.warnings)) == bool(written)
    assert ("program" in files_in(world.folder().with_name("removed")).values()) == bool(written)


def test_a_rollback_goes_by_content_too(world):
    large = LargeSite(world, *LAYOUTS["ignored"])
    world.up(with_fixed_times(large.laptop))
    world.up(with_fixed_times(large.laptop.edit({"site/page": "v2"})))
    large.write({"page": "program"})
    assert "Containers have changed /app/page," in " ".join(world.rollback().warnings)
    assert large.files()["page"] == "v1"


@whole_or_part
def test_new_times_alone_undo_nothing_that_a_container_has_done(world, layout):
    large = LargeSite(world, *LAYOUTS[layout])
    large.up({"db": DATABASE})
    large.write({"page": "program", "old": None, "db": DATABASE + "row"})
    before = large.files()
    assert not world.up(with_fixed_times(large.laptop)).warnings
    assert large.files() == before
    large.write({"conf": "program"})
    assert not world.rollback().warnings
    assert large.files() == before | {"conf": "program"}


def site_with_file_mount(world, source, target, services=("cron", "web")):
    laptop = site(world, "laptop", {"page": "v1", "conf": "v1"}, "checkout").edit({"prod": "own"})
    make_large(laptop.folder / "site/video")
    outer = bind("./site", "/app", "checkout")
    with_mount, without = services
    laptop.compose({with_mount: {"volumes": [outer, f"{source}:{target}:ro"]}, without: {"volumes": [outer]}})
    world.up(laptop)
    return laptop


def test_a_file_of_a_large_folder_that_is_mounted_elsewhere_changes_in_both_places(world):
    laptop = site_with_file_mount(world, "./site/conf", "/etc/conf")
    world.up(laptop.edit({"site/conf": "v2"}))
    (task,) = world.cluster.running("shop_cron")
    (file,) = (one for one in task.spec.container.configs if one.target.name == "/etc/conf")
    assert world.cluster.snapshot.configs[file.config_id].spec.data == b"v2"
    assert world.files()["conf"] == "v2"


@pytest.mark.parametrize("services", [("cron", "web"), ("web", "cron")])
def test_a_file_with_a_mount_on_it_changes_and_keeps_that_mount(world, services):
    laptop = site_with_file_mount(world, "./prod", "/app/conf", services)
    file = world.folder() / "conf"
    with file.open() as mount_point:
        for text in ("v2", None, "v3"):
            assert "Containers" not in " ".join(world.up(laptop.edit({"site/conf": text})).warnings)
            assert file.read_text() == (text or "")
            assert os.path.samestat(os.fstat(mount_point.fileno()), file.stat())
        for revision, text in ((3, ""), (1, "v1"), (4, "v3")):
            assert "Containers" not in " ".join(roll_back_to(world, revision).warnings)
            assert file.read_text() == text
            assert os.path.samestat(os.fstat(mount_point.fileno()), file.stat())


def test_another_name_of_a_file_with_a_mount_on_it_keeps_its_content(world):
    laptop = site_with_file_mount(world, "./prod", "/app/conf")
    (world.folder() / "link").hardlink_to(world.folder() / "conf")
    world.up(laptop.edit({"site/conf": "v2"}))
    assert world.files().items() >= {"conf": "v2", "link": "v1"}.items()


@whole_or_part
def test_the_remedy_for_a_large_file_that_is_refused_works(world, layout):
    large = LargeSite(world, *LAYOUTS[layout])
    large.write({"media/photo": "b"})
    with pytest.raises(ClientError, match="move that away") as refused:
        large.up({"media": "file"})
    assert "x-files" not in str(refused.value)
    assert "--overwrite-files" not in str(refused.value)
    large.write({"media": None})
    assert not large.up({}).warnings
    assert large.files()["media"] == "file"
    assert not problems(world)
    assert is_unchanged(large.up({}))


@whole_or_part
def test_the_remedy_for_a_database_in_large_data_works(world, layout):
    large = LargeSite(world, *LAYOUTS[layout])
    large.write({"db": DATABASE + "live"})
    (warning,) = large.up({"db": DATABASE + "mine"}).warnings
    world.up(large.laptop, overwrite_files=warning.partition("--overwrite-files=")[2].split()[0])
    assert large.files()["db"] == DATABASE + "mine"


@pytest.mark.parametrize("layout", ["tracked", "without git"])
def test_a_large_folder_calls_no_file_ignored_that_is_not(world, layout):
    (warning,) = LargeSite(world, *LAYOUTS[layout]).up({"old": None}).warnings
    assert warning.startswith("This checkout lacks /app/old,")


@pytest.mark.parametrize(("was_read_only", "readers"), [(False, ["worker"]), (True, ["web", "worker"])])
def test_a_new_reader_begins_with_the_deployed_files(world, was_read_only, readers):
    world.up(site(world, "laptop", {"keys": "prod"}, None, ignored=[], read_only=was_read_only))
    clone = site(world, "clone", {"keys": "dev"}, "cluster", ignored=[])
    clone.compose({name: {"volumes": [bind("./site", "/app", "cluster", read_only=True)]} for name in readers})
    world.up(clone, allow_mount_changes=True)
    assert b"prod" in copies(world, "worker")


def test_a_large_file_next_to_code_is_refused_for_a_mount_that_takes_any_node(world):
    mount = bind(".", "/app", "checkout")
    laptop = world.checkout("laptop", {"code": "v1"}, ["video"], mount | {"x-any-node": True})
    make_large(laptop.folder / "video")
    with pytest.raises(PreconditionError, match="'x-files: checkout' and no 'x-any-node'"):
        world.up(laptop)
    assert not world.cluster.snapshot.services
    laptop.compose({"web": {"volumes": [mount]}})
    world.up(laptop)
    assert (world.folder() / "video").stat().st_size == (laptop.folder / "video").stat().st_size


def test_a_first_upload_speaks_of_nothing_that_is_set_aside(world):
    laptop = site(world, "laptop", {"page": "v1"}, None)
    make_large(laptop.folder / "site/video")
    assert "set aside" not in " ".join(world.up(laptop, dry_run=True).notes)
    world.up(laptop)
    assert "/app is set aside" in " ".join(world.up(laptop, overwrite_files="/app", dry_run=True).notes)


def test_an_uploaded_file_that_a_container_has_changed_goes_with_a_warning(world):
    large = LargeSite(world, *LAYOUTS["ignored"])
    large.write({"old": "program"})
    assert "Containers have changed /app/old," in " ".join(large.up({"old": None}).warnings)
    assert "old" not in large.files()
    assert set_aside(world)["old"] == "program"
