"""Opens and ends alerts as the overview's problems come and go."""

import asyncio
import time

from swarm_api.alert_state_pb2 import Alert

from swarm_manager.control.overview_feed import OverviewFeed
from swarm_manager.core.alerts.conditions import conditions, has_same_conditions
from swarm_manager.core.alerts.ledger import advanced, alerting_of, differing_since
from swarm_manager.core.alerts.updates import updated
from swarm_manager.core.overview.picture import Picture
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.pace import until_next
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

_INTERVAL_S = 2.0
#: Many services that start or wait make each picture costly, just when the leader has other work.
_PAUSE_PER_COST, _LONGEST_PAUSE_S = 10, 6.0


async def keep_alerts(store: Store, feed: OverviewFeed, term: int) -> None:
    """Work until cancelled."""
    picture, since_s = Picture(), dict[str, float]()
    holding: dict[str, Alert] = {}
    await asyncio.sleep(_INTERVAL_S)  # a new leader has more urgent work
    while True:
        await asyncio.sleep(until_next(_INTERVAL_S))
        asked_s = time.monotonic()
        earlier, picture = picture, await feed.picture_after(picture)
        if not has_same_conditions(earlier, picture):
            holding = conditions(picture)
        stored, now_s = alerting_of(store.snapshot), time.monotonic()
        since_s = differing_since(stored, holding, since_s, now_s)
        changes, lasted_s = ChangeSetBuilder(), {key: now_s - began_s for key, began_s in since_s.items()}
        wall_s = changes.wall_ns // SECOND_NS
        changed = advanced(updated(store.snapshot, holding, wall_s), holding, lasted_s, wall_s)
        if changed != stored:
            changes.update(changed)
            await store.propose(changes.change_set, term)
            since_s = differing_since(alerting_of(store.snapshot), holding, since_s, now_s)
        if (pause_s := _PAUSE_PER_COST * (now_s - asked_s)) > _INTERVAL_S:
            await asyncio.sleep(min(pause_s, _LONGEST_PAUSE_S) - _INTERVAL_S)
