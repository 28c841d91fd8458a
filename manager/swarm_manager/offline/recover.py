"""`swarm-manager recover`: this manager, whose cluster lost its quorum, becomes its only one.

All it holds counts, committed or not: a write that was acknowledged is in the logs of a majority, and this manager may
be part of that majority without knowing so.  What it never received is lost.  See raft_folder.py for why a crash leaves
the old cluster or the new one.
"""

import time

from swarm_api._kept_data import Progress, note_progress
from swarm_api.addresses import raft_address
from swarm_api.epochs import first_index, first_term, next_epoch
from swarm_api.files._presence import is_there
from swarm_api.naming import node_name
from swarm_api.node_file import NodeFile
from swarm_api.node_pb2 import RecoverRequest, RecoverResponse
from swarm_api.objects_pb2 import Node, Restoration
from swarm_api.types_pb2 import NodeRole

from swarm_manager.audit import records
from swarm_manager.ca.unlock_key import unlock_key_bytes
from swarm_manager.config import Settings, read_node
from swarm_manager.core.cluster.reset import ClusterReset, former_managers, reset_cluster
from swarm_manager.core.state import codec
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.times import SECOND_NS, after_rest, timestamp
from swarm_manager.errors import StartError
from swarm_manager.membership.members_file import InitialMembers, save_members
from swarm_manager.offline import raft_folder
from swarm_manager.raft.config import Member
from swarm_manager.raft.errors import RaftError
from swarm_manager.rpc.auth import LOCAL_ADMIN
from swarm_manager.store.offline import OfflineState, read_offline, write_initial


def recover(settings: Settings, request: RecoverRequest) -> RecoverResponse:
    """Rewrite this manager's Raft data to itself alone, in a new epoch.

    The manager must not run. Raises StartError, with nothing changed, if that is impossible.
    """
    node = read_node(settings)
    unlock_key = unlock_key_bytes(request.unlock_key) if request.unlock_key else None
    try:
        raft_folder.finish_swap(settings)
        if not is_there(settings.raft_dir):
            raise StartError(f"{settings.raft_dir} does not exist: this node runs no manager, or has lost its data")
        return _recover(settings, node, unlock_key)
    except (OSError, RaftError, codec.SnapshotError) as error:
        why = (error.strerror if isinstance(error, OSError) else "") or str(error)
        raise StartError(f"the manager's data in {settings.raft_dir} stay as they were: {why}") from error


def _recover(settings: Settings, node: NodeFile, unlock_key: bytes | None) -> RecoverResponse:
    with raft_folder.opened(settings, unlock_key) as disk:  # held to the end: no manager starts meanwhile
        old = read_offline(disk)
        now_ns = time.time_ns()
        restored_at_ns = after_rest(old.state.clock_ns, old.state.wall_ahead_ns, now_ns)
        epoch = next_epoch(old.term, now_ns / SECOND_NS)
        reset = ClusterReset(
            _sole_manager(old, node),
            first_index(epoch, old.last_index),
            Restoration(epoch=epoch, restored_at=timestamp(restored_at_ns)),
            records.of_call(LOCAL_ADMIN, "Recover", records.DONE, old.state, node.node_id),
        )
        member = Member(node.node_id, raft_address(node.advertise_address))
        state = codec.dump(reset_cluster(old.state, reset))
        raft_folder.prepare_swap(
            settings,
            disk.ring,
            lambda new: write_initial(new, member, state, index=reset.index, term=first_term(epoch)),
        )
        raft_folder.commit_swap(settings)
        raft_folder.finish_swap(settings)
        save_members(settings, InitialMembers((member,), joining=False))  # its join point is of the old log
        note_progress(settings, Progress(epoch, reset.index))  # an old leader may speak before this manager starts
    return RecoverResponse(
        node_id=node.node_id,
        cluster_id=node.cluster_id,
        epoch=epoch,
        unconfirmed=old.unconfirmed,
        former_managers=sorted(node_name(former) for former in former_managers(old.state, node.node_id)),
    )


def _sole_manager(old: OfflineState, node: NodeFile) -> Node:
    """This node as the only manager; StartError when its data do not say that it is one."""
    known = old.state.nodes.get(node.node_id)
    if old.state.cluster is None or known is None:
        raise StartError("this manager has not received the cluster's state yet: recover on another one")
    if known.spec.role != NodeRole.NODE_ROLE_MANAGER:
        raise StartError("this node had been demoted: recover on one that is still a manager")
    sole_manager = copy_of(known)
    sole_manager.manager_address = node.advertise_address
    return sole_manager
