"""An hour of examples/shop at a fast pace, in which nothing may grow: `scripts/soak hour`.

`SOAK_MINUTES` is its length, but it plays at least thirty rounds. `SOAK_SAMPLES` is the file for the samples. What is
kept for days by default is kept for minutes here, so that its removal is part of the hour. `SOAK_LEAK_KIB` plants a
leak of that size in each daemon and round, and the soak must then fail.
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
from testbed.cluster import Testbed
from testbed.hook import Hook
from testbed.host import Host
from testbed.process import wait_until
from testbed.site import Session, Site
from tests.e2e.hour import readings, verdict
from tests.e2e.hour.rounds import Round
from tests.e2e.week.play import Week
from tests.e2e.week.premises import DEADLINE_S, Premises

LENGTH_S = 60 * float(os.environ.get("SOAK_MINUTES") or 60)
LEAK_KIB = int(os.environ.get("SOAK_LEAK_KIB") or 0)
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


@pytest.mark.timeout(LENGTH_S + 5400)
def test_nothing_grows_in_an_hour(testbed: Testbed, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONPATH", str(readings.PROBE), prepend=os.pathsep if "PYTHONPATH" in os.environ else None)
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
            if sample.seconds >= LENGTH_S and number >= verdict.MIN_ROUNDS:
                break
        page.locator("[data-task]").first.wait_for()

    samples = verdict.load(file)
    print(verdict.table(samples))
    week.judge.check()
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
