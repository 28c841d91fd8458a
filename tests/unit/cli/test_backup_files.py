"""Single files of backups: the commands, the manager, the worker's code and the real restic."""

import json
import os
import stat
from pathlib import Path

import grpc
import pytest
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.node_backups_pb2 import StoreSnapshotRequest
from swarm_api.restic.repository import Restic
from swarm_api.volumes_pb2 import FilePart, ReadBackupRequest
from swarm_cli.errors import CliError
from swarm_cli.local.fetched_files import save
from swarm_manager.control.backup_repositories import node_repository
from swarm_manager.core.state.objects import copy_of
from swarm_manager.rpc.auth import USER, Caller
from swarm_manager.rpc.status import StatusError
from swarm_worker.errors import CallError

from tests.snapshots import completed, needs_restic, new_repository
from tests.unit.manager.test_permitted import person
from tests.unit.nodes_with_volumes import Node, NodesWithVolumes
from tests.unit.served_cluster import in_background
from tests.volume_files import fill

pytestmark = [pytest.mark.long, needs_restic, pytest.mark.rest]
OF_DUMP = ("--at", "2020-01-01T00:00")
OF_SERVER = ("--at", "2010-01-01T00:00")
ORDERS = "CREATE TABLE orders ();\nCOPY orders (note) FROM stdin;\n" + "a long row " * 200_000 + "\n\\.\n"
SERVER = (
    "--\n-- PostgreSQL database cluster dump\n--\nDROP DATABASE shop;\n"
    f"\\connect shop\n{ORDERS}CREATE DATABASE wiki;\n\\connect wiki\nCREATE TABLE pages ();\n"
)


class Stored:
    """The volume db of n2 has an old dump, and a later backup of its files."""

    def __init__(self, folder):
        self.node = Node("n1", folder / "n")
        self.data = self.node.create("db")
        fill(self.data)
        (self.data / "links").mkdir()
        for name in ("one", "two"):
            (self.data / "links" / name).hardlink_to(self.data / "a/large")
        (self.data / "\x1b[2J").touch()
        spec = {"annotations": {"name": "offsite"}, "url": str(folder)}
        self.target = BackupTarget(id="t1", spec=spec, credentials={"passphrase": "secret"})
        self.repository = new_repository(folder / "db", node_repository(self.target, "db").password)
        spec = {"annotations": {"name": "db"}, "owner": "db", "node_id": "n2", "node_name": "n2", "repository": "db"}
        self.series = BackupSeries(id="s1", spec=spec)

    async def start(self):
        await self.node.start()
        dump = await Restic(self.repository).store("dump", b"rows\n")
        request = StoreSnapshotRequest(id="run", repository=self.repository, volume="db")
        files = await completed(self.node.service.StoreSnapshot(request))
        server = await Restic(self.repository).store("dump", SERVER.encode())
        add = self.series.records.add
        add(snapshot_id=server.id, target_id="t1", size_bytes=server.size_bytes, taken_s=1_200_000_000, is_dump=True)
        add(snapshot_id=dump.id, target_id="t1", size_bytes=dump.size_bytes, taken_s=1_500_000_000, is_dump=True)
        add(snapshot_id=files.id, target_id="t1", size_bytes=files.size_bytes, taken_s=1_700_000_000)


@pytest.fixture(scope="module")
def stored(tmp_path_factory):
    made = Stored(tmp_path_factory.mktemp("s"))
    in_background(made.start()).result()
    yield made
    in_background(made.node.stop()).result()


@pytest.fixture(autouse=True)
def nodes(stored, cluster, monkeypatch, tmp_path_factory):
    """The data's node is dead, so only the manager's answers."""
    found = NodesWithVolumes()
    found["n1"] = stored.node
    cluster.add_node("n2")
    cluster.lose_node("n2")
    cluster.put(stored.target, stored.series)
    monkeypatch.setattr(cluster.nodes, "call", found.call)
    monkeypatch.chdir(tmp_path_factory.mktemp("here"))
    return found


def contents(folder):
    files = (path for path in folder.rglob("*") if path.is_symlink() or path.is_file())
    return {path.relative_to(folder): path.readlink() if path.is_symlink() else path.read_bytes() for path in files}


def test_the_list_has_every_file_once(swarm, stored):
    listed = json.loads(swarm("backups", "files", "db", "--format", "json").out)
    expected = [str(path.relative_to(stored.data)) for path in stored.data.rglob("*")]
    assert sorted(file["path"] for file in listed) == sorted(expected)
    for form in ("--wide", "--quiet", "--format=yaml"):
        table = swarm("backups", "files", "db", form).out
        assert "sparse" in table and "\x1b" not in table
    assert swarm("backups", "files", "db", "/links/", "-q").out.split() == ["links", "links/one", "links/two"]


def test_a_folder_comes_back_without_devices_or_the_rights_of_owners(swarm, stored):
    assert swarm("backups", "get", "db", "/").code == 0
    assert contents(Path("db")) == contents(stored.data)
    assert stat.S_IMODE(Path("db/program").stat().st_mode) == 0o755
    assert not Path("db/null").exists()


def test_hard_links_get_their_data_from_elsewhere_in_the_backup(swarm, stored):
    assert swarm("backups", "get", "db", "links", "new").code == 0
    assert swarm("backups", "get", "db", "hard").code == 0
    assert Path("new/two").read_bytes() == Path("hard").read_bytes() == (stored.data / "a/large").read_bytes()
    assert Path("new/one").samefile("new/two")


def test_a_file_goes_to_standard_output_or_replaces_one_by_force(swarm, stored):
    assert swarm("backups", "get", "db", "sparse", "-").out == (stored.data / "sparse").read_text()
    assert (
        swarm("backups", "get", "db", "dump", "-", "--snapshot", stored.series.records[1].snapshot_id).out == "rows\n"
    )
    Path("dump").write_text("mine")
    assert "--force" in swarm("backups", "get", "db", "dump", *OF_DUMP).err
    assert swarm("backups", "get", "db", "dump", "--force", "--from-node", "n2", *OF_DUMP).code == 0
    assert Path("dump").read_text() == "rows\n"
    assert swarm("backups", "get", "db", os.fsdecode(b"not utf-8 \xff\n")).code == 0


def test_of_a_servers_dump_one_database_comes_unless_it_is_asked_for_raw(swarm):
    assert swarm("backups", "get", "db", "dump", "--database", "shop", *OF_SERVER).code == 0
    assert Path("dump").read_text() == ORDERS
    assert swarm("backups", "get", "db", "/", "--database", "wiki", *OF_SERVER).code == 0
    assert Path("db/dump").read_text() == "CREATE TABLE pages ();\n"
    assert swarm("backups", "get", "db", "dump", "-", "--raw", *OF_SERVER).out == SERVER


def test_a_database_is_not_handed_out_of_a_dump_whose_end_is_missing(swarm, cluster, stored):
    series = copy_of(stored.series)
    series.records[0].size_bytes += 1
    cluster.put(series)
    assert "damaged" in swarm("backups", "get", "db", "dump", "--database", "shop", *OF_SERVER).err
    assert not any(Path().iterdir())


def test_before_finalize_the_dump_of_a_server_comes_only_if_it_is_asked_for_raw(swarm, cluster):
    earlier = copy_of(cluster.snapshot.cluster)
    earlier.version = "0.7"
    cluster.put(earlier)
    for path, destination in (("dump", "-"), ("dump", "."), ("/", ".")):
        refused = swarm("backups", "get", "db", path, destination, *OF_SERVER)
        assert (refused.code, refused.out, list(Path().iterdir())) == (1, "", [])
        assert "--raw" in refused.err
    assert swarm("backups", "get", "db", "dump", "-", "--raw", *OF_SERVER).out == SERVER
    assert swarm("backups", "get", "db", "dump", "-", *OF_DUMP).out == "rows\n"
    assert "finalize" in swarm("backups", "get", "db", "dump", "--database", "shop", *OF_SERVER).err


def test_a_failure_says_why_and_leaves_nothing(swarm, nodes):
    refused = {
        ("prog",): "has no 'prog'",
        ("a/../..",): "cannot have '..'",
        ("fifo",): "a device or a pipe",
        ("soft", "-"): "Only a regular file",
        ("program", "missing/"): "cannot be written",
        ("program", *OF_DUMP): "its only file is 'dump'",
        ("dump", *OF_SERVER): "tables in 'shop', 'wiki'; name one database with --database",
        ("dump", "--database", "shopp", *OF_SERVER): "no database 'shopp'; name one of 'shop', 'wiki'",
        ("dump", "--database", "shop", "--raw", *OF_SERVER): "leave out --database",
        ("dump", "--database", "shop", *OF_DUMP): "leave out --database",
        ("program", "--database", "shop"): "leave out --database",
        ("program", "--from-node", "n1"): "no backup of 'db' on 'n1'",
    }
    for arguments, why in refused.items():
        assert why in swarm("backups", "get", "db", *arguments).err

    answers = []

    def break_off(answer):
        answers.append(answer)
        if len(answers) == 4:
            raise CallError(grpc.StatusCode.UNAVAILABLE, "Lost the node.")

    nodes.on_answer["ReadSnapshot"] = break_off
    assert "Lost the node" in swarm("backups", "get", "db", "a/large").err
    assert not any(Path().iterdir())


@pytest.mark.parametrize("path", [b"top/link/file", b"top/../../file"])
def test_no_name_or_link_leads_out_of_the_destination(path):
    link = FilePart(path=b"top/link", mode=stat.S_IFLNK, link_target=bytes(Path.cwd()))
    with pytest.raises(CliError, match="leads out"):
        save([link, FilePart(path=path, mode=stat.S_IFREG)], b"top", Path("new"), force=False)
    assert not any(Path().iterdir())


def test_only_who_may_mount_the_volume_reads_it_and_that_is_audited(cluster, nodes):
    async def read(user):
        who = Caller(USER, user, fingerprint=f"of {user}", proof=b"x")
        request = ReadBackupRequest(volume="db", path=b"program").SerializeToString()
        return [answer async for answer in cluster.door.stream(who, "/swarm.v1.Volumes/ReadBackup", request)]

    cluster.put(person("vera", "viewer"), person("bob", "deployer@shop"), person("dora", "deployer"))
    for user in ("vera", "bob"):
        assert isinstance(in_background(read(user)).exception(), StatusError)
    assert not nodes.calls
    assert b"#!/bin/sh" in b"".join(in_background(read("dora")).result())
    assert all(word in cluster.use_records[0] for word in (b"dora", b'"db"', b":/program"))
