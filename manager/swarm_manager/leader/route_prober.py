"""Has the routing nodes probe the targets of routes, and commits the faults that this shows.

The evidence stays in this leader's memory, so routes that work cause no commit.
"""

import asyncio
import contextlib
import time
from collections.abc import Sequence

from swarm_api.alert_state_pb2 import RouteFault
from swarm_api.kinds import CLUSTER, SERVICE
from swarm_api.node_readings_pb2 import ProbeRoutesRequest, ProbeRoutesResponse
from swarm_api.runtime._restarts import contained, current_part
from swarm_api.types_pb2 import NODE_STATE_READY

from swarm_manager.core.alerts.ledger import alerting_of
from swarm_manager.core.overview.route_faults import (
    CHECKING,
    faults_to_store,
    forget_past_outage,
    forget_past_outages,
    measured_fault,
    stored_fault,
)
from swarm_manager.core.overview.targets_to_probe import targets_to_probe
from swarm_manager.core.routes.nodes import routing_nodes
from swarm_manager.core.routes.probes import STEP_S, Probes, Target, Visit
from swarm_manager.core.routes.table import EffectiveRoute, route_table
from swarm_manager.core.state.derived import are_same
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, NodeLine
from swarm_manager.errors import ManagerError
from swarm_manager.leader.jobs import commit
from swarm_manager.pace import until_next
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

_ANSWER_S = 10.0
_COMMIT_INTERVAL_S = 4.0


class RouteProber:
    """The probes of this manager, which has no evidence while it does not lead."""

    def __init__(self, store: Store, nodes: NodeCalls) -> None:
        self._store = store
        self._nodes = nodes
        self._probes = Probes()
        self._busy: set[str] = set()

    def fault_of(self, view: View, route: EffectiveRoute, targets: Sequence[Target], now_ns: int) -> RouteFault | None:
        """Return why the route does not count as serving. It is a `Measure`."""
        forget_past_outage(self._probes, view, route, now_ns, time.monotonic())  # `up` asks as its update ends
        fault = measured_fault(self._probes, view, route, targets, now_ns)
        if fault is not None and fault.state == CHECKING and not self._store.raft.leads:
            return stored_fault(view, route) or fault
        return fault

    async def run(self, term: int) -> None:
        """Work until cancelled."""
        async with self._store.subscribe(CLUSTER, SERVICE) as changes:
            while True:
                while not _has_work(self._store.snapshot):
                    await changes.wait()
                await self._probe_while_needed(term)

    async def _probe_while_needed(self, term: int) -> None:
        try:
            async with asyncio.TaskGroup() as group:
                probing = group.create_task(self._keep_probing())
                while _has_work(self._store.snapshot):
                    await asyncio.sleep(until_next(_COMMIT_INTERVAL_S))
                    await commit(self._store, term, self._store_faults)
                probing.cancel()
        finally:
            self._probes = Probes()
            self._busy.clear()

    async def _keep_probing(self) -> None:
        followed: tuple[object, ...] = ()
        async with asyncio.TaskGroup() as group:
            while True:
                await asyncio.sleep(until_next(STEP_S))
                view = self._store.snapshot
                inputs = targets_to_probe(view), view.nodes, view.cluster
                if not are_same(inputs, followed):
                    self._follow(view)
                    followed = inputs
                for node_id, visit in self._probes.next_visits(time.monotonic(), self._busy).items():
                    self._busy.add(node_id)
                    group.create_task(self._visit(view, node_id, visit))
                forget_past_outages(self._probes, view, self._store.clock.read().now_ns, time.monotonic())

    def _follow(self, view: View) -> None:
        targets = [target for of_route in targets_to_probe(view).values() for target in of_route]
        nodes = routing_nodes(view) if targets else []
        ready = [node_id for node_id in nodes if view.nodes[node_id].status.state == NODE_STATE_READY]
        self._probes.follow(targets, ready, time.monotonic())

    async def _visit(self, view: View, node_id: str, visit: Visit) -> None:
        request = ProbeRoutesRequest(task_ids={target.task_id for target in visit.inspected})
        for target in visit.targets:
            request.targets.add(route_id=target.route_id, address=target.address)
        node = NodeLine(view, self._nodes, node_id, _ANSWER_S)
        # What a silent node has found goes stale.
        with contained(current_part(), f"node {node_id}"), contextlib.suppress(ManagerError, StatusError):
            answer = await node.ask("ProbeRoutes", request, ProbeRoutesResponse)
            self._probes.note(node_id, visit, answer, time.monotonic())
        self._busy.discard(node_id)

    def _store_faults(self, view: View, changes: ChangeSetBuilder) -> None:
        now_ns = self._store.clock.read().now_ns
        faults = faults_to_store(self._probes, view, targets_to_probe(view), now_ns)
        if faults != dict(alerting_of(view).route_faults):
            alerting = copy_of(alerting_of(view))
            alerting.ClearField("route_faults")
            for route_id, fault in faults.items():
                alerting.route_faults[route_id].CopyFrom(fault)
            changes.update(alerting)


def _has_work(view: View) -> bool:
    return bool(route_table(view).routes or alerting_of(view).route_faults)
