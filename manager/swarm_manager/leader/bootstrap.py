"""What a new leader commits first: the objects that `init` prepared, the ingress network, and migrations."""

import asyncio
from itertools import islice

import structlog
from swarm_api.ids import new_id
from swarm_api.naming import INGRESS_NETWORK
from swarm_api.objects_pb2 import ObjectKind

from swarm_manager.core.allocate.allocator import new_ingress_network
from swarm_manager.core.cluster.migrate import migrated
from swarm_manager.core.state.snapshot import View
from swarm_manager.leader.jobs import commit
from swarm_manager.store.bootstrap_entry import BootstrapFile
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Committed, Store

_log = structlog.get_logger("bootstrap")
_MIGRATED_AT_ONCE = 16  # objects, so that an entry stays small


class Bootstrap:
    """Commits the bootstrap entry of `swarm-manager init`, creates the ingress network, and migrates old objects."""

    def __init__(self, store: Store, file: BootstrapFile) -> None:
        self._store = store
        self._file = file

    async def run(self, term: int) -> None:
        """Commit what is missing, then wait to be cancelled, as the other loops do."""
        await self._commit_entry(term)
        await self._create_ingress(term)
        while any(migrated(self._store.snapshot)):
            await commit(self._store, term, _migrate_some)
        await asyncio.Event().wait()

    async def _commit_entry(self, term: int) -> None:
        if not self._file.exists():
            return
        if self._store.snapshot.cluster is None:
            outcome = await self._store.propose(self._file.load(), term)
            _log.info("the cluster is created", committed=isinstance(outcome, Committed))
        if self._store.snapshot.cluster is not None:
            self._file.remove()

    async def _create_ingress(self, term: int) -> None:
        snapshot = self._store.snapshot
        if snapshot.cluster is None or snapshot.id_of_name(ObjectKind.OBJECT_KIND_NETWORK, INGRESS_NETWORK) is not None:
            return
        builder = ChangeSetBuilder()
        builder.create(new_ingress_network(new_id()))
        await self._store.propose(builder.change_set, term)


def _migrate_some(view: View, changes: ChangeSetBuilder) -> None:
    for changed in islice(migrated(view), _MIGRATED_AT_ONCE):
        changes.update(changed)
