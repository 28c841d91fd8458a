"""Stops the node's tasks when its machine shuts down.

Nothing else would do it well.  An engine with live-restore leaves its containers running, and systemd sends SIGTERM to
all their processes, whatever signal and grace period they ask for, while other nodes still send them requests.
"""

import asyncio
import contextlib
from collections.abc import Callable

import structlog
from swarm_api.defaults import MAX_REQUEST_DRAIN_S

from swarm_worker.core.events import MachineShutsDown, Step
from swarm_worker.core.plan import DRAIN_S, KILL_RETRY_S
from swarm_worker.core.record import TaskRecord
from swarm_worker.manager_link.session import Session
from swarm_worker.tasks.agent import Agent

_LEADER_TIMEOUT_S = 5.0  # the managers may be shutting down too
_REST_OF_STOP_S = 60.0  # for the last reports, the proxy and the manager
_POLL_INTERVAL_S = 0.1

log = structlog.get_logger(__name__)


async def end_tasks(agent: Agent, session: Session, ask_for_time: Callable[[float], None]) -> None:
    """Withdraw the tasks' traffic, stop them and report that. Neither a lost leader nor a hung engine blocks it."""
    session.is_shutting_down = True
    agent.post(MachineShutsDown(is_drained=False))
    if not _unfinished(agent):
        return
    with contextlib.suppress(TimeoutError):
        await _await_drained(agent, session)
    agent.post(MachineShutsDown(is_drained=True))
    await _await_ends(agent, ask_for_time)
    if session.hears_leader():
        await session.flush(_LEADER_TIMEOUT_S)


async def _await_drained(agent: Agent, session: Session) -> None:
    async with asyncio.timeout(_LEADER_TIMEOUT_S):
        await session.flush(_LEADER_TIMEOUT_S)
        await agent.drain_barrier.wait()
    async with asyncio.TaskGroup() as group:
        group.create_task(asyncio.sleep(DRAIN_S))
        for record in _unfinished(agent):
            group.create_task(agent.drain_barrier.wait_until_idle(record.task.id, MAX_REQUEST_DRAIN_S))


async def _await_ends(agent: Agent, ask_for_time: Callable[[float], None]) -> None:
    grace_s = max((record.grace_s for record in _unfinished(agent)), default=0.0)
    timeout_s = 2 * grace_s + KILL_RETRY_S  # pre_stop hooks have a grace period of their own
    ask_for_time(timeout_s + _REST_OF_STOP_S)
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            while agent.engine_up and _unfinished(agent):  # noqa: ASYNC110 - no single event tells
                await asyncio.sleep(_POLL_INTERVAL_S)
    for record in _unfinished(agent):
        log.warning("a task could not be stopped before the shutdown", task_id=record.task.id)


def _unfinished(agent: Agent) -> list[TaskRecord]:
    return [record for record in agent.records if record.running or record.current_step is Step.START]
