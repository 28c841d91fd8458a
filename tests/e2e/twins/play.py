"""Plays histories side by side, each as a project of its own, and compares the two sides after every step."""

import contextlib
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import TypeVar

from testbed.cluster import Testbed
from testbed.errors import NotReached, TestbedError
from testbed.process import wait_until
from tests.e2e.twins.differences import DIFFERENCES
from tests.e2e.twins.histories import History, Outage, Step
from tests.e2e.twins.outages import Machines
from tests.e2e.twins.projects import EMPTY_MOUNTS, FILLED_MOUNTS, Flaw
from tests.e2e.twins.sides import Twin
from tests.e2e.twins.witnesses import Turn, Witnesses, allowed, explain, is_hopeless, services_in_step

T = TypeVar("T")

_SETTLE_S = 90
# No state says that something will not happen. A pause that is too short misses a fault, but never invents one.
_RETRY_S = 7  # longer than the delay before a failed task is replaced
_CUT_OFF_S = 3


class _DifferenceError(Exception):
    pass


class Play:
    """A history on both sides. It ends at its first difference, which `finding` then describes."""

    def __init__(self, history: History, machines: Machines) -> None:
        self.history = history
        self.finding = ""
        self.reasons: set[str] = set()  #: the rows of the table that were needed
        self._twins = self._compose, self._cluster = [
            Twin(f"twin{history.seed}", side, machines.recording_host, machines.folder)
            for side in (machines.compose, machines.cluster)
        ]
        self._client_node = machines.cluster.hosts[0].name
        self._done = 0
        self._before = Witnesses()

    @property
    def _step(self) -> Step:
        return self.history.steps[self._done]

    def advance(self) -> None:
        """Play up to the next outage and begin its step, or play to the end."""
        while self._done < len(self.history.steps):
            at_once(self._begin, self._twins)
            if self._step.outage:
                return
            if self._step.loses_client:
                at_once(Twin.kill_client, self._twins)
                time.sleep(_CUT_OFF_S)
            self.finish()
            self.compare()

    def finish(self) -> None:
        at_once(Twin.finish, self._twins)

    def compare(self, struck: str = "") -> None:
        step = self._step
        compose, is_calm = _awaited(self._compose, lambda _, is_calm: is_calm)
        if not is_calm:
            raise _DifferenceError(f"  docker compose does not come to rest: {compose}")
        outcomes = allowed(Turn(step, self._before, struck, self._client_node), compose, DIFFERENCES)
        if step.deploys and step.deployed.flaw is Flaw.MIGRATION:
            time.sleep(_RETRY_S)

        def is_final(seen: Witnesses, is_calm: bool) -> bool:
            return is_hopeless(seen, outcomes) or (is_calm and seen in outcomes)

        cluster, _ = _awaited(self._cluster, is_final)
        if cluster not in outcomes:
            raise _DifferenceError(explain(cluster, outcomes))
        self.reasons.update(outcomes[cluster])
        number = self._done + 1
        mounts = EMPTY_MOUNTS + FILLED_MOUNTS if number >= self.history.first_write else EMPTY_MOUNTS
        for twin in self._twins:
            twin.mark(services_in_step(compose, cluster), number, mounts)
        self._before, _ = self._cluster.look()
        self._done += 1

    def attempt(self, part: Callable[["Play"], None]) -> None:
        """Play a part, unless the history has failed. A failure takes the project down, and spares the others."""
        if self.finding:
            return
        try:
            part(self)
        except (_DifferenceError, TestbedError, subprocess.TimeoutExpired) as error:
            self.finding = self._report(error)
            print(f"\n{self.finding}", flush=True)
            at_once(_remove, self._twins)

    def _begin(self, twin: Twin) -> None:
        step = self._step
        twin.check_out(step.project)
        twin.begin(step.command, is_held=step.is_held)
        if step.crash:
            twin.crash(step.crash)

    def _report(self, error: Exception) -> str:
        return (
            f"seed {self.history.seed} differs at its step {self._done + 1}:\n"
            f"{self.history.describe(self._done + 1)}\n{error}\n"
            f"  the last output in {self._cluster.transcript}:\n{self._cluster.last_output()}"
        )


@contextlib.contextmanager
def set_up(testbed: Testbed, folder: Path) -> Iterator[Machines]:
    """Yield new machines. They are removed afterwards, so that no other test gets the options of their engines."""
    testbed.down()
    with testbed:
        yield Machines(testbed, folder)


def play_together(histories: Iterable[History], machines: Machines) -> list[Play]:
    plays = [Play(history, machines) for history in histories]

    def each(part: Callable[[Play], None]) -> None:
        at_once(lambda play: play.attempt(part), plays)

    for outage in Outage:
        each(Play.advance)
        print(f"{time.strftime('%X')} {outage}", flush=True)
        with machines.struck(outage) as node:
            each(Play.finish)
        each(partial(Play.compare, struck=node))
    each(Play.advance)
    return plays


def at_once(work: Callable[[T], object], items: Sequence[T]) -> None:
    with ThreadPoolExecutor(len(items)) as pool:
        list(pool.map(work, items))


def _awaited(twin: Twin, is_final: Callable[[Witnesses, bool], bool]) -> tuple[Witnesses, bool]:
    """Return what a look shows as soon as that is final, or else what the last one shows."""
    looks = []

    def has_come() -> bool:
        looks.append(twin.look())
        return is_final(*looks[-1])

    with contextlib.suppress(NotReached):
        wait_until(has_come, "the witnesses", _SETTLE_S, period_s=0.7)
    return looks[-1]


def _remove(twin: Twin) -> None:
    twin.kill_client()
    twin.finish()
    twin.begin("down --volumes")
    twin.finish()
