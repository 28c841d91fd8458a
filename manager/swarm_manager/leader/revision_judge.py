"""Records how the latest revision of each stack ends (`core/orchestrate/verdicts/stack_outcome.py`)."""

import asyncio
import time

from swarm_api.kinds import CLUSTER, STACK, name_of
from swarm_api.objects_pb2 import Stack
from swarm_api.runtime._restarts import contained, current_part

from swarm_manager.core.orchestrate.verdicts.stack_outcome import is_open, judged
from swarm_manager.core.state.derived import Excerpts
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

_BUSY_INTERVAL_S = 0.1  # a script's next command may change a service as soon as its deploy has returned
_QUIET_INTERVAL_S = 5.0
_IDLE_INTERVAL_S = 3600.0
_BUSY_FOR_NS = 600 * SECOND_NS
_PAUSE_PER_WORK = 20  # large stacks get a twentieth of the leader's time
_open = Excerpts(STACK, lambda stack: is_open(stack) or None)


async def judge_revisions(store: Store, term: int) -> None:
    """Work until cancelled."""
    async with store.subscribe(STACK, CLUSTER) as changes:
        while True:
            began = time.monotonic()
            view, now_ns = store.snapshot, ns(store.clock.read().now)
            stacks = _open_stacks(view)
            ended = []
            for stack in stacks:
                with contained(current_part(), f"stack {name_of(stack)}"):
                    if (changed := with_outcome(view, stack, now_ns)) is not None:
                        ended.append(changed)
            work_s = time.monotonic() - began
            for stack in ended:
                builder = ChangeSetBuilder()
                builder.update(stack)
                await store.propose(builder.change_set, term)
            await asyncio.sleep(_PAUSE_PER_WORK * work_s)
            await changes.wait(min((_interval_s(stack, now_ns) for stack in stacks), default=_IDLE_INTERVAL_S))


def _open_stacks(view: View) -> list[Stack]:
    return [view.stacks[stack_id] for stack_id in _open.of(view)]


def _interval_s(stack: Stack, now_ns: int) -> float:
    return _BUSY_INTERVAL_S if now_ns - ns(stack.history[0].created_at) < _BUSY_FOR_NS else _QUIET_INTERVAL_S


def with_outcome(view: View, stack: Stack, now_ns: int) -> Stack | None:
    """Return the stack with a new outcome of its latest revision; None if there is nothing to record."""
    latest = judged(view, stack, stack.history[0], now_ns)
    if latest.outcome == stack.history[0].outcome:
        return None
    changed = copy_of(stack)
    changed.history[0].CopyFrom(latest)
    changed.deployed_version = stack.deployed_version or stack.meta.version.index
    return changed
