"""`backup-target`, the copies of the state, and `restore --from`. Those with real restic are soak tests."""

import queue
import time
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.backup_target_state_pb2 import BackupCredentials, BackupTarget, BackupTargetSpec, StateBackup
from swarm_api.kinds import BACKUP_TARGET, USER
from swarm_api.restic.errors import ResticError
from swarm_api.restic.repository import Restic
from swarm_api.restic.targets import STATE_REPOSITORY, repository_in
from swarm_cli.local.stored_state import fetched_state
from swarm_manager.control import backup_repositories as repositories
from swarm_manager.core.backups.state_copies import REST_S, records_digest, wait_s
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import RefusedError
from swarm_manager.leader import state_copier
from swarm_manager.leader.state_copier import StateCopier
from swarm_manager.offline.restore import read_backup

from tests.programs import needs
from tests.unit.cli.conftest import Run
from tests.unit.cli.test_machine import FakeDaemon, no_systemd, node
from tests.unit.served_cluster import ServedCluster, in_background

__all__ = ["no_systemd", "node"]

VARIABLE, PASSPHRASE = "RAFTSWARM_BACKUP_PASSPHRASE", "correct horse"
needs_restic = needs("restic")


@pytest.fixture
def target(cluster: ServedCluster, swarm: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> BackupTarget:
    monkeypatch.setenv(VARIABLE, PASSPHRASE)
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY", raising=False)
    assert swarm("backup-target", "add", "nas", f"{tmp_path}/nas").out == "nas\n"
    return cluster.get(BACKUP_TARGET, "nas")


def test_keys_are_kept_hidden_and_dropped_with_their_kind(
    cluster: ServedCluster, swarm: Run, target: BackupTarget, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "sesame")
    assert swarm("backup-target", "update", "nas", "--url", "s3:http://127.0.0.1/b", "--access-key", "k").code == 0
    assert swarm("backup-target", "update", "nas", "--region", "north").code == 0
    assert cluster.get(BACKUP_TARGET, "nas").credentials.secret_access_key == "sesame"
    for listing in ("inspect", "ls"):
        shown = swarm("backup-target", listing).out
        assert ("127.0.0.1/b" in shown, "sesame" in shown, PASSPHRASE in shown) == (True, False, False)
    assert swarm("backup-target", "update", "nas", "--url", "/nas").code == 0
    assert cluster.get(BACKUP_TARGET, "nas").credentials == target.credentials


def test_what_cannot_work_is_refused(cluster: ServedCluster, swarm: Run, target: BackupTarget) -> None:
    for words, reason in {
        "nas /other": "exists already",
        f"b {target.spec.url}/": "exists already",
        "b relative": "not the address",
        "b /b --region north": "only for S3",
        "b s3:http://127.0.0.1": "no valid host",
        "b s3:http://127.0.0.1:port/b": "no valid host",
        "b s3:http://127.0.0.1/b": "needs an access key",
        "b sftp://ann:sesame@127.0.0.1/b": "no password",
        "b sftp://127.0.0.1/b": "needs a user",
        "b sftp://ann@127.0.0.1/b": "SSH key",
    }.items():
        assert reason in swarm("backup-target", "add", *words.split()).err
    assert len(cluster.snapshot.backup_targets) == 1
    assert "either" in swarm("restore", "file", "--from", "/nas").err
    assert "only for --from" in swarm("restore", "file", "--region", "north").err


def test_records_are_forgotten_only_by_force(cluster: ServedCluster, swarm: Run, target: BackupTarget) -> None:
    digest = records_digest(cluster.snapshot)
    records = [{"target_id": target.id}, {"target_id": "other"}]
    cluster.put(BackupSeries(id="s", spec={"annotations": {"name": "db"}}, records=records))
    assert records_digest(cluster.snapshot) != digest
    assert "backups of db" in swarm("backup-target", "rm", "nas").err
    assert swarm("backup-target", "rm", "--force", "nas").code == 0
    assert [record.target_id for record in cluster.snapshot.backup_series["s"].records] == ["other"]


@pytest.mark.parametrize(("path", "folder"), [("/srv/b/", "/srv/b"), ("/~/b", "b"), ("/~", ""), ("/", "/")])
def test_an_sftp_address_is_read(path: str, folder: str) -> None:
    spec = BackupTargetSpec(url=f"sftp://ann@[::1]:23{path}", host_key="# SSH-2.0\n[::1]:23 ssh-ed25519 AAAAC3 note")
    sftp = repository_in(spec, BackupCredentials(ssh_key="PRIVATE KEY-----"), "").sftp
    assert (sftp.host, sftp.port, sftp.folder, sftp.host_key) == ("::1", 23, folder, "ssh-ed25519 AAAAC3")


def test_the_state_is_due_hourly_after_backups_and_on_request() -> None:
    assert wait_s(StateBackup(taken_s=100), b"", 100) == 3600
    assert wait_s(StateBackup(taken_s=100), b"new", 100) == 2
    assert wait_s(StateBackup(taken_s=100), b"", 50) == 0
    assert wait_s(StateBackup(taken_s=100, wanted_index=1), b"", 100) == 0
    assert wait_s(StateBackup(wanted_index=1, error="full", failed_s=100), b"", 100) == 60


@pytest.mark.parametrize(
    "revocation",
    [
        "user rm ann",
        "user update --disable ann",
        "token rm {token}",
        "join-token rm {join_token}",
        "join-token worker --rotate",
    ],
)
def test_a_revocation_is_stored_at_once(cluster, swarm, target, monkeypatch, revocation):
    for name in ("ann", "bob"):
        assert swarm("user", "create", name, "--role", "viewer").code == 0
    assert swarm("token", "create", "--user", "ann").code == 0
    assert swarm("join-token", "create", "--for", "1h").code == 0
    token = cluster.get(USER, "ann").certificates[0].fingerprint
    join_token = cluster.snapshot.cluster.root_ca.limited_tokens[0].id
    copies = queue.Queue()

    async def store_state(_copier, _restic, _target, _term):
        view = cluster.snapshot
        copies.put(view.index)
        taken_s = int(time.time()) - REST_S
        return StateBackup(snapshot_id="s", taken_s=taken_s, index=view.index, records_digest=records_digest(view))

    monkeypatch.setattr(StateCopier, "_store_state", store_state)
    monkeypatch.setattr(StateCopier, "_identify", AsyncMock(return_value="id"))
    monkeypatch.setattr(state_copier, "look_after_state", AsyncMock())
    monkeypatch.setattr(state_copier, "is_wanted", lambda *_: False)
    copier = in_background(StateCopier(cluster).run(cluster.term))
    try:
        copies.get(timeout=60)
        before = cluster.snapshot.index
        assert swarm(*revocation.format(token=token, join_token=join_token).split()).code == 0
        assert copies.get(timeout=60) > before
    finally:
        copier.cancel()


@needs_restic
@pytest.mark.soak
def test_a_node_opens_only_its_repository_even_after_a_leader_died_making_it(target: BackupTarget) -> None:
    async def check() -> None:
        await repositories.opened(target, STATE_REPOSITORY).init()
        await repositories.opened(target, "half").init()
        for path in ("half", "new", "new"):
            await repositories.ensure_repository(target, path)
            stored = await Restic(repositories.node_repository(target, path)).store("dump", b"rows")
        assert await repositories.opened(target, "new").load(stored.id, "dump") == b"rows"
        await repositories.forget_snapshots(target, "new", [stored.id])
        assert len(await repositories.opened(target, "new").snapshots()) == 1
        foreign = repositories.node_repository(target, "new")
        foreign.path = "half"
        with pytest.raises(ResticError, match="does not open"):
            await Restic(foreign).snapshots()

    in_background(check()).result()


@needs_restic
@pytest.mark.soak
def test_the_state_comes_back_from_its_target(
    cluster: ServedCluster, node: FakeDaemon, swarm: Run, target: BackupTarget, monkeypatch: pytest.MonkeyPatch
) -> None:
    def prepare() -> None:
        in_background(repositories.prepare_target(target, cluster.snapshot)).result()

    folder = Path(target.spec.url)
    with pytest.raises(RefusedError, match="no folder"):
        prepare()
    folder.mkdir()
    copier = in_background(StateCopier(cluster).run(cluster.term))
    try:
        assert "no such repository" in swarm("backup-target", "sync").err
        prepare()
        assert swarm("backup-target", "sync").code == 0
    finally:
        copier.cancel()
    prepare()
    overdue = copy_of(target)
    overdue.state.taken_s = 7200  # so the next copy also thins out
    in_background(StateCopier(cluster).copy_to(overdue, cluster.term)).result()
    with fetched_state(target.spec, target.credentials, "", folder) as file:
        state = read_backup(Path(file), PASSPHRASE.encode()).state
    assert state.index == cluster.get(BACKUP_TARGET, "nas").state.index
    assert state.backup_targets[target.id].credentials == target.credentials

    restore = ("restore", "--from", str(folder), "--advertise-addr", "127.0.0.1")
    assert "The latest for --snapshot" in swarm(*restore, "--snapshot", "none").err
    with monkeypatch.context() as wrong:
        wrong.setenv(VARIABLE, "another passphrase")
        assert "passphrase does not open" in swarm(*restore).err
    assert "backups restore --all" in swarm(*restore).out
    assert not Path(node.requests[0].path).exists()

    in_background(repositories.opened(target, STATE_REPOSITORY).store("x", b"x", ["other"])).result()
    with pytest.raises(RefusedError, match="another cluster"):
        prepare()
