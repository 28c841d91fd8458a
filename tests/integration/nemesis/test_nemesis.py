"""Real managers under every kind of fault, and a judge that is shown to be awake.

One cluster for all tests, in order: the last one destroys what its disks hold.
"""

import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from testbed.cluster import Testbed
from tests.integration.manager.processes import wait_for
from tests.linearizability.history import Outcome
from tests.nemesis.faults import Nemesis, at_once
from tests.nemesis.managers import Cluster
from tests.nemesis.run import Order, harass
from tests.nemesis.schedule import Fault, Kind

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]
SEED = 27798  # its schedule has every kind within 26 seconds
UNEXPLAINED = "no order explains what clients saw"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(Testbed(f"nem{os.getpid()}"), 3, SEED) as formed:
        yield formed


def test_every_promise_is_kept_under_every_kind_of_fault(cluster: Cluster, tmp_path: Path) -> None:
    order = Order(SEED, seconds=26)
    plan = order.schedule()
    assert {fault.kind for fault in plan} == set(Kind)
    report = harass(cluster, order, tmp_path, lambda nemesis: nemesis.run(plan, print))
    print(report)
    assert not report.faults, "\n".join([*report.faults, f"again: {order.command}"])
    # Each check had something to judge. How much depends on the speed of the machine.
    assert report.outcomes[Outcome.OK]
    assert report.outcomes[Outcome.CONFLICT]
    assert report.stale_reads
    assert report.watched
    assert report.refused


@pytest.mark.soak
def test_stale_reads_taken_for_fresh_ones_are_found(cluster: Cluster, tmp_path: Path) -> None:
    cut_off = Fault(Kind.PARTITION, at_s=0.5, lasts_s=4.5, target="any", number=2, toss=0.0)
    # A history has no stale read if every client first sends a write to the manager that is cut off, and waits there.
    orders = (Order(SEED + 10 + number, seconds=6, stale_reads=True, has_workers=False) for number in range(5))
    reports = (harass(cluster, order, tmp_path, lambda nemesis: nemesis.run([cut_off], print)) for order in orders)
    assert any(UNEXPLAINED in fault for report in reports for fault in report.faults)


@pytest.mark.soak
def test_disks_that_lie_about_what_they_saved_are_found(cluster: Cluster, tmp_path: Path) -> None:
    order = Order(SEED + 2, seconds=3, has_workers=False)
    history = tmp_path / f"history-{order.seed}.jsonl"

    def acknowledged() -> int:
        lines = history.read_text().splitlines() if history.exists() else []
        return sum(json.loads(line).get("outcome") == Outcome.OK for line in lines[:-1])

    def lose(nemesis: Nemesis) -> None:
        for manager in cluster.managers:
            manager.disk.sync()
            manager.disk.lie()
        before = acknowledged()
        wait_for("writes", lambda: acknowledged() > before + 100, limit_s=30)
        at_once(lambda manager: manager.host.power_off(), cluster.managers)
        for manager in cluster.managers:
            manager.disk.lose_power(everything=True)

    report = harass(cluster, order, tmp_path, lose)
    assert any(UNEXPLAINED in fault for fault in report.faults), report.faults
