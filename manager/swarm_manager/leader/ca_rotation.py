"""Takes the steps of a replacement of the CA, each when all nodes have done the last (`ca/rotation.py`).

Also begins one, and replaces the other keys, after a compromised node was removed (`control/compromised_nodes.py`).
"""

import asyncio
from collections.abc import Iterable, Iterator

import structlog
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.kinds import CLUSTER
from swarm_api.objects_pb2 import Cluster, User
from swarm_api.security.identity import utc_now
from swarm_api.security.trust_digest import trust_digest

from swarm_manager.ca import rotation, web_sessions
from swarm_manager.core.cluster.ca_progress import ca_progress
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.times import ns
from swarm_manager.pace import until_next
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store
from swarm_manager.store.managers import unlinked_managers

_log = structlog.get_logger("ca")
_INTERVAL_S = 0.5
# Nodes report what is in their files, and managers read those once a second: a step that came sooner could make a link
# between managers fail, which would then be made again.
_SETTLE_S = 1.5


class CaRotator:
    """Looks at the state regularly during a rotation: a new leader continues where the last one stopped."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def run(self, term: int) -> None:
        """Work until cancelled."""
        async with self._store.subscribe(CLUSTER) as changes:
            while True:
                while not _has_work(self._store.snapshot.cluster):
                    await changes.wait()
                await self.replace_exposed(term)
                if self._is_due():
                    await asyncio.sleep(_SETTLE_S)
                    await self.step(term)
                await asyncio.sleep(until_next(_INTERVAL_S))

    async def replace_exposed(self, term: int) -> None:
        """Replace the keys that a compromised node knew, once no removed node is a member of Raft."""
        cluster, members = self._store.snapshot.cluster, self._store.raft.members
        if cluster is None or not cluster.keys_exposed or members.keys() & set(cluster.revoked_nodes):
            return
        changed = copy_of(cluster)
        rotation.replace_exposed(changed, utc_now())
        await self._propose(term, changed)
        _log.warning("a compromised node knew the cluster's keys: they are being replaced")

    async def step(self, term: int) -> None:
        """Take the next step, if it is due."""
        cluster = self._store.snapshot.cluster
        if cluster is None or not self._is_due():
            return
        changed = copy_of(cluster)
        rotation.advance(changed, utc_now())
        if not cluster.root_ca.rotation.issues:
            await self._propose(term, changed)
            _log.info("the next CA issues certificates")
            return
        began = cluster.root_ca.rotation.started_at
        await self._propose(term, changed, *_without_certificates_before(began, self._store.snapshot.users.values()))
        _log.info("the CA was replaced")

    async def _propose(self, term: int, *changed: Cluster | User) -> None:
        changes = ChangeSetBuilder()
        for obj in changed:
            changes.update(obj)
        await self._store.propose(changes.change_set, term)  # after a conflict, the next look decides again

    def _is_due(self) -> bool:
        """Whether a rotation is under way, and all nodes have done its present step."""
        snapshot = self._store.snapshot
        if snapshot.cluster is None or not snapshot.cluster.root_ca.HasField("rotation"):
            return False
        wanted = trust_digest(rotation.trusted(snapshot.cluster.root_ca))
        progress = ca_progress(snapshot, wanted, unlinked_managers(self._store.raft), self._store.clock.read().now_ns)
        return progress.is_done(snapshot)


def _has_work(cluster: Cluster | None) -> bool:
    return cluster is not None and (cluster.keys_exposed or cluster.root_ca.HasField("rotation"))


def _without_certificates_before(began: Timestamp, users: Iterable[User]) -> Iterator[User]:
    """The users who had certificates of the CA that is gone, without those."""
    for user in users:
        kept = web_sessions.kept_after_rotation(user, ns(began))
        if len(kept) < len(user.certificates):
            changed = copy_of(user)
            del changed.certificates[:]
            changed.certificates.extend(kept)
            yield changed
