"""`swarm-cli import` of a real Docker Swarm and a real compose host, and the move exactly as it is printed."""

import re
import time
from pathlib import Path

import pytest
import yaml

from testbed import clients
from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images.catalogue import POSTGRES_IMAGE
from testbed.process import wait_until

pytestmark = pytest.mark.soak

IMAGES = ("busybox:local", POSTGRES_IMAGE)
OWNERS = "(copies|slots|twin)"
PSQL = "/usr/lib/postgresql/15/bin/psql"
SLEEPER = 'image: "busybox:local", init: true, command: [sleep, "9999"]'
#: `unnamed` has only the VOLUME of its image, which Swarm deletes when the node leaves.
STACK = f"""
version: "3.9"
services:
  named:
    image: {POSTGRES_IMAGE}
    volumes: ["data:/data"]
    secrets: [password]
    deploy: {{placement: {{constraints: [node.labels.disk == ssd]}}}}
  unnamed: {{image: "{POSTGRES_IMAGE}", ports: ["5432:5432"]}}
  copies: {{{SLEEPER}, volumes: ["copies:/own"], deploy: {{replicas: 2, placement: {{max_replicas_per_node: 1}}}}}}
  slots: {{{SLEEPER}, volumes: ["slots:/own"], deploy: {{replicas: 2}}}}
  agent: {{{SLEEPER}, configs: [motd], networks: [edge], environment: {{PRICE: $$5}}, deploy: {{mode: global}}}}
volumes: {{data: {{}}, copies: {{}}, slots: {{name: "slot-{{{{.Task.Slot}}}}"}}}}
networks: {{edge: {{external: true}}}}
secrets: {{password: {{external: true}}}}
configs: {{motd: {{file: motd}}}}
"""
PROJECT = f"""
name: shop
services:
  named: {{image: "{POSTGRES_IMAGE}", volumes: ["data:/data"], restart: always, mem_limit: 300m}}
  unnamed:
    image: {POSTGRES_IMAGE}
    ports: ["0.0.0.0:5432:5432"]
    links: ["named:store"]
    secrets: [token]
    configs: [inline]
  agent: {{{SLEEPER}, volumes: ["./motd:/motd:ro"], tmpfs: [/scratch], environment: {{PRICE: $$5}}}}
volumes: {{data: {{}}}}
secrets: {{token: {{environment: TOKEN}}}}
configs: {{inline: {{content: "a=1"}}}}
"""


def sh(host: Host, line: str) -> str:
    return host.run(["bash", "-eo", "pipefail", "-c", line], timeout_s=240).stdout.strip()


def running(hosts: list[Host], name: str) -> list[tuple[Host, str]]:
    return [(host, found) for host in hosts for found in sh(host, f"docker ps -qf 'name=shop.{name}'").split()]


def query(hosts: list[Host], service: str, sql: str, server: str = "127.0.0.1") -> str:
    ((host, container),) = running(hosts, service)
    psql = ["docker", "exec", container, PSQL, "-h", server, "-Atc"]
    wait_until(lambda: host.run([*psql, "select 1"], check=False).returncode == 0, "the database", 120, period_s=1)
    return host.run([*psql, sql]).stdout.strip()


def fill(hosts: list[Host]) -> None:
    query(hosts, "named", "insert into rows select generate_series(1, 1000)")
    query(hosts, "unnamed", "insert into rows select generate_series(1, 500)")


def state(hosts: list[Host]) -> list[object]:
    """Return the engines' objects. Those of Swarm have a version, which each change raises."""
    found: list[object] = [
        sh(host, f"docker {kind} -q | sort")
        for host in hosts
        for kind in ("ps", "ps -a", "images", "volume ls", "network ls")
    ]
    if hosts[0].engine.request("GET", "/info")["Swarm"]["ControlAvailable"]:
        found += [
            hosts[0].engine.request("GET", f"/{kind}") for kind in ("services", "tasks", "nodes", "secrets", "configs")
        ]
    return found


def imported(hosts: list[Host], folder: Path, *flags: str) -> tuple[str, set[str]]:
    """Import; return the report, and the events that the engines had meanwhile."""
    before, since = state(hosts), time.time()
    report = hosts[0].run(["swarm-cli", "import", *flags, folder]).stdout
    print(report)
    assert state(hosts) == before
    assert "no equivalent" not in report
    assert "is not moved" not in report
    events = f"docker events --since {since} --until {time.time()} --format '{{{{.Action}}}}'"
    return report, {action for host in hosts for action in sh(host, events).splitlines()}


def move(testbed: Testbed, folder: Path, report: str) -> None:
    token = ""
    for node, lines in re.findall(r"\d+\. On (\w+):.*\n((?: {5}.*\n)+)", report):
        for line in lines.splitlines():
            command = line.replace("TOKEN", token).replace("swarm-cli init", "swarm-cli init --overlay-encryption off")
            said = sh(testbed.host(node), f"cd {folder}; {command}")
            token = said if "join-token" in line else token


def check_moved(hosts: list[Host]) -> None:
    assert query(hosts, "unnamed", "select count(*) from rows", server="named") == "1000"
    assert query(hosts, "named", "select count(*) from rows", server=hosts[0].address) == "500"
    assert sh(hosts[0], "swarm-cli exec shop_agent sh -c 'cat /motd; echo $PRICE'") == "hello$5"


def test_a_swarm_moves_with_its_data(testbed: Testbed, tmp_path: Path) -> None:
    testbed.down()
    first, second = hosts = testbed.up(2, images=IMAGES, engine_options=())  # Swarm refuses live-restore
    (tmp_path / "stack.yaml").write_text(STACK)
    (tmp_path / "motd").write_text("hello")
    sh(first, f"docker swarm init --advertise-addr {first.address}")
    sh(second, f"docker swarm join --token {sh(first, 'docker swarm join-token -q worker')} {first.address}:2377")
    sh(first, "docker node update --label-add disk=ssd n2; docker network create -d overlay --attachable edge")
    sh(first, r"printf 'a\377\n' | docker secret create password -")
    sh(
        first,
        "docker service create -d --no-resolve-image --name once --mode global-job --network host busybox:local true",
    )
    sh(first, f"docker stack deploy --resolve-image never -c {tmp_path}/stack.yaml shop")
    wait_until(
        lambda: sh(first, "docker stack ps shop --format {{.CurrentState}}").count("Running") == 8,
        "8 tasks",
        180,
        period_s=1,
    )
    fill(hosts)
    for host in hosts:  # two unrelated containers and volumes of one name
        sh(host, "docker run -d --init --name shop-twin -v twin:/own busybox:local sleep 9999")
    owners = running(hosts, OWNERS)
    for host, container in owners:
        sh(host, f"docker exec {container} touch /own/{container}")

    partial = first.run(["swarm-cli", "import", tmp_path / "partial"], check=False)
    assert partial.returncode == 4, partial.stderr
    assert "n2 was not read" in partial.stdout
    assert "unlocked manager" in second.run(["swarm-cli", "import", tmp_path / "none"], check=False).stderr
    report, events = imported(
        hosts, tmp_path / "out", "--secrets", *(f"-Hunix://{host.engine.socket}" for host in hosts)
    )
    assert events == {"exec_create: cat /run/secrets/password", "exec_start: cat /run/secrets/password", "exec_die"}
    assert "shop_named /data: volume shop_data on n2" in report
    assert "network_mode: host" in (tmp_path / "out/once/compose.yaml").read_text()

    assert "give it 'host_ip: 0.0.0.0'" in " ".join(report.split())
    file = tmp_path / "out/shop/compose.yaml"
    project = yaml.safe_load(file.read_text())
    project["services"]["unnamed"]["ports"][0]["host_ip"] = "0.0.0.0"
    file.write_text(yaml.safe_dump(project))
    move(testbed, tmp_path / "out", report)
    check_moved(hosts)
    assert sh(first, "swarm-cli exec shop_named cat /run/secrets/password | od -An -tx1") == "61 ff 0a"
    files = [sh(host, f"docker exec {container} ls /own") for host, container in running(hosts, OWNERS)]
    assert sorted(files) == sorted(container for _, container in owners)


def test_a_compose_host_moves_with_its_data(testbed: Testbed, tmp_path: Path) -> None:
    (host,) = hosts = testbed.renew(1, IMAGES)
    (tmp_path / "compose.yaml").write_text(PROJECT)
    (tmp_path / "motd").write_text("hello")
    sh(host, f"TOKEN=made-up {clients.compose(2)} -f {tmp_path}/compose.yaml up -d")
    sh(
        host,
        "docker run -d --init --name plain -v notes:/notes busybox:local sleep 9999; docker exec plain touch /notes/a",
    )
    fill(hosts)

    report, events = imported(hosts, tmp_path / "out", "--secrets")
    assert events == {"exec_create: cat /run/secrets/token", "exec_start: cat /run/secrets/token", "exec_die"}
    assert "not moved: /inline" in report

    move(testbed, tmp_path / "out", report.replace("ADDRESS_OF_n1", host.address))
    check_moved(hosts)
    assert sh(host, "swarm-cli exec plain_plain ls /notes") == "a"
    assert sh(host, "swarm-cli exec shop_unnamed cat /run/secrets/token") == "made-up"
    assert query(hosts, "unnamed", "select count(*) from rows", server="store") == "1000"
