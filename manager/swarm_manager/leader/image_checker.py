"""Checks once a day whether registries have newer images."""

import asyncio
from functools import partial

from swarm_api.kinds import CLUSTER
from swarm_api.objects_pb2 import ImageCheck

from swarm_manager.core.alerts.ledger import alerting_of
from swarm_manager.core.cluster.image_checks import are_checks_off, is_due
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns
from swarm_manager.dispatcher.tunnels import NodeCalls
from swarm_manager.leader.jobs import commit
from swarm_manager.relay.image_checks import ImageChecks
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

_PAUSE_S = 60.0


async def check_images_daily(store: Store, nodes: NodeCalls, term: int, pause_s: float = _PAUSE_S) -> None:
    """Work until cancelled. A round counts only when it has ended, so a new leader repeats one that was cut off."""
    async with store.subscribe(CLUSTER) as changes:
        loop = asyncio.get_running_loop()
        connected_at_s = loop.time() + pause_s  # nodes need a moment to find a new leader
        while True:
            view, now_ns = store.snapshot, store.clock.read().now_ns
            if are_checks_off(view):
                for service in view.services.values():
                    if service.image_check.pin:
                        await commit(store, term, partial(_forget_answer, service.id))
            elif loop.time() >= connected_at_s and is_due(view, alerting_of(view).images_checked_at_ns, now_ns):
                await ImageChecks(store, nodes, term).check(view.services.values())
                await commit(store, term, _note_round)
            await changes.wait(pause_s)


def _note_round(view: View, changes: ChangeSetBuilder) -> None:
    alerting = copy_of(alerting_of(view))
    alerting.images_checked_at_ns = ns(changes.now)
    changes.update(alerting)


def _forget_answer(service_id: str, view: View, changes: ChangeSetBuilder) -> None:
    if (stored := view.services.get(service_id)) is not None:
        service = copy_of(stored)
        service.image_check.CopyFrom(ImageCheck(told_ids=stored.image_check.told_ids))
        changes.update(service)
