"""Runs the restores and test restores that the state has, and begins those that policies ask for."""

import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from swarm_api.backup_restore_state_pb2 import BackupRestore
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.ids import new_id
from swarm_api.kinds import BACKUP_SERIES, BACKUP_TARGET, CLUSTER, NODE, SERVICE, VOLUME

from swarm_manager.control import backup_repositories
from swarm_manager.core.backups.default_tests import default_test_changes, is_steady
from swarm_manager.core.backups.policies import Covered, backup_inputs, covered_copies, is_restoring
from swarm_manager.core.backups.restores import nodes_given_up, with_stops
from swarm_manager.core.backups.timing import until_next_minute_s
from swarm_manager.core.backups.unattended import due_restore, due_test
from swarm_manager.core.state.derived import Excerpts
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns
from swarm_manager.dispatcher.tunnels import NodeCalls
from swarm_manager.leader.backup_job import Repositories
from swarm_manager.leader.jobs import Jobs
from swarm_manager.leader.restore_job import RestoreJobs
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store
from swarm_manager.time_zones import zone_of

_COPIES_FOR_EACH_NODE = 2
_TESTS_AT_ONCE = 3
_LOSS_INTERVAL_S = 5.0  # while data are on a lost node
_BATCH_WINDOW_S = 0.05
_node_states = Excerpts(NODE, lambda node: node.status.state)
_steady_services = Excerpts(
    SERVICE, lambda service: is_steady(service) if any(one.policy.database for one in service.spec.backups) else None
)


@dataclass(slots=True)
class RestoreRunner:
    """Has a job for each restore. Tasks are stopped only while the state has a restore of their data."""

    store: Store
    nodes: NodeCalls
    repositories: Repositories = backup_repositories
    wall_s: Callable[[], float] = time.time

    async def run(self, term: int) -> None:
        """Work until cancelled."""
        subscription = self.store.subscribe(
            BACKUP_TARGET, BACKUP_SERIES, CLUSTER, VOLUME, SERVICE, NODE, inputs=lambda: _watched(self.store.snapshot)
        )
        jobs = RestoreJobs(self.store, self.nodes, self.repositories, self.wall_s, term)
        async with subscription as changes, asyncio.TaskGroup() as group:
            restores: Jobs[str] = Jobs(group, changes.wake)
            tests: Jobs[str] = Jobs(group, changes.wake)
            while True:
                began, view = time.thread_time(), self.store.snapshot
                restores.keep({key: partial(jobs.restore, key) for key in _next_restores(view, restores.running)})
                tests.keep({series.test.id: partial(jobs.test, series) for series in _next_tests(view, tests.running)})
                copies = covered_copies(view) if view.backup_series else []
                has_loss = any(view.node_is_gone(covered.copy.node_id) for covered in copies)
                pause_s = _LOSS_INTERVAL_S if has_loss else until_next_minute_s(self.wall_s())
                decided = self._decide(view, copies)
                rest_s = max(_BATCH_WINDOW_S, 10 * (time.thread_time() - began))  # a pass reads all volumes
                if not decided.is_empty:
                    await self.store.propose(decided.change_set, term)
                    changes.wake()
                await asyncio.sleep(rest_s)
                await changes.wait(pause_s)

    def _decide(self, view: View, copies: list[Covered]) -> ChangeSetBuilder:
        changes, now_s = ChangeSetBuilder(now=self.store.clock.read().now), int(self.wall_s())
        due = due_restore(view, copies, new_id(), now_s, ns(changes.now))
        due = due or due_test(view, copies, new_id(), now_s, zone_of)
        due = due or default_test_changes(view, copies, new_id(), now_s)
        for changed in (*with_stops(view), *nodes_given_up(view, changes.now), *due):
            changes.update(changed)
        return changes


def _watched(view: View) -> tuple[object, ...]:
    return (*backup_inputs(view), _node_states.of(view), _steady_services.of(view)) if view.backup_series else ()


def _next_restores(view: View, running: set[str]) -> set[str]:
    """Return the restores that have a job. One of a dump holds up none: its load may hang, or wait for those."""
    restores = [series.restore for series in view.backup_series.values() if is_restoring(series)]
    chosen = {restore.id for restore in restores if restore.is_isolated or restore.phase == BackupRestore.PHASE_LOADING}
    copying: dict[str, set[str]] = {}
    for restore in sorted(restores, key=lambda restore: (restore.id not in running, restore.started_s)):
        on_node = copying.setdefault(restore.node_id, set())
        if restore.id not in chosen and len(on_node) < _COPIES_FOR_EACH_NODE:
            on_node.add(restore.id)
    return chosen.union(*copying.values())


def _next_tests(view: View, running: set[str]) -> list[BackupSeries]:
    asked = (series for series in view.backup_series.values() if series.test.id)
    return sorted(asked, key=lambda series: (series.test.is_default, series.test.id not in running))[:_TESTS_AT_ONCE]
