"""`swarm-manager restore`: a cluster of one manager, this machine as a new node, from a backup.

The order of writing makes it repeatable: the Raft data are prepared, the identity is written, the data are committed,
and `node.json`, which alone makes this machine a node, comes last.  A restore that was cut short leaves no node, and
the next one starts from the beginning.
"""

import contextlib
import time
from dataclasses import dataclass, replace
from pathlib import Path

from swarm_api import ids
from swarm_api.addresses import raft_address
from swarm_api.backup_pb2 import BackupHead
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.epochs import first_index, first_term, next_epoch
from swarm_api.kinds import BACKUP_TARGET
from swarm_api.naming import node_name
from swarm_api.node_file import NodeFile
from swarm_api.node_pb2 import RestoreRequest, RestoreResponse
from swarm_api.objects_pb2 import Cluster, Node, Restoration
from swarm_api.security import backup_file
from swarm_api.security.identity import ROLE_MANAGER
from swarm_api.types_pb2 import NodeState

from swarm_manager.audit import records
from swarm_manager.ca.issue import remember
from swarm_manager.config import Settings, check_advertised_address, check_listen_address
from swarm_manager.core.cluster.reset import ClusterReset, reset_cluster
from swarm_manager.core.rehearsal import (
    about_living_original,
    is_rehearsal,
    restored_targets,
    target_warnings,
)
from swarm_manager.core.state import codec
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import SECOND_NS, after_rest, timestamp
from swarm_manager.core.state.transaction import Transaction
from swarm_manager.errors import StartError
from swarm_manager.offline import raft_folder
from swarm_manager.offline.init import refuse_node, save_sole_manager, sole_manager_credentials
from swarm_manager.offline.living_original import living_manager
from swarm_manager.raft.config import Member
from swarm_manager.raft.storage.data_keys import KeyFile
from swarm_manager.raft.storage.disk import LocalDisk
from swarm_manager.rpc.auth import LOCAL_ADMIN
from swarm_manager.store.offline import write_initial


@dataclass(frozen=True, slots=True)
class Backup:
    """A backup that was read to its end and is intact."""

    head: BackupHead
    state: Snapshot
    cluster: Cluster


def restore(settings: Settings, request: RestoreRequest) -> RestoreResponse:
    """Make Raft data and identity below the state directory; StartError, and nothing changed, when it cannot be."""
    listen_address = request.listen_address or settings.listen_address
    check_advertised_address(request.advertise_address)
    if listen_address:
        check_listen_address(listen_address)
    refuse_node(settings)
    backup = read_backup(Path(request.path), request.passphrase)
    request.rehearsal |= is_rehearsal(backup.state)
    original = None if request.rehearsal else living_manager(backup.state, backup.cluster)
    request.rehearsal |= original is not None
    if request.rehearsal:
        _refuse_known_address(backup.state, request.advertise_address)
    reset = _reset_to_one(backup, request, time.time_ns())
    targets = restored_targets(backup.state, request, backup.head.target_id)
    try:
        _write(settings, _with_targets(backup, targets), reset, listen_address, request.data_path_address)
    except OSError as error:
        with contextlib.suppress(OSError):
            settings.remove_leftovers()
        raise StartError(
            f"{settings.state_dir} cannot be written ({error.strerror or error}): nothing was changed on this machine; "
            "make room or choose another --state-dir, then restore again"
        ) from error
    warnings = target_warnings(backup.state, targets, rehearsal=request.rehearsal)
    if original is not None:
        warnings.append(about_living_original(original))
    return RestoreResponse(
        node_id=reset.sole_manager.id,
        cluster_id=backup.cluster.id,
        taken_at=backup.head.taken_at,
        epoch=reset.restoration.epoch,
        nodes=sorted(node_name(node) for node in backup.state.nodes.values()),
        warnings=warnings,
        rehearsal=request.rehearsal,
    )


def read_backup(path: Path, passphrase: bytes) -> Backup:
    """The whole backup, decrypted and checked; StartError when it is not one, or not one for this version."""
    try:
        with path.open("rb") as file:
            head, state = backup_file.read_backup(file, passphrase)
    except OSError as error:
        raise StartError(f"the backup {path} cannot be read: {error.strerror or error}") from error
    except backup_file.BackupFileError as error:
        raise StartError(f"{path}: {error}") from error
    if head.schema_version > codec.SCHEMA_VERSION:
        raise StartError(
            f"{path} was made by raftswarm {head.raftswarm_version}, whose state (schema {head.schema_version}) this "
            f"version (schema {codec.SCHEMA_VERSION}) does not know: restore it with that version or a newer one"
        )
    try:
        loaded = codec.load(state)
    except codec.SnapshotError as error:
        raise StartError(f"{path}: {error}") from error
    if loaded.cluster is None:
        raise StartError(f"{path} holds no cluster: it was taken while the cluster was being made; use another backup")
    return Backup(head, loaded, loaded.cluster)


def _reset_to_one(backup: Backup, request: RestoreRequest, now_ns: int) -> ClusterReset:
    epoch = next_epoch(backup.head.term, now_ns / SECOND_NS)
    restored_at_ns = after_rest(backup.state.clock_ns, backup.state.wall_ahead_ns, now_ns)
    now = timestamp(restored_at_ns)
    due = now if request.rehearsal else timestamp(restored_at_ns + request.nodes_due_after.ToNanoseconds())
    sole_manager = Node(id=ids.new_id(), manager_address=request.advertise_address)
    sole_manager.spec.availability = request.availability
    sole_manager.status.state = NodeState.NODE_STATE_UNKNOWN
    sole_manager.status.message = "The cluster was restored here; its daemon has not reported yet."
    sole_manager.status.since.CopyFrom(now)
    restoration = Restoration(epoch=epoch, restored_at=now, taken_at=backup.head.taken_at, nodes_due=due)
    audit = records.of_call(LOCAL_ADMIN, "Restore", records.DONE, backup.state, sole_manager.id)
    return ClusterReset(
        sole_manager, first_index(epoch, backup.state.index), restoration, audit, is_rehearsal=request.rehearsal
    )


def _refuse_known_address(state: Snapshot, address: str) -> None:
    for node in state.nodes.values():
        if node.manager_address == address:
            raise StartError(
                f"{address} is the address of the original's manager {node_name(node)}, and the others would step down "
                "if they met a rehearsal there: give --advertise-address another address or port"
            )


def _with_targets(backup: Backup, targets: list[BackupTarget]) -> Backup:
    txn = Transaction(backup.state)
    for target in targets:
        txn.put(BACKUP_TARGET.number, target)
    return replace(backup, state=txn.snapshot(backup.state.index))


def _write(
    settings: Settings, backup: Backup, reset: ClusterReset, listen_address: str, data_path_address: str
) -> None:
    settings.remove_leftovers()
    address = reset.sole_manager.manager_address
    member = Member(reset.sole_manager.id, raft_address(address))
    node = NodeFile(
        member.node_id, backup.cluster.id, ROLE_MANAGER, address, listen_address, (address,), data_path_address
    )
    credentials = sole_manager_credentials(node, backup.cluster)
    remember(reset.sole_manager, credentials.certificate_pem)
    state = codec.dump(reset_cluster(backup.state, reset))
    with contextlib.closing(KeyFile(LocalDisk(settings.key_dir))) as key_file:
        raft_folder.prepare_swap(
            settings,
            key_file.create(),
            lambda disk: write_initial(
                disk, member, state, index=reset.index, term=first_term(reset.restoration.epoch)
            ),
        )
    save_sole_manager(settings, node, credentials)
    raft_folder.commit_swap(settings)
    node.save(settings.node_dir)
