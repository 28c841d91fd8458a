"""Writes a file into each target that is a folder, and has a second node look for it (`core/backups/sharing.py`).

The file has a new name each time, so a copy of the folder does not pass. The node gets no password.
"""

import asyncio
import posixpath
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from google.protobuf.message import DecodeError
from swarm_api.backup_target_state_pb2 import BackupTarget, SharingCheck
from swarm_api.files.machine_files import on_machine
from swarm_api.ids import new_id
from swarm_api.kinds import BACKUP_TARGET, NODE
from swarm_api.node_volumes_pb2 import InspectMountSourcesRequest, MountSources
from swarm_api.restic.targets import STATE_REPOSITORY

from swarm_manager.core.backups.sharing import failed_probe, needs_probe, probe_readers
from swarm_manager.core.state.derived import Excerpts
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, ask_node
from swarm_manager.errors import ManagerError
from swarm_manager.leader.jobs import Jobs, commit
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

_INTERVAL_S = 3600.0
_RETRY_S = 20.0  # less than an alert waits: nodes take a moment to find a new leader
_ANSWER_TIMEOUT_S = 10.0
_node_states = Excerpts(NODE, lambda node: node.status.state)
_target_settings = Excerpts(
    BACKUP_TARGET, lambda target: (target.spec.url, target.read_only, target.state.wanted_index)
)


@dataclass(slots=True)
class SharingProber:
    """Probes when a target is added or updated, when nodes come or go, and each hour."""

    store: Store
    nodes: NodeCalls

    async def run(self, term: int) -> None:
        """Work until cancelled. Each target has its own job, as a file server may hang."""
        subscription = self.store.subscribe(BACKUP_TARGET, NODE, inputs=self._watched)
        async with subscription as changes, asyncio.TaskGroup() as group:
            jobs: Jobs[str] = Jobs(group, changes.wake)
            while True:
                view = self.store.snapshot
                folders = (target for target in view.backup_targets.values() if needs_probe(view, target))
                jobs.keep({target.id: partial(self._keep_probing, term, target.id) for target in folders})
                await changes.wait(_INTERVAL_S)

    def _watched(self) -> tuple[object, ...]:
        view = self.store.snapshot
        return (_target_settings.of(view), _node_states.of(view)) if view.backup_targets else ()

    async def _keep_probing(self, term: int, target_id: str) -> None:
        async with self.store.subscribe(BACKUP_TARGET, NODE, inputs=self._watched) as changes:
            while target := self.store.snapshot.backup_targets.get(target_id):
                result = target.sharing
                with suppress(OSError):  # the copy of the state reports a target that the leader cannot write
                    result = await self._probe(target)
                await commit(self.store, term, partial(_note, target_id, result))
                await changes.wait(_RETRY_S if result.error else _INTERVAL_S)

    async def _probe(self, target: BackupTarget) -> SharingCheck:
        # An empty mount point lacks this repository, so nothing is written there.
        path = posixpath.join(target.spec.url, STATE_REPOSITORY, f".probe-{new_id()}")
        file = await asyncio.to_thread(on_machine, path)
        await asyncio.to_thread(file.touch)
        try:
            return await self._look_for(target, path)
        finally:
            with suppress(OSError):
                await asyncio.to_thread(file.unlink)

    async def _look_for(self, target: BackupTarget, path: str) -> SharingCheck:
        view = self.store.snapshot
        writer_id = self.store.raft.node_id
        request = InspectMountSourcesRequest(paths=[path])
        lacking_ids = []
        for node_id in probe_readers(view, writer_id):
            with suppress(ManagerError, TimeoutError, DecodeError):
                answer = await ask_node(
                    self.nodes, node_id, "InspectMountSources", request, MountSources, _ANSWER_TIMEOUT_S
                )
                if any(found.id for found in answer.found):  # `paths` also has those on a failing disk
                    return SharingCheck(url=target.spec.url)
                lacking_ids.append(node_id)
        return failed_probe(view, target, writer_id, lacking_ids)


def _note(target_id: str, result: SharingCheck, view: View, changes: ChangeSetBuilder) -> None:
    stored = view.backup_targets.get(target_id)
    if stored is not None and stored.sharing != result:
        target = copy_of(stored)
        target.sharing.CopyFrom(result)
        changes.update(target)
