"""Judges whether a cluster stayed calm under a load: no election, no false alarm, no task moved."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator, Sequence

from swarm_api.client.errors import ClientError

from bench.figures import Check
from bench.fleet import client_of, placed_tasks
from tests.integration.manager.processes import ManagerProcess

_LOOK_EVERY_S = 2.0
_NODE_DOWN = "node is down"  # in a manager's log; the overview may have missed it


@contextlib.contextmanager
def judged(
    managers: Sequence[ManagerProcess], load: str, checks: list[Check], *, replaced: int = 0, is_watched: bool = True
) -> Iterator[None]:
    """Watch the cluster during the block, and add a check that fails unless it stayed calm.

    So many tasks are `replaced` on purpose. Unless it `is_watched`, the overview is read only before and after.
    """
    with client_of(managers) as client:
        info = client.info()
        downs, placed = _downs(managers), placed_tasks(client)
        follower = next(manager for manager in managers if manager.node_id != info.leader_id)
        known, shown, over = _alarms(follower), dict[str, str](), threading.Event()

        def look() -> None:
            while is_watched and not over.wait(_LOOK_EVERY_S):
                with contextlib.suppress(ClientError):
                    shown.update(_alarms(follower))

        looking = threading.Thread(target=look)
        looking.start()
        try:
            yield
        finally:
            over.set()
            looking.join()
        shown.update(_alarms(follower))
        alarms = [text for kind, text in shown.items() if kind not in known]
        alarms += ["a node was down"] * (_downs(managers) - downs)
        elections, moved = client.info().term - info.term, max(0, len(placed - placed_tasks(client)) - replaced)
    seen = "; ".join([f"{elections} elections, {len(alarms)} false alarms, {moved} tasks moved", *alarms[:3]])
    checks.append(Check(f"{load}: the cluster stays calm", not (elections or alarms or moved), seen))


def _downs(managers: Sequence[ManagerProcess]) -> int:
    return sum(manager.log.count(_NODE_DOWN) for manager in managers)


def _alarms(manager: ManagerProcess) -> dict[str, str]:
    """Return the problems that this manager's overview shows, by their kind. Those of a service may be true."""
    with client_of([manager]) as client:
        problems = client.overview().problems.problems
    return {problem.kind: f"{problem.title}: {problem.reason}" for problem in problems if not problem.service_id}
