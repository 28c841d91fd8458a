"""A backup, or a manager's own data, becomes a cluster of one manager; or nothing has happened."""

import contextlib
import errno
import itertools
import json
import os
from collections.abc import Callable
from datetime import timedelta
from functools import partial
from pathlib import Path

import pytest
from swarm_api._kept_data import Progress, is_kept, must_keep, note_progress
from swarm_api.backup_pb2 import BackupHead
from swarm_api.epochs import epoch_of, first_term
from swarm_api.node_file import NodeFile
from swarm_api.node_pb2 import InitRequest, RecoverRequest, RestoreRequest
from swarm_api.objects_pb2 import Node, Service
from swarm_api.security.audit_chain import AuditChain
from swarm_api.security.backup_file import write_backup
from swarm_api.security.identity import ROLE_MANAGER, NodeCredentials, utc_now
from swarm_api.store_pb2 import ChangeSet
from swarm_api.types_pb2 import NodeRole, NodeState
from swarm_manager.ca import pki
from swarm_manager.ca.unlock_key import new_unlock_key, unlock_key_bytes
from swarm_manager.config import Settings
from swarm_manager.core.state import codec, machine
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.errors import StartError
from swarm_manager.membership.members_file import InitialMembers, load_members, save_members
from swarm_manager.offline import raft_folder
from swarm_manager.offline.init import init
from swarm_manager.offline.recover import recover
from swarm_manager.offline.restore import restore
from swarm_manager.raft.codec import regular_command
from swarm_manager.raft.config import LOG_START, LogPosition, Member, Membership
from swarm_manager.raft.storage.data_keys import KeyFile
from swarm_manager.raft.storage.disk import LocalDisk
from swarm_manager.raft.storage.journal import Journal
from swarm_manager.store.bootstrap_entry import BootstrapFile
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.offline import OfflineState, read_offline, write_initial

from tests.unit.manager.stores import MemoryStore, cluster, node

PASSPHRASE = b"correct horse"
OLD_TERM = 3
ADDRESS = "10.0.9.9:2377"


def a_service(name: str) -> Service:
    service = Service(id=f"id-{name}")
    service.spec.annotations.name = name
    service.spec.task.container.image = "busybox"
    service.spec.replicated.replicas = 1
    return service


def a_state() -> Snapshot:
    """Managers m1 and m2, a worker, a service, and the CA."""
    store = MemoryStore()
    held = cluster()
    ca = pki.create_ca(held.id, utc_now())
    held.root_ca.certificate_pem, held.root_ca.key_pem = ca.certificate_pem, ca.key_pem
    store.put(
        held,
        node("m1", NodeRole.NODE_ROLE_MANAGER),
        node("m2", NodeRole.NODE_ROLE_MANAGER),
        node("w1"),
        a_service("web"),
    )
    return store.snapshot


@pytest.fixture
def settings(tmp_path: Path) -> Settings:
    return Settings(state_dir=tmp_path / "state", run_dir=tmp_path / "run")


def held_by(settings: Settings) -> OfflineState:
    with raft_folder.opened(settings) as disk:
        return read_offline(disk)


# Restoring


def backup_of(folder: Path, state: Snapshot, **head: object) -> Path:
    path = folder / "cluster.backup"
    backup_head = BackupHead(schema_version=codec.SCHEMA_VERSION, term=OLD_TERM, index=state.index, cluster_id="c1")
    backup_head.taken_at.FromSeconds(1_700_000_000)
    for name, value in head.items():
        setattr(backup_head, name, value)
    path.write_bytes(b"".join(write_backup(backup_head, codec.dump(state), PASSPHRASE, work_factor=1)))
    return path


def request(path: Path, passphrase: bytes = PASSPHRASE, address: str = ADDRESS) -> RestoreRequest:
    return RestoreRequest(
        path=str(path), passphrase=passphrase, advertise_address=address, nodes_due_after=timedelta(seconds=60)
    )


@pytest.fixture
def wanted(tmp_path: Path) -> RestoreRequest:
    return request(backup_of(tmp_path, a_state()))


def test_a_machine_becomes_the_only_manager(settings: Settings, wanted: RestoreRequest) -> None:
    made = restore(settings, wanted)
    assert (made.cluster_id, made.taken_at.ToJsonString()) == ("c1", "2023-11-14T22:13:20Z")
    assert list(made.nodes) == ["host-m1", "host-m2", "host-w1"]
    raft_folder.finish_swap(settings)
    held = held_by(settings)
    assert held.term == first_term(made.epoch) > OLD_TERM
    assert held.membership.voters == {made.node_id}
    assert held.last_index == held.state.index
    assert [s.spec.annotations.name for s in held.state.services.values()] == ["web"]
    restored = held.state.cluster
    assert restored is not None
    assert restored.restoration.epoch == made.epoch
    assert restored.restoration.nodes_due.seconds == restored.restoration.restored_at.seconds + 60


def test_its_certificate_is_valid_as_long_as_the_cluster_says(settings: Settings, tmp_path: Path) -> None:
    store = MemoryStore()
    store.restore(a_state())
    assert store.snapshot.cluster is not None
    changed = copy_of(store.snapshot.cluster)
    changed.spec.certificate_validity.FromTimedelta(timedelta(days=2))
    store.put(changed)
    restore(settings, request(backup_of(tmp_path, store.snapshot)))
    ends = NodeCredentials.load(settings.node_dir).identity().not_after
    assert timedelta(days=1) < ends - utc_now() <= timedelta(days=2)


def test_the_audit_log_goes_on_and_says_that_it_was_restored(settings: Settings, tmp_path: Path) -> None:
    change = ChangeSetBuilder()
    change.audit(b'"user":"ann","method":"CreateConfig","outcome":"done"')
    state = a_state()
    state, _ = machine.apply(state, state.index + 1, change.change_set)
    restore(settings, request(backup_of(tmp_path, state)))
    raft_folder.finish_swap(settings)
    chain, log = AuditChain(), held_by(settings).state.audit
    chain.add_all(line for _, line in log.after(0))
    assert (chain.problems, chain.last) == ([], 2)
    assert [json.loads(line)["method"] for _, line in log.after(0)] == ["CreateConfig", "Restore"]


def test_it_has_an_identity_of_the_old_ca(settings: Settings, wanted: RestoreRequest) -> None:
    made = restore(settings, wanted)
    file = NodeFile.load(settings.node_dir)
    assert (file.node_id, file.cluster_id, file.advertise_address) == (made.node_id, "c1", ADDRESS)
    me = NodeCredentials.load(settings.node_dir).identity()  # verified against the CA next to it
    assert (me.node_id, me.role, me.cluster_id) == (made.node_id, ROLE_MANAGER, "c1")
    initial = load_members(settings)
    assert ([m.node_id for m in initial.members], initial.joining) == ([made.node_id], False)


def test_it_waits_for_no_join_point_of_a_former_manager(settings: Settings, wanted: RestoreRequest) -> None:
    save_members(settings, InitialMembers((), joining=True, join_point=LogPosition(OLD_TERM, 2**60)))
    restore(settings, wanted)
    assert load_members(settings).join_point == LOG_START


def test_the_same_backup_restored_again_begins_a_later_or_the_same_epoch_never_an_earlier(
    tmp_path: Path, wanted: RestoreRequest
) -> None:
    epochs = [restore(Settings(state_dir=tmp_path / f"m{n}"), wanted).epoch for n in range(2)]
    assert epochs == sorted(epochs)


def nothing_happened(settings: Settings) -> bool:
    files = [p for p in settings.state_dir.rglob("*") if p.is_file()] if settings.state_dir.exists() else []
    return files == []


def test_no_such_file(settings: Settings, tmp_path: Path) -> None:
    with pytest.raises(StartError, match="No such file"):
        restore(settings, request(tmp_path / "nowhere"))
    assert nothing_happened(settings)


def test_a_wrong_passphrase(settings: Settings, wanted: RestoreRequest) -> None:
    with pytest.raises(StartError, match="passphrase is wrong"):
        restore(settings, request(Path(wanted.path), b"wrong"))
    assert nothing_happened(settings)


@pytest.mark.parametrize(
    "damage", [lambda d: d[:-1], lambda d: d[:-9] + bytes([d[-9] ^ 1]) + d[-8:], lambda d: b"tar" + d]
)
def test_a_damaged_file_and_what_is_no_backup(
    damage: Callable[[bytes], bytes], settings: Settings, wanted: RestoreRequest
) -> None:
    Path(wanted.path).write_bytes(damage(Path(wanted.path).read_bytes()))
    with pytest.raises(StartError, match=r"damaged|not a backup"):
        restore(settings, wanted)
    assert nothing_happened(settings)


def test_a_state_that_only_a_newer_version_knows(settings: Settings, tmp_path: Path) -> None:
    path = backup_of(tmp_path, a_state(), schema_version=codec.SCHEMA_VERSION + 1, raftswarm_version="9.9")
    with pytest.raises(StartError, match=r"made by raftswarm 9\.9"):
        restore(settings, request(path))
    assert nothing_happened(settings)


def test_a_backup_without_a_cluster(settings: Settings, tmp_path: Path) -> None:
    with pytest.raises(StartError, match="holds no cluster"):
        restore(settings, request(backup_of(tmp_path, Snapshot())))


def test_a_machine_that_is_a_node(settings: Settings, wanted: RestoreRequest) -> None:
    restore(settings, wanted)
    before = {p: p.read_bytes() for p in settings.state_dir.rglob("*") if p.is_file()}
    with pytest.raises(StartError, match="is a node already"):
        restore(settings, wanted)
    assert {p: p.read_bytes() for p in settings.state_dir.rglob("*") if p.is_file()} == before


def test_a_machine_with_a_managers_data(settings: Settings, wanted: RestoreRequest) -> None:
    settings.raft_dir.mkdir(parents=True)
    (settings.raft_dir / "vote").write_bytes(b"x")
    with pytest.raises(StartError, match="data of a manager already"):
        restore(settings, wanted)


@pytest.mark.parametrize("address", ["10.0.9.9", "name:2377", "0.0.0.0:2377"])
def test_an_unreachable_address_is_refused(address: str, settings: Settings, wanted: RestoreRequest) -> None:
    with pytest.raises(StartError, match="advertise-address"):
        restore(settings, request(Path(wanted.path), address=address))


def test_a_disk_that_refuses(settings: Settings, wanted: RestoreRequest) -> None:
    settings.state_dir.mkdir()
    (settings.state_dir / "manager").write_text("in the way")
    with pytest.raises(StartError, match="nothing was changed"):
        restore(settings, wanted)
    assert not (settings.node_dir / "node.json").exists()


def test_an_interrupted_restore_starts_over(
    settings: Settings, wanted: RestoreRequest, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Killed just before node.json, all else is there: the machine is not a node, and a second restore takes over."""

    class Killed(BaseException):
        pass

    def die(*_: object) -> None:
        raise Killed

    with monkeypatch.context() as patched:
        patched.setattr(NodeFile, "save", die)
        with pytest.raises(Killed):
            restore(settings, wanted)
    made = restore(settings, wanted)
    raft_folder.finish_swap(settings)
    assert held_by(settings).membership.voters == {made.node_id}


# After an attempt that failed


class Killed(BaseException):
    """The process dies."""


def fails_at(step: int, failure: BaseException, attempt: Callable[[], object], patch: pytest.MonkeyPatch) -> bool:
    """Whether the attempt failed when it synced to disk for the `step`-th time."""
    sync, steps = os.fsync, itertools.count(1)

    def fsync(handle: int) -> None:
        if next(steps) >= step:
            raise failure
        sync(handle)

    with patch.context() as patched:
        patched.setattr(os, "fsync", fsync)
        try:
            attempt()
        except (StartError, Killed):
            return True
    return False


def first_change_set(settings: Settings) -> ChangeSet:
    """What the manager commits when it starts."""
    with contextlib.closing(KeyFile(LocalDisk(settings.key_dir))) as key_file:
        return BootstrapFile(settings.bootstrap_file, key_file.open()).load()


@pytest.mark.long
@pytest.mark.parametrize("failure", [Killed(), OSError(errno.ENOSPC, "No space left on device")])
@pytest.mark.parametrize("first", ["init", "restore"])
def test_whatever_step_fails_the_next_attempt_succeeds(
    first: str, failure: BaseException, tmp_path: Path, wanted: RestoreRequest, monkeypatch: pytest.MonkeyPatch
) -> None:
    new = InitRequest(advertise_address=ADDRESS)
    for step in itertools.count(1):
        after_init, after_restore = (Settings(state_dir=tmp_path / f"{step}-{n}") for n in range(2))
        for settings in (after_init, after_restore):
            attempt = partial(init, settings, new) if first == "init" else partial(restore, settings, wanted)
            failed = fails_at(step, failure, attempt, monkeypatch)
            if NodeFile.exists(settings.node_dir):  # only its folder was not synced
                failed = False
            if not failed:
                assert step > 5, "that many files were written before"
                return
        made = init(after_init, new)
        raft_folder.finish_swap(after_init)
        assert not after_init.raft_dir.exists(), "a new cluster has no data of a backup"
        assert made.node_id in {one.id for one in first_change_set(after_init).changes}
        restored = restore(after_restore, wanted)
        raft_folder.finish_swap(after_restore)
        assert held_by(after_restore).membership.voters == {restored.node_id}
        assert not after_restore.bootstrap_file.exists(), "a restored cluster is not created again"


# Recovering


def identity(settings: Settings, node_id: str = "m1") -> None:
    settings.node_dir.mkdir(parents=True)
    address = "10.0.0.1:2377"
    NodeFile(node_id, "c1", ROLE_MANAGER, address, managers=(address,)).save(settings.node_dir)


def change(obj: Node | Service, *, request_id: str = "") -> ChangeSet:
    edit = ChangeSetBuilder()
    edit.create(obj)
    edit.change_set.request_id = request_id
    return edit.change_set


@pytest.fixture
def survivor(settings: Settings) -> Settings:
    """m1 of two, whose log continues with a committed and an unconfirmed entry."""
    identity(settings)
    state = a_state()
    with raft_folder.opened(settings) as disk:
        write_initial(disk, Member("m1", "10.0.0.1:2378"), codec.dump(state), index=state.index, term=OLD_TERM)
        log = Journal(disk, Membership.of(()))
        index, confirmed = state.index, change(a_service("committed"), request_id="r1")
        log.add(regular_command(confirmed.SerializeToString()), index + 1, OLD_TERM)
        log.note_commit(index + 1)
        assert log.sync()
        log.add(regular_command(b"\xff no change set"), index + 2, OLD_TERM)
        log.add(regular_command(change(a_service("unconfirmed")).SerializeToString()), index + 3, OLD_TERM)
        assert log.sync()
        log.close()
    return settings


def test_all_it_holds_is_kept_committed_or_not(survivor: Settings) -> None:
    made = recover(survivor, RecoverRequest())
    assert (made.node_id, made.cluster_id, list(made.former_managers)) == ("m1", "c1", ["host-m2"])
    assert made.unconfirmed == 2
    held = held_by(survivor)
    names = {s.spec.annotations.name for s in held.state.services.values()}
    assert names == {"web", "committed", "unconfirmed"}
    assert "r1" in held.state.requests  # a retry of it is still answered, not done again
    assert epoch_of(held.term) == made.epoch
    assert held.membership.voters == {"m1"}
    assert held.state.nodes["m1"].spec.role == NodeRole.NODE_ROLE_MANAGER
    assert held.state.nodes["m2"].spec.role == NodeRole.NODE_ROLE_WORKER
    assert held.state.nodes["w1"].status.state == NodeState.NODE_STATE_READY
    assert [json.loads(line)["method"] for _, line in held.state.audit.after(0)] == ["Recover"]


def test_a_recovered_manager_waits_for_no_join_point(survivor: Settings) -> None:
    save_members(survivor, InitialMembers((), joining=True, join_point=LogPosition(OLD_TERM, 2**60)))
    recover(survivor, RecoverRequest())
    assert load_members(survivor) == InitialMembers((Member("m1", "10.0.0.1:2378"),), False, LOG_START)


def test_kept_data_are_recovered_and_no_leader_of_the_old_epoch_has_them_deleted(survivor: Settings) -> None:
    note_progress(survivor, Progress(0, 50))
    assert must_keep(survivor, Progress(0, 49))
    recover(survivor, RecoverRequest())
    assert not is_kept(survivor)
    assert must_keep(survivor, Progress(0, 2**60))


def test_what_there_was_is_kept_next_to_it(survivor: Settings) -> None:
    recover(survivor, RecoverRequest())
    (old,) = survivor.raft_dir.parent.glob("raft.before-*")
    survivor.raft_dir.rename(survivor.raft_dir.with_name("gone"))
    old.rename(survivor.raft_dir)
    assert held_by(survivor).term == OLD_TERM, "encrypted with keys that are still there"


def test_recovering_again_begins_another_epoch(survivor: Settings) -> None:
    first, second = recover(survivor, RecoverRequest()), recover(survivor, RecoverRequest())
    assert second.epoch > first.epoch
    assert second.unconfirmed == 0
    assert len(list(survivor.raft_dir.parent.glob("raft.before-*"))) == 2


@pytest.mark.parametrize("step", ["prepare_swap", "commit_swap", "finish_swap"])
@pytest.mark.parametrize("moment", ["before", "after"])
def test_killed_at_any_step_there_is_the_old_or_the_new(
    step: str, moment: str, survivor: Settings, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Killed(BaseException):
        pass

    real = getattr(raft_folder, step)
    calls = 0

    def dying(*arguments: object) -> None:
        nonlocal calls
        calls += 1
        if step == "finish_swap" and calls == 1:  # the one that tidies up before anything else
            real(*arguments)
            return
        if moment == "after":
            real(*arguments)
        raise Killed

    with monkeypatch.context() as patched:
        patched.setattr(raft_folder, step, dying)
        with pytest.raises(Killed):
            recover(survivor, RecoverRequest())
    raft_folder.finish_swap(survivor)  # as a manager does that starts
    is_new = epoch_of(held_by(survivor).term) > 0
    decided = (step, moment) in {("commit_swap", "after"), ("finish_swap", "before"), ("finish_swap", "after")}
    assert is_new == decided
    recover(survivor, RecoverRequest())
    assert len(held_by(survivor).state.services) == 3


def test_killed_between_the_two_renames(survivor: Settings) -> None:
    """`raft` is out of the way and `raft.next` is not in place yet."""
    sole_manager = Member("m1", "10.0.0.1:2378")
    with raft_folder.opened(survivor) as disk:
        state = read_offline(disk).state
        raft_folder.prepare_swap(
            survivor,
            disk.ring,
            lambda new: write_initial(new, sole_manager, codec.dump(state), index=9, term=first_term(5)),
        )
    raft_folder.commit_swap(survivor)
    survivor.raft_dir.rename(survivor.raft_dir.with_name("raft.before-x"))
    raft_folder.finish_swap(survivor)
    assert held_by(survivor).term == first_term(5)


def test_with_autolock_it_takes_the_unlock_key(survivor: Settings) -> None:
    unlock_key = new_unlock_key()
    with raft_folder.opened(survivor) as disk:
        disk.ring.wrap(unlock_key_bytes(unlock_key), as_of=1)
    for key, complaint in (("", "locked: the cluster's unlock key opens them"), (new_unlock_key(), "not the key")):
        with pytest.raises(StartError, match=complaint):
            recover(survivor, RecoverRequest(unlock_key=key))
    made = recover(survivor, RecoverRequest(unlock_key=unlock_key))
    with raft_folder.opened(survivor, unlock_key_bytes(unlock_key)) as disk:
        assert read_offline(disk).term == first_term(made.epoch)


@pytest.mark.parametrize("killed", [False, True])
def test_data_of_an_earlier_epoch_are_moved_away_when_a_manager_joins_again(
    killed: bool, survivor: Settings, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Killed(BaseException):
        pass

    def die(*_: object) -> None:
        raise Killed

    survivor.members_file.write_text("whom it started with")
    if killed:  # when the mark is there, and nothing else has happened
        with monkeypatch.context() as patched:
            patched.setattr(raft_folder, "finish_swap", die)
            with pytest.raises(Killed):
                raft_folder.set_aside(survivor)
        raft_folder.finish_swap(survivor)  # as the next start does
    else:
        raft_folder.set_aside(survivor)
    assert load_members(survivor) is None, "it asks to be taken in"
    assert not survivor.raft_dir.exists()
    (aside,) = survivor.raft_dir.parent.glob("raft.*")
    aside.rename(survivor.raft_dir)
    assert held_by(survivor).term == OLD_TERM
    raft_folder.finish_swap(survivor)
    assert survivor.raft_dir.exists(), "done once"


def test_while_its_manager_runs_it_is_refused(survivor: Settings) -> None:
    disk = LocalDisk(survivor.raft_dir)  # a manager holds this lock
    with pytest.raises(StartError, match="another manager process"):
        recover(survivor, RecoverRequest())
    disk.close()
    assert held_by(survivor).term == OLD_TERM


def test_a_full_disk_changes_nothing(survivor: Settings, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*_: object) -> None:
        raise OSError(28, "No space left on device")

    with monkeypatch.context() as patched:
        patched.setattr(LocalDisk, "replace", full)
        with pytest.raises(StartError, match=r"stay as they were: No space left"):
            recover(survivor, RecoverRequest())
    assert held_by(survivor).term == OLD_TERM
    assert not list(survivor.raft_dir.parent.glob("raft.*"))


def test_damaged_data_are_named_and_left_alone(survivor: Settings) -> None:
    snapshot = survivor.raft_dir / "snapshot"
    data = bytearray(snapshot.read_bytes())
    data[len(data) // 2] ^= 1
    snapshot.write_bytes(data)
    with pytest.raises(StartError, match=r"stay as they were.*damaged"):
        recover(survivor, RecoverRequest())
    assert snapshot.read_bytes() == data


def test_a_node_without_data_or_demoted_learns_why(settings: Settings, survivor: Settings) -> None:
    file = json.loads((survivor.node_dir / "node.json").read_text())
    (survivor.node_dir / "node.json").write_text(json.dumps({**file, "node_id": "w1"}))
    with pytest.raises(StartError, match="had been demoted"):
        recover(survivor, RecoverRequest())
    (survivor.node_dir / "node.json").write_text(json.dumps({**file, "node_id": "stranger"}))
    with pytest.raises(StartError, match="has not received"):
        recover(survivor, RecoverRequest())
    for path in survivor.raft_dir.iterdir():
        path.unlink()
    with pytest.raises(StartError, match="holds no log"):
        recover(survivor, RecoverRequest())
    assert not (survivor.raft_dir / "founding").exists()
    survivor.raft_dir.rename(survivor.raft_dir.with_name("gone"))
    with pytest.raises(StartError, match="does not exist"):
        recover(survivor, RecoverRequest())


def test_a_machine_that_is_not_a_node(settings: Settings) -> None:
    with pytest.raises(StartError, match="not a node yet"):
        recover(settings, RecoverRequest())
