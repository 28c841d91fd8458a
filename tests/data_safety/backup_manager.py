"""The leader's real loops for backups and restores, and their RPCs, on the clock of a world."""

import asyncio
import selectors
import time
from math import ceil

from swarm_api.backups_pb2 import ListBackupsRequest
from swarm_manager.control.backup_restores import BackupRestoresRpcs
from swarm_manager.control.backups import BackupsRpcs
from swarm_manager.core.backups import state_copies
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.leader.backup_runner import BackupRunner
from swarm_manager.leader.restore_runner import RestoreRunner

from tests.data_safety.backup_nodes import BackupNodes
from tests.data_safety.manager import Manager
from tests.unit.core.simulated import START_NS

_QUIET_NS = 12 * SECOND_NS  # each loop tries again what is due within this time


class _SkippingSelector(selectors.SelectSelector):
    def __init__(self, world):
        super().__init__()
        self._world = world

    def select(self, timeout=None):
        self._world.now_ns += ceil(timeout * 1e6) * 1000
        return []


class WorldLoop(asyncio.SelectorEventLoop):
    """Moves the world's clock where another loop would wait."""

    def __init__(self, world):
        super().__init__(_SkippingSelector(world))
        self._world = world

    def time(self):
        return (self._world.now_ns - START_NS) / SECOND_NS


class BackupManager(Manager):
    def __init__(self, world, loop):
        super().__init__(world, loop)
        self._servicers += [BackupsRpcs(self._store), BackupRestoresRpcs(self._store)]
        self._store.ring = world.ring
        self._loop = loop
        self._nodes = BackupNodes(world)
        self._loops = []
        self._listed_at = -1

    def lead(self):
        self._store.ring.reset(self._world.snapshot.index)  # the state may be a restored one
        runners = (kind(self._store, self, self._world.target, time.time) for kind in (BackupRunner, RestoreRunner))
        self._loops = [self._loop.create_task(runner.run(self._store.term)) for runner in runners]

    def resign(self):
        self._store.term += 1
        for task in self._loops:
            task.cancel()
        self._run(asyncio.wait(self._loops))

    def look_again(self):
        super().look_again()
        self._world.changed_ns = self._world.now_ns

    async def call(self, node_id, method, requests, *_):
        host = self._world.host_of(node_id)
        if host is not None and hasattr(self._nodes, method):
            async for answer in getattr(self._nodes, method)(host, await anext(requests)):
                yield answer.SerializeToString()
        else:
            async for answer in super().call(node_id, method, requests):
                yield answer

    def _moves(self):
        yield from super()._moves()
        if self._world.now_ns < max(self._world.changed_ns, self._world.busy_until_ns) + _QUIET_NS:
            yield self._let_loops_work

    def _let_loops_work(self):
        """The longer nothing has changed, the further the clock goes at once."""
        quiet_s = (self._world.now_ns - self._world.changed_ns) / SECOND_NS
        self._run(asyncio.sleep(min(0.05 + quiet_s / 2, 2)))
        for task in filter(asyncio.Task.done, self._loops):
            task.result()
        self._read_list()
        self._copy_state()

    def _read_list(self):
        """The user looks at `backups ls` all the time."""
        if self._listed_at != self._world.snapshot.index:
            self._listed_at = self._world.snapshot.index
            for snapshot_id in filter(None, map(_shown_as_ok, self.request(ListBackupsRequest()).backups)):
                self._world.oracle.note_ok(snapshot_id)
        self._world.oracle.check_kept()

    def _copy_state(self):
        """Stand in for the loops that write and read the state with restic. The product decides when."""
        view = self._world.snapshot
        digest = state_copies.records_digest(view)
        for target in map(copy_of, view.backup_targets.values()):
            if getattr(target, "is_unread", False):
                target.is_unread = False
            elif state_copies.wait_s(target.state, digest, time.time()):
                continue
            self._world.target.state = view
            target.state.snapshot_id = f"{view.index:08}"
            target.state.index = view.index
            target.state.taken_s = int(time.time())
            target.state.records_digest = digest
            target.state.known_snapshot_ids[:] = state_copies.known_snapshots(view, target.id)
            self._world.put(target)


def _shown_as_ok(status):
    """Return the snapshot of which `backups ls` says ok, or None."""
    return status.last_good.snapshot_id if status.verdict.state == "ok" else None
