"""Whether anybody notices deploys of a routed service.

Measured   requests that fail in --updates deploys.  Each replaces both tasks (stop-first and start-first in turn), the
           certificate, and a header of the route.  The tasks answer after 20 ms, and exit at once on their signal
Load       wrk over 16 connections through n1; POSTs through every node, over kept connections and over new ones
Checked    a WebSocket to another service through every node stays open
"""

from __future__ import annotations

import contextlib
import signal
import sys
import time
from collections.abc import Callable

from bench.figures import Check, Figure, Limit, Report
from bench.routes_stage import Stage, WrkResult
from testbed.echo import HEALTHCHECK, echo
from testbed.process import wait_until

SITE, OTHER_SITE = "deploys.example.com", "chat.localhost"
URL = f"https://{SITE}/?ms=20"


def measure(stage: Stage, report: Report) -> None:
    nodes, updates = stage.swarm.hosts, stage.options.updates
    stage.deploy("chat", {"web": echo(OTHER_SITE)})
    _deploy(stage, 0)
    stage.wait_everywhere(f"https://{OTHER_SITE}/")
    with contextlib.ExitStack() as opened:
        sockets = [opened.enter_context(stage.visitor.websocket(f"https://{OTHER_SITE}/", node)) for node in nodes]
        stop_wrk = _start_wrk(stage)
        with stage.visitor.load(URL, nodes) as posts:
            for version in range(1, updates + 1):
                _deploy(stage, version)
        gets = stop_wrk()
        still_open = sum(socket.echoes() for socket in sockets)
    failed = gets.failed + len(posts.failures)
    requests = gets.requests + posts.answers.total() + len(posts.failures)
    seen = "; ".join([f"{failed} of {requests}", *gets.errors, *posts.failures[:10]])
    what = f"failed in {updates} updates and certificate changes"
    report.figures.append(Figure(what, "requests", [failed], limits=[Limit("worst", 0)]))
    report.checks += [
        Check("no request failed", failed == 0, seen),
        Check("the WebSockets stayed open", still_open == len(nodes), f"{still_open} of {len(nodes)}"),
    ]


def _deploy(stage: Stage, version: int) -> None:
    """Deploy a version, and wait until every node shows its tasks, its certificate and its header."""
    pem = stage.new_certificate(SITE, issuer=f"version {version}")
    route = {"host": SITE, "certificate_secret": "pem", "response_headers": {"X-Route": str(version)}}
    update = {"order": "stop-first" if version % 2 else "start-first", "monitor": "1ms"}
    web = echo(route, version=str(version), healthcheck=HEALTHCHECK, deploy={"replicas": 2, "update_config": update})
    stage.deploy("deploys", {"web": web}, secrets={"pem": {"file": str(pem)}})
    wanted = (f"version {version}", str(version), str(version))
    stage.wait_everywhere(
        URL, lambda answer: (answer.issuer, answer.headers["X-Version"], answer.headers["X-Route"]) == wanted
    )
    print(f"  {time.strftime('%X')} version {version} is online", file=sys.stderr, flush=True)


def _start_wrk(stage: Stage) -> Callable[[], WrkResult]:
    """Start the load, and return the function that ends it."""
    client = stage.outside.host
    log = client.folder / "wrk.log"
    log.unlink(missing_ok=True)
    client.spawn(["wrk", "-t1", "-c16", "-d1h", "--timeout", "10s", URL], log)

    def stop() -> WrkResult:
        client.kill("wrk", signal.SIGINT)
        wait_until(lambda: "Transfer/sec" in log.read_text(), "the report of wrk", 30)
        return WrkResult.parse(log.read_text())

    return stop
