"""An hour of examples/shop at a fast pace, in which nothing may grow: `scripts/soak hour`.

`SOAK_MINUTES` is its length, but it plays at least `SOAK_ROUNDS`. That is thirty, because fewer cannot show growth.
`SOAK_SAMPLES` is the file for the samples. What is kept for days by default is kept for minutes here, so that its
removal is part of the hour. `SOAK_LEAK_KIB` plants a leak of that size in each daemon and round, and the soak must then
fail.
"""

import itertools
import json
import os
import time
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path

import pytest
from swarm_api.defaults import CONFIG_FILE

from testbed.browser import chromium
from testbed.hook import Hook
from testbed.host import Host
from testbed.process import wait_until
from testbed.site import Session, Site
from tests.e2e.hour import readings, verdict
from tests.e2e.hour.rounds import Round
from tests.e2e.week.play import Week
from tests.e2e.week.premises import DEADLINE_S, Premises

LENGTH_S = 60 * float(os.environ.get("SOAK_MINUTES") or 60)
ROUNDS = int(os.environ.get("SOAK_ROUNDS") or verdict.MIN_ROUNDS)
LEAK_KIB = int(os.environ.get("SOAK_LEAK_KIB") or 0)
pytestmark = pytest.mark.timeout(LENGTH_S + 5400)
_SETTINGS = """
[manager]
metrics_address = "127.0.0.1:{manager}"
[worker]
metrics_address = "127.0.0.1:{worker}"
unused_images_age = "1m"
""".format(**readings.METRICS_PORTS)


class _MeteredPremises(Premises):
    def _new_hosts(self, nodes: int, images: Sequence[str]) -> list[Host]:
        hosts = super()._new_hosts(nodes, images)
        for host in hosts:
            host.run(["tee", CONFIG_FILE], stdin=_SETTINGS)
        return hosts


@pytest.fixture(scope="module")
def probe_in_daemons():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(readings.PROBE), prepend=os.pathsep if "PYTHONPATH" in os.environ else None)
        yield


@pytest.fixture(scope="module")
def played(testbed, tmp_path_factory, probe_in_daemons):
    """Play the rounds, and return the week and the samples."""
    tmp_path = tmp_path_factory.mktemp("hour")
    file = Path(os.environ.get("SOAK_SAMPLES") or tmp_path / "samples.jsonl")
    print(f"The samples are in {file}.")
    premises = _MeteredPremises(testbed, tmp_path)
    swarm = premises.swarm
    swarm.cli("cluster", "update", "--kept-logs-age", "5m", "--task-history-limit", "2", "--cert-expiry", "20m")
    swarm.cli("ca", "rotate")  # gives the nodes such short certificates
    swarm.cli("user", "create", "clerk", "--role", "viewer")
    week = Week(premises)
    with Hook(premises.outside) as hook, chromium() as browser, file.open("w") as output:
        swarm.cli("alert", "channel", "add", "hook", hook.url, "--kind", "webhook")
        page = browser.new_page(reduced_motion="reduce")
        page.set_default_timeout(1000 * DEADLINE_S)
        site = Site(testbed, swarm)
        wait_until(lambda: _serves_the_page(site), "the page", DEADLINE_S, period_s=1)
        page.goto(site.link())
        page.locator("[data-task]").first.wait_for()
        began = time.monotonic()
        for number in itertools.count(1):
            failed_steps = Round(week, hook, number).play()
            sample = _sample(premises.hosts, round(time.monotonic() - began), failed_steps)
            print(json.dumps(asdict(sample)), file=output, flush=True)
            if sample.seconds >= LENGTH_S and number >= ROUNDS:
                break
        page.locator("[data-task]").first.wait_for()

    samples = verdict.load(file)
    print(verdict.table(samples))
    return week, samples


def test_the_rounds_are_finished_and_no_order_is_lost(played):
    week, samples = played
    week.judge.check()
    unfinished = [sample.failed_steps for sample in samples if sample.failed_steps]
    assert len(unfinished) <= len(samples) // 5, unfinished


def test_nothing_grows_in_an_hour(played):
    _, samples = played
    assert not list(verdict.faults(samples))


def _serves_the_page(site: Site) -> bool:
    try:
        return bool(Session(site.link()).user())
    except OSError:  # a busy machine may drop the first connection
        return False


def _sample(hosts: Sequence[Host], seconds: int, failed_steps: list[str]) -> verdict.Sample:
    pids = {daemon: pids for host in hosts for daemon, pids in readings.daemons(host).items()}
    nodes = {host.name: readings.read(host) | readings.read_heaps(host, LEAK_KIB) for host in hosts}
    return verdict.Sample(seconds, failed_steps, pids, nodes)
