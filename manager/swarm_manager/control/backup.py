"""Online backups: the whole state as one stream.

A snapshot never changes, so a thread serializes it piece by piece, as fast as the client reads: neither the manager's
event loop nor Raft waits for it.
"""

import asyncio
from collections.abc import AsyncIterator

from swarm_api.backup_pb2 import BackupHead
from swarm_api.control_pb2 import BackupMessage, BackupRequest
from swarm_api.kinds import KINDS
from swarm_api.releases import VERSION

from swarm_manager.core.state import codec
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import now_timestamp
from swarm_manager.store.managers import cluster_of


class BackupRpcs(ServicerBase):
    """Backup."""

    async def Backup(self, request: BackupRequest) -> AsyncIterator[BackupMessage]:
        """First the head, then the state, with every write that was acknowledged before the call."""
        snapshot, term = await self._store.read(), self._store.raft.term
        yield BackupMessage(head=head_of(snapshot, term))
        pieces = codec.dump(snapshot)
        while piece := await asyncio.to_thread(next, pieces, b""):
            yield BackupMessage(state=piece)


def head_of(snapshot: Snapshot, term: int) -> BackupHead:
    """Describe a backup that is taken now."""
    cluster = cluster_of(snapshot)
    return BackupHead(
        schema_version=codec.schema_of(cluster),
        raftswarm_version=VERSION,
        cluster_id=cluster.id,
        cluster_name=cluster.spec.annotations.name,
        taken_at=now_timestamp(),
        term=term,
        index=snapshot.index,
        objects={kind.noun: sum(1 for _ in snapshot.all_of(kind.number)) for kind in KINDS.values()},
        requests=len(snapshot.requests),
    )
