"""What a `run` writes to a project's folder comes back to the checkout."""

import os
import shutil
import stat
import subprocess

import pytest
from swarm_api.client.errors import ClientError

from tests.unit.cli.conftest import own_machine, swarm  # noqa: F401 - fixtures
from tests.unit.project_folders.commands import Commands
from tests.unit.project_folders.world import (
    BROKEN,
    DATABASE,
    LARGE,
    Checkout,
    bind,
    change,
    files_in,
    is_unchanged,
    make_large,
)

pytestmark = pytest.mark.long

TOOL = {"volumes": ["./backups:/backups"], "profiles": ["tools"]}
README = {"backups/README": "Dumps go here."}


@pytest.fixture
def commands(world, swarm, tmp_path):  # noqa: F811
    (tmp_path / "run").mkdir()
    (tmp_path / "run" / "manager.sock").symlink_to(world.address.removeprefix("unix:"))
    return Commands(world, swarm)


def project(world, files, ignored=None, name="a", **services):
    checkout = Checkout(world.root / name, {"db": {}, "tool": TOOL} | services, ignored).edit(files)
    world.up(checkout)
    return checkout


def dumps(checkout):
    return files_in(checkout.folder / "backups")


def must(result):
    assert result.code == 0, result.err
    return result


@pytest.mark.parametrize("files", [README, {"backups/.gitkeep": ""}, {}], ids=["files", "empty", "missing"])
def test_dumps_come_back_run_after_run(world, commands, files):
    checkout = project(world, files)
    had = dumps(checkout)
    for written in ({"shop.sql": "1"}, {"shop.sql": "22", "old/shop.sql": "1"}, {"shop.sql": "333"}):
        assert "Warning" not in must(commands.run(checkout, written)).err
        had |= written
        assert dumps(checkout) == had
    assert not list(checkout.folder.rglob("*fetching*"))


@pytest.mark.parametrize(
    "services",
    [
        {},
        {"tool": {"volumes": ["./backups:/backups"], "deploy": {"replicas": 0}}},
        {"web": {"volumes": ["./backups:/www:ro"]}},
    ],
    ids=["alone", "deployed", "with a reader"],
)
def test_earlier_dumps_may_stay_or_be_moved_away(world, commands, services):
    checkout = project(world, README, **services)
    must(commands.run(checkout, {"1.sql": "1"}))
    must(commands.run(checkout, {"2.sql": "2"}))
    world.up(checkout)
    checkout.edit({"backups/1.sql": None, "backups/2.sql": None})
    must(commands.run(checkout, {"3.sql": "3"}))
    assert dumps(checkout).keys() == {"README", "3.sql"}


def test_a_large_dump_comes_back_once(world, commands):
    checkout = project(world, README)
    must(commands.run(checkout, lambda folder: make_large(folder / "1.sql")))

    def dump_after_chown(folder):
        os.chown(folder / "1.sql", os.getuid(), os.getgid())
        change(folder, {"2.sql": "2"})

    must(commands.run(checkout, dump_after_chown))
    assert commands.sent_bytes < 1000
    assert dumps(checkout) == {"README": "Dumps go here.", "1.sql": LARGE, "2.sql": "2"}


@pytest.mark.parametrize("whose", [None, "checkout", "cluster"])
def test_a_tool_whose_folder_is_large_from_the_start_runs_after_the_advised_deploy(world, commands, whose):
    checkout = project(world, {}, tool=TOOL | {"volumes": [bind("./backups", "/backups", whose)]})
    make_large(checkout.folder / "backups/old.sql")
    assert "'swarm-cli up -d --scale tool=0 tool'" in commands.run(checkout, {}).err
    must(commands.cli(checkout, "-p", "shop", "-f", "compose.yaml", "up", "-d", "--scale", "tool=0", "tool"))
    world.cluster.run(120)
    must(commands.run(checkout, lambda folder: shutil.copy(folder / "old.sql", folder / "1.sql")))
    assert dumps(checkout) == {"old.sql": LARGE, "1.sql": LARGE}


def test_a_failed_command_keeps_its_exit_code_and_its_files_their_modes_and_times(world, commands):
    def write(folder):
        change(folder, {"keys/tool": "x", "README": None, "__pycache__/a.pyc": "x"})
        (folder / "keys").chmod(0o700)
        (folder / "keys/tool").chmod(0o4750)
        os.utime(folder / "keys/tool", ns=(1, 1_700_000_000_123_456_789))
        (folder / "latest").symlink_to("keys/tool")
        os.mkfifo(folder / "pipe")

    checkout = project(world, README)
    assert commands.run(checkout, write, exit_code=3).code == 3
    backups = checkout.folder / "backups"
    assert sorted(path.name for path in backups.iterdir()) == ["README", "keys", "latest"]
    status = (backups / "latest").stat()
    assert (stat.S_IMODE(status.st_mode), status.st_mtime_ns) == (0o750, 1_700_000_000_123_456_789)
    assert stat.S_IMODE((backups / "keys").stat().st_mode) == 0o700


def test_an_edit_during_the_run_stays_and_the_command_fails(world, commands):
    checkout = project(world, README)

    def write(folder):
        change(folder, {"README": "of the command", "same": "same", "shop.sql": "rows"})
        checkout.edit({"backups/README": "mine", "backups/same": "same"})

    result = commands.run(checkout, write)
    assert result.code == 1
    assert "has run, and exited with 0" in result.err
    assert "/backups/README" in result.err
    assert "/backups/same" not in result.err
    assert dumps(checkout) == {"README": "mine", "same": "same", "shop.sql": "rows"}
    assert files_in(commands.advised_volume(result.err))["README"] == "of the command"


def test_a_folder_of_the_cluster_with_own_versions_gets_nothing(world, commands):
    checkout = project(world, README, tool=TOOL | {"volumes": [bind("./backups", "/backups", "cluster")]})
    must(commands.run(checkout, {"shop.sql": "1"}))
    must(commands.run(checkout, {"shop.sql": "22"}))
    had = dumps(checkout.edit({"backups/shop.sql": "mine"}))
    assert commands.run(checkout, {"shop.sql": "333", "more.sql": "4"}).code == 1
    assert dumps(checkout) == had


@pytest.mark.parametrize("is_started_by_run", [False, True])
def test_nothing_comes_back_from_a_folder_that_a_service_writes(world, commands, is_started_by_run):
    services = {"db": {"volumes": ["./backups:/backups"]}, "tool": TOOL | {"depends_on": ["db"]}}
    checkout = Checkout(world.root / "a", services, None).edit(README)
    if not is_started_by_run:
        world.up(checkout)
    must(commands.run(checkout, {"shop.sql": "1"}))
    assert dumps(checkout).keys() == {"README"}


def test_single_files_and_inner_folders_go_to_their_own_places(world, commands):
    tool = TOOL | {"volumes": ["./state.json:/etc/state", "./data:/data"]}
    checkout = project(world, {"state.json": "", "data/a": "a"}, tool=tool, db={"volumes": ["./data/in:/in:ro"]})
    must(commands.run(checkout, {"state.json": "{}"}, target="/etc/state"))
    must(commands.run(checkout, {"b": "b"}, target="/data/in"))
    shutil.rmtree(checkout.folder / ".raftswarm")
    assert files_in(checkout.folder) == {"state.json": "{}", "data/a": "a", "data/in/b": "b"}


def test_a_detached_or_lost_command_says_where_its_files_are(world, commands):
    checkout = project(world, README)
    detached = must(commands.run(checkout, {"1.sql": "1"}, "-d", "tool"))
    assert "1.sql" in files_in(commands.advised_volume(detached.err))
    for commands.breaks_after in (1, 2, 3):
        lost = commands.run(checkout, {"2.sql": "2" * commands.breaks_after})
        assert lost.code
        assert ("has run" in lost.err) == (commands.breaks_after > 1)
        assert "2.sql" in files_in(commands.advised_volume(lost.err))
    assert [path.name for path in (checkout.folder / "backups").iterdir()] == ["README"]


@pytest.mark.parametrize("ignored", [["*.db"], [], None], ids=["ignored", "untracked", "without git"])
def test_migrate_and_up_with_sqlite_next_to_the_code(world, commands, ignored):
    def script(checkout, rows):
        must(commands.run(checkout, {"app.db": DATABASE + rows}, "web", target="/app"))
        world.up(checkout)
        assert world.files()["app.db"] == DATABASE + rows

    first = world.checkout("a", {"app.py": "1"}, ignored)
    script(first, "tables")
    assert files_in(first.folder)["app.db"] == DATABASE + "tables"
    world.write({"app.db": DATABASE + "orders"})
    script(first, "orders, migrated")
    shutil.rmtree(first.folder)
    script(world.checkout("a", {"app.py": "1"}, ignored), "more orders")
    script(world.checkout("b", {"app.py": "1"}, ignored), "yet more orders")
    refused = commands.run(first.edit({"app.py": "2"}), {}, "web", target="/app")
    assert (refused.code, world.files()["app.py"]) == (1, "1")


def test_an_own_version_of_a_live_database_stays_and_fails_nothing(world, commands):
    checkout = world.checkout("a", {"app.py": "1", "app.db": DATABASE}, ["*.db"])
    world.up(checkout)
    world.write({"app.db": DATABASE + "orders"})
    world.down()
    checkout.edit({"app.db": DATABASE + "my own rows"})
    result = must(commands.run(checkout, {"app.db-wal": "migration"}, "web", target="/app"))
    assert "/app/app.db" in result.err
    assert files_in(checkout.folder) == {"app.py": "1", "app.db": DATABASE + "my own rows"}


# What the user does with such a file afterwards

APP = {"app/lock": "good", "app/code": "v1"}
READER = {"web": {"volumes": ["./app:/app:ro"]}, "tool": TOOL | {"volumes": ["./app:/app"]}}


@pytest.mark.parametrize("ignored", [None, [], ["made"]], ids=["without git", "tracked", "ignored"])
@pytest.mark.parametrize("is_deployed_between", [False, True], ids=["at once", "after a deploy"])
@pytest.mark.parametrize("edit", [{"lock": "good"}, {"lock": "mine"}, {"made": "mine"}, {"made": None}], ids=str)
def test_the_users_next_edit_arrives(world, commands, ignored, is_deployed_between, edit):
    checkout = project(world, APP, ignored, **READER)
    must(commands.run(checkout, {"lock": "bad", "made": "1"}, target="/app"))
    if is_deployed_between:
        world.up(checkout.edit({}))
    world.up(checkout.edit({f"app/{path}": text for path, text in edit.items()}))
    assert world.files() == files_in(checkout.folder / "app")
    assert is_unchanged(world.up(checkout))
    world.up(checkout.edit({"app/code": "v2"}))
    assert world.files() == files_in(checkout.folder / "app")


def test_a_failed_update_gives_the_earlier_release_the_commands_files_back(world, commands):
    checkout = project(world, APP, [], **READER)
    must(commands.run(checkout, {"lock": "new", "bundle-1": "a"}, target="/app"))
    before = world.files()
    world.up(checkout.edit({"app/lock": "mine", "app/bundle-1": None, "app/code": BROKEN}))
    assert world.files() == before
    world.up(checkout.edit({"app/code": "v2"}))
    assert world.files() == {"lock": "mine", "code": "v2"}


def test_a_restart_brings_a_reverted_file(world, commands):
    checkout = project(world, APP, [], **READER)
    must(commands.run(checkout, {"lock": "bad"}, target="/app"))
    must(commands.cli(checkout.edit({"app/lock": "good"}), "-p", "shop", "-f", "compose.yaml", "restart", "-d", "web"))
    world.cluster.run(120)
    assert world.files()["lock"] == "good"


def test_a_reverted_single_file_arrives(world, commands):
    mounts = {"web": {"volumes": ["./lock:/lock:ro"]}, "tool": TOOL | {"volumes": ["./lock:/lock"]}}
    checkout = project(world, {"lock": "good"}, [], **mounts)
    must(commands.run(checkout, {"lock": "bad"}, target="/lock"))
    world.up(checkout.edit({"lock": "good"}))
    assert world.files("/lock") == {"lock": "good"}


def test_a_new_clone_in_the_same_path_leaves_what_a_command_has_written(world, commands):
    checkout = project(world, APP, [], **READER)
    must(commands.run(checkout, {"lock": "new", "key": "secret"}, target="/app"))
    shutil.rmtree(checkout.folder)
    project(world, APP | {"app/code": "v2"}, [], **READER)
    assert world.files() == {"lock": "new", "key": "secret", "code": "v2"}


def test_a_file_that_a_container_has_changed_again_is_not_deleted(world, commands):
    checkout = project(world, APP, [], **READER)
    must(commands.run(checkout, {"made": "1"}, target="/app"))
    change(world.folder(), {"made": "later"})
    world.up(checkout.edit({"app/made": None}))
    assert world.files()["made"] == "later"


@pytest.mark.parametrize("deleted", ["app/pg", "app/pg/base"])
def test_data_that_a_service_has_gone_on_with_stay_whole_when_the_user_deletes_their_copy(world, commands, deleted):
    checkout = project(world, APP, [], **READER)
    must(commands.run(checkout, {"pg/base/1": "rows", "pg/base/2": "rows", "pg/version": "17"}, target="/app"))
    change(world.folder(), {"pg/base/2": "more rows"})
    before = world.files()
    shutil.rmtree(checkout.folder / deleted)
    world.up(checkout.edit({"app/code": "v2"}))
    assert world.files() == before | {"code": "v2"}


def test_next_to_other_written_files_a_revert_is_refused_and_a_deletion_is_named(world, commands):
    checkout = project(world, APP, [], **READER)
    must(commands.run(checkout, {"lock": "bad", "made": "1"}, target="/app"))
    change(world.folder(), {"log": "line"})
    assert "/app/lock" in world.refusal(checkout.edit({"app/lock": "good", "app/made": None}))
    assert "keeps /app/made" in " ".join(world.up(checkout, overwrite_files=["*"]).notes)
    assert world.files() == {"lock": "good", "code": "v1", "made": "1", "log": "line"}
    world.up(checkout, overwrite_files=["/app/made"])
    assert world.files().keys() == {"lock", "code", "log"}


@pytest.mark.parametrize("files", [APP, {"app/.gitkeep": ""}], ids=["files", "empty"])
def test_a_deleted_folder_or_link_of_a_command_goes(world, commands, files):
    def write(folder):
        change(folder, {"0002_drop/migration.sql": "drop"})
        (folder / "latest").symlink_to("0002_drop/migration.sql")

    checkout = project(world, files, [], **READER)
    must(commands.run(checkout, write, target="/app"))
    shutil.rmtree(checkout.folder / "app/0002_drop")
    (checkout.folder / "app/latest").unlink()
    world.up(checkout)
    assert world.files().keys() <= {"lock", "code", ".gitkeep"}
    assert not (world.folder() / "latest").is_symlink()
    assert is_unchanged(world.up(checkout))


def test_a_mounted_folder_that_is_missing_keeps_the_files_of_a_command(world, commands):
    checkout = project(world, {}, [], **READER)
    must(commands.run(checkout, {"key": "secret"}, target="/app"))
    shutil.rmtree(checkout.folder / "app")
    world.up(checkout)
    assert world.files() == {"key": "secret"}


@pytest.mark.parametrize("files", [{"app/made": "1"}, {"app/lock": "bad"}], ids=["reverts", "deletes"])
def test_a_checkout_that_undoes_the_commit_of_such_a_file_is_refused(world, commands, files):
    laptop = project(world, APP, [], **READER)
    must(commands.run(laptop, {"lock": "bad", "made": "1"}, target="/app"))
    world.up(laptop.edit({}))
    clone = Checkout(world.root / "clone", {"db": {}} | READER, []).edit(APP | files)
    with pytest.raises(ClientError, match="--overwrite-files"):
        world.up(clone)
    world.up(clone, overwrite_files=["*"])
    assert world.files() == files_in(clone.folder / "app")


def test_what_a_killed_client_was_fetching_is_not_sent(world):
    checkout = project(world, APP, [], **READER)
    assert is_unchanged(world.up(checkout.edit({"app/.raftswarm-fetching.a1/0": "half a dump"})))


def test_the_checkouts_record_is_neither_sent_nor_seen_by_git(world, commands):
    checkout = project(world, README, [], web={"volumes": [".:/app:ro"]})
    must(commands.run(checkout, {"1.sql": "1"}))
    status = subprocess.run(["git", "status", "--porcelain"], cwd=checkout.folder, capture_output=True, check=True)
    assert (b"backups/1.sql" in status.stdout, b".raftswarm" in status.stdout) == (True, False)
    world.up(checkout)
    assert not any(b"received.json" in config.SerializeToString() for config in world.cluster.snapshot.configs.values())


@pytest.mark.parametrize(
    "text", ["", "[1]", '{"app/lock": [1]}', '{"app/lock": ["a", 1e400]}', '{"../\\u0000": [1, 2]}']
)
def test_a_damaged_record_stops_no_deploy(world, text):
    checkout = project(world, APP | {".raftswarm/received.json": text}, **READER)
    assert is_unchanged(world.up(checkout))
