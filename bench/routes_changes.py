"""How soon all nodes follow a change of the routes, as a client sees it.  Each is measured --rounds times.

Online   `up` of a new site: from the start of its container to an answer with Pebble's certificate.  The first round
         also starts the proxies and makes the account
Many     among --routes routes of ten services, each with a host and a certificate of its own: from the API call that
         adds a route, or changes a header, to the new answer.  Then the memory (PSS) of each node's HAProxy
"""

from __future__ import annotations

import json
import time
from pathlib import Path

from swarm_api.client.client import Client
from swarm_api.naming import SERVICE_NAME_LABEL
from swarm_api.routing_pb2 import Route

from bench.arena import TOOLS_IMAGE
from bench.figures import Figure, Limit, Report
from bench.raftswarm import Raftswarm
from bench.routes_stage import Stage
from testbed.host import Host
from testbed.process import wait_until

SERVICES = 10
SETTLE_S = 2.0


def measure_online(stage: Stage, report: Report) -> None:
    samples = [_bring_online(stage, f"online{number}") for number in range(stage.options.rounds)]
    report.figures.append(Figure("task started to HTTPS on all nodes", "s", samples, limits=[Limit("worst", 5)]))


def _bring_online(stage: Stage, stack: str) -> float:
    site, label = f"{stack}.example.com", f"{SERVICE_NAME_LABEL}={stack}_web"
    file = stage.outside.host.folder / f"{stack}.yaml"
    file.write_text(json.dumps({"services": {"web": {"image": TOOLS_IMAGE, "x-routes": [site]}}}))
    stage.swarm.cli("stack", "deploy", "--detach", "-c", file, stack)  # `up` would return only after the start
    wait_until(lambda: any(node.engine.containers(label=label) for node in stage.swarm.hosts), "its start", 60, 0.05)
    began = time.monotonic()
    stage.wait_everywhere(f"https://{site}/", lambda answer: answer.is_ok() and "Pebble" in answer.issuer)
    return time.monotonic() - began


def measure_many(stage: Stage, report: Report) -> None:
    sites = [f"site{number}.localhost" for number in range(stage.options.routes)]
    services = {f"s{number}": {"image": TOOLS_IMAGE, "x-routes": sites[number::SERVICES]} for number in range(SERVICES)}
    stage.deploy("many", services | {"changing": {"image": TOOLS_IMAGE, "x-routes": ["changing.localhost"]}})
    for site in sites:
        stage.visitor.wait_for(f"https://{site}/", stage.swarm.hosts[0])
    rounds = range(stage.options.rounds)
    with Raftswarm(stage.swarm.hosts).client() as client:
        added = [_add_route(stage, client, f"new{number}.localhost") for number in rounds]
        changed = [_change_header(stage, client, str(number)) for number in rounds]
    time.sleep(SETTLE_S)
    memory = [_proxy_mib(node) for node in stage.swarm.hosts]
    report.figures += [
        Figure(f"{len(sites)} routes: a new one on all nodes", "s", added, limits=[Limit("median", 1)]),
        Figure(f"{len(sites)} routes: a changed one on all nodes", "s", changed, limits=[Limit("median", 1)]),
        Figure(f"{len(sites)} routes: memory of a proxy", "MiB", memory, limits=[Limit("worst", 100)]),
    ]


def _add_route(stage: Stage, client: Client, site: str) -> float:
    time.sleep(SETTLE_S)
    began = time.monotonic()
    client.services.edit("many_changing", lambda spec: spec.routes.append(Route(hosts=[site])))
    stage.wait_everywhere(f"https://{site}/")
    return time.monotonic() - began


def _change_header(stage: Stage, client: Client, value: str) -> float:
    time.sleep(SETTLE_S)
    began = time.monotonic()
    client.services.edit("many_changing", lambda spec: spec.routes[0].response_headers.update({"X-Round": value}))
    stage.wait_everywhere("https://changing.localhost/", lambda answer: answer.headers["X-Round"] == value)
    return time.monotonic() - began


def _proxy_mib(node: Host) -> float:
    files = [Path(f"/proc/{process.pid}/smaps_rollup") for process in node.processes() if process.name == "haproxy"]
    return sum(int(file.read_text().partition("\nPss:")[2].split()[0]) for file in files) / 1024
