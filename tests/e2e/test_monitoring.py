"""The example examples/monitoring on a cluster: a real Prometheus finds and reads everything, over TLS with a token."""

from __future__ import annotations

import json
import re
from typing import Any
from urllib.parse import quote

import pytest
import yaml

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images.catalogue import PROMETHEUS_IMAGE, load
from testbed.layout import CHECKOUT
from testbed.swarm import Swarm
from tests import manual

EXAMPLE = CHECKOUT / "examples" / "monitoring"
CONFIG = "/etc/prometheus/prometheus.yml"
PAGE = manual.read("operate/monitoring.md#metrics")
SETTINGS, MAKE_TOKEN, READ_METRICS = PAGE.split("```\n")[1::2]
TOKEN = "0123456789abcdef"
PREPARE = "mkdir -p /etc/raftswarm && cat > /etc/raftswarm/raftswarm.toml && echo $0 > /etc/raftswarm/metrics-token"
#: Only after failures, or without the traffic that a test would have to wait for.
MAY_BE_EMPTY = re.compile(r"replacements|container_fs_")


@pytest.fixture(scope="module")
def hosts(testbed: Testbed) -> list[Host]:
    return testbed.renew(2, ("busybox:local",))


@pytest.fixture(scope="module")
def swarm(hosts: list[Host]) -> Swarm:
    """n1 is the manager, n2 a worker; both serve metrics."""
    for host in hosts:
        host.run(["sh", "-c", PREPARE, TOKEN], stdin=SETTINGS)
    cluster = Swarm(hosts, managers=1)
    cluster.form()
    return cluster


class Prometheus:
    """The one that runs on a host."""

    def __init__(self, host: Host) -> None:
        self._host = host

    def ask(self, path: str) -> Any:
        said = self._host.run(["curl", "-sS", f"http://127.0.0.1:9090/api/v1/{path}"]).stdout
        answer = json.loads(said)
        assert answer["status"] == "success", answer
        return answer["data"]

    def query(self, expression: str) -> list[dict[str, Any]]:
        found: list[dict[str, Any]] = self.ask(f"query?query={quote(expression)}")["result"]
        return found

    def up(self) -> dict[str, str]:
        """The targets, and whether each could be read."""
        return {
            f"{target['labels']['job']} {target['labels']['instance']}": target["health"]
            for target in self.ask("targets")["activeTargets"]
        }


@pytest.mark.soak
def test_the_example_shows_the_cluster_it_runs_on(swarm: Swarm, hosts: list[Host]) -> None:
    load(hosts[:1], (PROMETHEUS_IMAGE,))
    address = hosts[0].address
    variables = ("env", f"MANAGER={address}", f"PROMETHEUS={PROMETHEUS_IMAGE}")
    hosts[0].run([*variables, "swarm-cli", "stack", "deploy", "-c", EXAMPLE / "docker-compose.yml", "monitoring"])
    serve = "mkdir -p /www && echo 'shop_orders_total 7' > /www/metrics && exec httpd -f -p 8000 -h /www"
    flags = ("--network", "monitoring_metrics", "--label", "prometheus.port=8000", "--replicas", "2")
    swarm.cli("service", "create", "--name", "shop", *flags, "busybox:local", "sh", "-c", serve)

    (container,) = hosts[0].engine.containers(label="swarm.service.name=monitoring_prometheus")
    checked = hosts[0].run(["docker", "exec", container["Id"], "promtool", "check", "config", CONFIG]).stdout
    rules = yaml.safe_load((EXAMPLE / "alerts.yml").read_text())["groups"]
    assert f"{sum(len(group['rules']) for group in rules)} rules found" in checked

    prometheus = Prometheus(hosts[0])
    everything = {"managers n1", "workers n1", "workers n2", "tasks shop.1", "tasks shop.2"}
    swarm.wait(lambda: prometheus.up() == dict.fromkeys(everything, "up"), "all targets to be read", 90)
    assert [found["value"][1] for found in prometheus.query("sum(shop_orders_total)")] == ["14"]

    usage = swarm.ask("stats", "--no-stream")
    assert (usage["problems"], {node["name"] for node in usage["nodes"]}) == ([], {"n1", "n2"})
    assert [task["processes"] for task in usage["tasks"] if task["service"] == "shop"] == [1, 1]

    for panel in json.loads((EXAMPLE / "dashboard.json").read_text())["panels"]:
        for target in panel["targets"]:
            expression = target["expr"].replace("$__rate_interval", "5m")
            if not MAY_BE_EMPTY.search(expression):
                swarm.wait(lambda asked=expression: bool(prometheus.query(asked)), f"{panel['title']} to show", 60)


def test_the_documented_commands_make_a_token_and_read_with_it(swarm: Swarm, hosts: list[Host]) -> None:
    hosts[0].run(["sh", "-c", MAKE_TOKEN])
    read = ["sh", "-c", READ_METRICS.replace("10.0.0.1", hosts[0].address)]
    try:
        swarm.wait(lambda: "raftswarm_raft_leads 1" in hosts[0].run(read, check=False).stdout, "the metrics", 60)
        assert "raftswarm_raft_leads" not in hosts[1].run(read).stdout, "n2 still has the old token"
    finally:
        hosts[0].run(["sh", "-c", PREPARE, TOKEN], stdin=SETTINGS)


def test_latencies_are_measured(swarm: Swarm, hosts: list[Host]) -> None:
    swarm.cli("service", "create", "--name", "timed", "--mode", "global", "--init", "busybox:local", "sleep", "1000")
    manager = READ_METRICS.replace("10.0.0.1", hosts[0].address)
    for read, histograms in (
        (manager, ("task_scheduling_duration", "raft_commit_duration", "event_loop_lag")),
        (manager.replace("9378", "9377"), ("worker_network_programming_duration", "event_loop_lag")),
    ):
        metrics = hosts[0].run(["sh", "-c", read]).stdout
        for histogram in histograms:
            assert re.search(rf"^raftswarm_{histogram}_seconds_count [1-9]", metrics, re.MULTILINE), histogram
    swarm.cli("service", "rm", "timed")
