"""Whether updates stop the releases that answer 500, and only those. It has a cluster of its own, on one host.

Measured   how many of --updates good releases are stopped, and how many of half as many bad ones are not. Half of each
           are of a plain compose file with one replica, and half have three. All pass their health check
Load       one client for each site, with ten requests a second to five pages. A good release fails 2 % of them
Checked    after each `up`, the site answers with the last good release
"""

from __future__ import annotations

import argparse
import contextlib
import json
import random
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from bench.arena import IMAGE
from bench.figures import Check, Figure, Limit, Report
from testbed import requirements
from testbed.cluster import Testbed
from testbed.swarm import Swarm
from testbed.visitor import FAILURES, Answer, Visitor

_PAGE = """#!/bin/sh
[ $((RANDOM % 100)) -lt "$ERRORS" ] && status='500 Error' || status='200 OK'
printf 'Status: %s\\r\\nX-Version: %s\\r\\n\\r\\n' "$status" "$VERSION"
"""
_START = 'mkdir -p /w/cgi-bin; cd /w; echo ok >health; echo "$PAGE" >cgi-bin/page; chmod +x cgi-bin/page; exec httpd -f'


@dataclass
class Site:
    """A stack with one routed service, and what became of its releases."""

    swarm: Swarm
    replicas: int
    good_s: list[float] = field(default_factory=list)
    stopped_s: list[float] = field(default_factory=list)
    wrongly_stopped: list[str] = field(default_factory=list)
    missed: int = 0
    statuses: Counter[int] = field(default_factory=Counter)  # of good releases

    @property
    def url(self) -> str:
        return f"http://site{self.replicas}.test/cgi-bin/page"

    def run(self, good_releases: int) -> None:
        """Deploy the good releases under traffic, and a bad one after every second of them."""
        host = self.swarm.hosts[0]
        visitor = Visitor(host, host.folder / "no-roots.pem")
        self._up("good0", 2)
        visitor.wait_for(self.url, host)
        with self._traffic(visitor):
            for number in range(1, good_releases + 1):
                version = f"good{number}"
                error, took_s = self._up(version, 2)
                self.good_s.append(took_s)
                if error:
                    self.wrongly_stopped.append(error)
                    continue
                if number % 2 == 0 and not self._stops_bad_release(number):
                    self._up(version, 2)
                visitor.wait_for(self.url, host, partial(_is_of_version, version))

    def _stops_bad_release(self, number: int) -> bool:
        error, took_s = self._up(f"bad{number}", 100)
        is_stopped = "with 5xx" in error
        if is_stopped:
            self.stopped_s.append(took_s)
        else:
            self.missed += 1
        return is_stopped

    def _up(self, version: str, percent_of_errors: int) -> tuple[str, float]:
        """Return the error of `up`, if it has failed, and how long it took."""
        web: dict[str, Any] = {
            "image": IMAGE,
            "command": ["sh", "-c", _START.replace("$", "$$")],
            "environment": {"PAGE": _PAGE.replace("$", "$$"), "VERSION": version, "ERRORS": str(percent_of_errors)},
            "healthcheck": {"test": "wget -qO- http://127.0.0.1/health", "interval": "2s", "timeout": "30s"},
            "stop_signal": "SIGKILL",
            "x-routes": [f"http://site{self.replicas}.test:80"],
        }
        if self.replicas > 1:
            web["deploy"] = {"replicas": self.replicas}
        file = self.swarm.hosts[0].folder / f"site{self.replicas}.yaml"
        file.write_text(json.dumps({"services": {"web": web}}))
        began = time.monotonic()
        done = self.swarm.cli("up", "-f", file, "-p", file.stem, check=False, timeout_s=300)
        took_s, error = time.monotonic() - began, done.stderr if done.returncode else ""
        print(f"  {file.stem} {version}: exit {done.returncode} in {took_s:.0f} s {error}", file=sys.stderr, flush=True)
        return error, took_s

    @contextlib.contextmanager
    def _traffic(self, visitor: Visitor) -> Iterator[None]:
        ended, dice = threading.Event(), random.Random(self.replicas)

        def keep_asking() -> None:
            while not ended.wait(0.1):
                with contextlib.suppress(*FAILURES):
                    answer = visitor.get(f"{self.url}/{dice.randrange(5)}", self.swarm.hosts[0])
                    if answer.headers.get("X-Version", "").startswith("good"):
                        self.statuses[answer.status] += 1

        with ThreadPoolExecutor(1) as pool:
            client = pool.submit(keep_asking)
            try:
                yield
            finally:
                ended.set()
        client.result()


def _is_of_version(version: str, answer: Answer) -> bool:
    return bool(answer.headers["X-Version"] == version)


def measure(options: argparse.Namespace, report: Report) -> None:
    requirements.add_sbin_to_path()
    with Testbed(options.testbed) as testbed:
        swarm = Swarm(testbed.renew(1, [IMAGE]))
        swarm.form()
        sites = [Site(swarm, replicas) for replicas in (1, 3)]
        with ThreadPoolExecutor(len(sites)) as pool:
            list(pool.map(lambda site: site.run(options.updates // 2), sites))
    for site in sites:
        of_site, stopped = f"replicas: {site.replicas}", site.wrongly_stopped
        own_errors = f"{site.statuses[500]} of {site.statuses.total()}"
        report.figures += [
            Figure(f"`up` of a good release, {of_site}", "s", site.good_s),
            Figure(
                f"bad releases that were not stopped, {of_site}", "releases", [site.missed], limits=[Limit("worst", 0)]
            ),
        ]
        if site.stopped_s:
            report.figures.append(Figure(f"`up` of a bad release, with its fallback, {of_site}", "s", site.stopped_s))
        report.checks += [
            Check(f"no good release was stopped, {of_site}", not stopped, f"{len(stopped)} of {len(site.good_s)}"),
            Check(f"the good releases had errors of their own, {of_site}", site.statuses[500] > 0, own_errors),
        ]
