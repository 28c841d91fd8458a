"""The step that carries out `orchestrate/workloads/partner_moves.py`, if the node says that no file would be lost."""

import asyncio
from contextlib import aclosing, suppress
from typing import Any

from google.protobuf.empty_pb2 import Empty
from swarm_api.containers_pb2 import ListFileChangesRequest
from swarm_api.ids import new_id
from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Task
from swarm_api.spec.networks import shared_service
from swarm_api.types_pb2 import TASK_STATE_SHUTDOWN

from swarm_manager.control.checks.service_checks import resolve_spec
from swarm_manager.control.permitted import require
from swarm_manager.control.preparation import Prepared
from swarm_manager.control.writes import write
from swarm_manager.core.data.mounts import bound_paths
from swarm_manager.core.orchestrate.workloads.partner_moves import PartnerMove, moved_task, partner_move
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, serialized
from swarm_manager.relay.image_sources import NODE_ERRORS
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

_ANSWER_TIMEOUT_S = 10.0


class MovePartner:
    """A `Step` of control/preparation.py, for a new container."""

    def __init__(self, store: Store, nodes: NodeCalls) -> None:
        self._store = store
        self._nodes = nodes

    async def __call__(self, view: View, prepared: Prepared[Any]) -> None:
        """Move the partner if that helps. If it cannot move, the decision or the scheduler says what is in the way."""
        spec = prepared.request.spec
        if not (partner := shared_service(spec.task)):
            return
        with suppress(*NODE_ERRORS):
            require(view, ["create"], SERVICE.noun, spec.annotations.name)
            require(view, ["update"], SERVICE.noun, partner)
            resolve_spec(view, spec, of_container=True)
            await self._move(prepared)

    async def _move(self, prepared: Prepared[Any]) -> None:
        unchanged: set[str] = set()

        def unasked(move: PartnerMove) -> list[Task]:
            created = (task for task in (move.partner, *move.sidecars) if task.status.container.container_id)
            return [task for task in created if task.id not in unchanged]

        def decide(view: View, changes: ChangeSetBuilder) -> Empty:
            move = _move_for(view, prepared)
            if move is not None and not unasked(move):
                for task in map(copy_of, (move.partner, *move.sidecars)):
                    task.desired_state = TASK_STATE_SHUTDOWN
                    changes.update(task)
                changes.create(moved_task(move, new_id(), changes.now))
            return Empty()

        # Compose may create further containers in this network meanwhile.
        while (move := _move_for(self._store.snapshot, prepared)) and (tasks := unasked(move)):
            for task in tasks:
                if await self._has_own_files(task):
                    return
                unchanged.add(task.id)
            await write(self._store, Empty(), Empty, decide)

    async def _has_own_files(self, task: Task) -> bool:
        answers = self._nodes.call(task.node_id, "ListFileChanges", serialized(ListFileChangesRequest(task_id=task.id)))
        async with asyncio.timeout(_ANSWER_TIMEOUT_S), aclosing(answers):
            return bool(await anext(answers, b""))


def _move_for(view: View, prepared: Prepared[Any]) -> PartnerMove | None:
    spec, survey = prepared.request.spec, prepared.mount_survey or {}
    node_ids = set(view.nodes)
    for path in bound_paths(spec.task):
        if having := {node_id for node_id, answer in survey.items() if path in answer.paths}:
            node_ids &= having
    return partner_move(view, spec, node_ids)
