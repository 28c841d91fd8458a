"""Docker's API over TLS, and through the read-only socket of a worker."""

import json
from collections.abc import Iterator

import pytest
import yaml

from testbed import clients
from testbed.images.catalogue import PROMETHEUS_IMAGE, load
from testbed.swarm import Swarm
from tests import manual

SECTION = manual.read("use/docker.md#read-only-socket")
TRAEFIK, PROMETHEUS = (yaml.safe_load(block.partition("```")[0]) for block in SECTION.split("```yaml\n")[1:])
SERVE = "mkdir -p /www && hostname > /www/index.html && echo 'orders 7' > /www/metrics && exec httpd -f -p 80 -h /www"


@pytest.fixture
def site(swarm: Swarm) -> Iterator[None]:
    """Each node has a task of `site` that answers with the node's name."""
    labels = (
        "traefik.http.routers.site.rule=PathPrefix(`/`)",
        "traefik.http.services.site.loadbalancer.server.port=80",
    )
    flags = ("--mode=global", "--network=seen", "--hostname={{.Node.Hostname}}", "--env=PASSWORD=hidden", "--init")
    swarm.cli("route", "config", "--labels", "off")
    swarm.cli("network", "create", "seen")
    labelled = (f"--label={label}" for label in labels)
    swarm.cli("service", "create", "--name=site", *flags, *labelled, "busybox:local", "sh", "-c", SERVE)
    yield
    swarm.cli("service", "rm", "site", "reader", check=False)
    swarm.wait(lambda: not swarm.cli("network", "rm", "seen", check=False).returncode, "the network to be unused", 60)
    swarm.cli("route", "config", "--labels", "on")


def start_reader(swarm: Swarm, *words: str) -> None:
    """Start a service with the socket on the last node, as a user other than root."""
    place = f"--constraint=node.hostname=={swarm.hosts[-1].name}"
    flags = ("--network=seen", "--container-label=swarm.docker.socket=true", "--user=65534", "--stop-grace-period=1s")
    swarm.cli("service", "create", "--name=reader", place, *flags, *words)


def in_reader(swarm: Swarm, script: str) -> str:
    return swarm.cli("exec", "reader", "sh", "-c", script, check=False).stdout


@pytest.mark.soak
def test_docker_imports_an_exported_context(swarm: Swarm) -> None:
    host = swarm.hosts[0]
    docker = ("docker", "--config", str(host.folder / "tls-client"))
    archive = host.folder / "context.tar"
    swarm.cli("context", "create", "tls", host=host)
    swarm.cli("cluster", "update", "--docker-port", "2376")
    swarm.cli("context", "export", "tls", archive, "--docker", host=host)
    swarm.cli("context", "rm", "tls", host=host)
    host.run([*docker, "context", "import", "tls", archive])
    docker += ("--context", "tls")
    swarm.wait(lambda: "Raftswarm" in host.run([*docker, "info"], check=False).stdout, "the port", 60)
    listed = host.run([*docker, "node", "ls", "--format", "{{.Hostname}}"]).stdout
    assert set(listed.split()) == {node.name for node in swarm.hosts}


@pytest.mark.soak
@pytest.mark.usefixtures("site")
def test_traefik_routes_to_all_nodes_and_outlasts_a_restart_of_the_daemon(swarm: Swarm) -> None:
    offline = ("--global.checkNewVersion=false", "--global.sendAnonymousUsage=false")
    options = (TRAEFIK["services"]["traefik"]["command"], "--providers.swarm.refreshSeconds=1", *offline)
    mount = f"--mount=type=bind,source={clients.traefik()},target=/traefik,readonly"
    load(swarm.hosts[-1:], (PROMETHEUS_IMAGE,))  # it has the dynamic loader that Traefik needs
    start_reader(swarm, mount, "--entrypoint=/traefik", PROMETHEUS_IMAGE, "--entryPoints.web.address=:8000", *options)

    def answering() -> set[str]:
        return set(in_reader(swarm, "for i in $(seq 12); do timeout 2 wget -qO- http://127.0.0.1:8000/; done").split())

    names = {host.name for host in swarm.hosts}
    swarm.wait(lambda: answering() == names, "Traefik to reach every node", 90)
    swarm.hosts[-1].kill("swarm-worker")
    swarm.start_daemon(swarm.hosts[-1])
    swarm.wait_ready()
    swarm.cli("service", "update", "--hostname=new-{{.Node.Hostname}}", "--update-parallelism=0", "site")
    swarm.wait(lambda: answering() == {f"new-{name}" for name in names}, "Traefik to follow the update", 90)


@pytest.mark.soak
@pytest.mark.usefixtures("site")
def test_prometheus_finds_all_nodes_services_and_tasks(swarm: Swarm) -> None:
    load(swarm.hosts[-1:], (PROMETHEUS_IMAGE,))
    discovery = PROMETHEUS["scrape_configs"][0]["dockerswarm_sd_configs"][0] | {"refresh_interval": "1s"}
    roles = ("tasks", "nodes", "services")
    jobs = [{"job_name": role, "dockerswarm_sd_configs": [discovery | {"role": role}]} for role in roles]
    config = json.dumps({"global": {"scrape_interval": "2s"}, "scrape_configs": jobs})
    script = 'cd /tmp && echo "$0" > p.yml && exec prometheus --config.file=p.yml --storage.tsdb.path=data'
    start_reader(swarm, "--entrypoint=sh", "--mount=type=tmpfs,target=/tmp", PROMETHEUS_IMAGE, "-c", script, config)

    def found() -> set[tuple[str, str]]:
        text = in_reader(swarm, "wget -qO- http://127.0.0.1:9090/api/v1/targets")
        return {
            (target["scrapePool"], target["discoveredLabels"].get("__meta_dockerswarm_node_hostname", ""))
            for target in (json.loads(text)["data"]["activeTargets"] if text else ())
            if target["health"] == "up" or target["scrapePool"] == "nodes"
        }

    wanted = {("services", "")} | {(role, host.name) for role in ("tasks", "nodes") for host in swarm.hosts}
    swarm.wait(lambda: found() == wanted, "Prometheus to find and read the targets", 90)
