"""The networks that a service can have besides the cluster's own: the node's, none, or that of another service."""

from __future__ import annotations

from pathlib import Path

import pytest

from testbed.cluster import Testbed
from testbed.errors import CommandFailed
from testbed.host import Host
from testbed.images.catalogue import TEST_IMAGES
from testbed.swarm import Swarm

pytestmark = pytest.mark.soak

IMAGE = "busybox:local"
MODES = """
services:
  web:
    image: busybox:local
    command: sh -c "mkdir -p /www && hostname > /www/name && httpd -f -p 80 -h /www"
    init: true
    deploy: {replicas: 2}
  side:
    image: busybox:local
    command: sleep 100000
    init: true
    network_mode: service:web
    deploy: {replicas: 2}
  alone:
    image: busybox:local
    command: sleep 100000
    init: true
    network_mode: none
  local:
    image: busybox:local
    command: sleep 100000
    init: true
    network_mode: bridge
networks:
  default: {name: modes, attachable: true}
"""


@pytest.fixture(scope="module")
def hosts(testbed: Testbed) -> list[Host]:
    return testbed.renew(2, TEST_IMAGES)


@pytest.fixture(scope="module")
def swarm(hosts: list[Host]) -> Swarm:
    cluster = Swarm(hosts, managers=1)
    cluster.form()
    return cluster


@pytest.fixture(scope="module")
def modes(swarm: Swarm, tmp_path_factory: pytest.TempPathFactory) -> Swarm:
    file = tmp_path_factory.mktemp("modes") / "compose.yml"
    file.write_text(MODES)
    swarm.cli("stack", "deploy", "-c", str(file), "modes", timeout_s=120)
    return swarm


def container(swarm: Swarm, task_name: str) -> tuple[Host, str]:
    """The running container of a task, and its host."""
    for host in swarm.hosts:
        for found in host.engine.containers():
            if found["Labels"].get("swarm.task.name") == task_name:
                return host, found["Id"]
    raise CommandFailed(f"{task_name} does not run")


def inside(swarm: Swarm, task_name: str, command: str) -> str:
    host, container_id = container(swarm, task_name)
    return host.run(["docker", "exec", container_id, "sh", "-c", command]).stdout.strip()


def started_at(swarm: Swarm, task_name: str) -> str:
    host, container_id = container(swarm, task_name)
    return host.run(["docker", "inspect", "--format", "{{.State.StartedAt}}", container_id]).stdout


def restart_daemon(swarm: Swarm, host: Host) -> None:
    """Have a node describe itself now, instead of within a minute."""
    host.kill("swarm-worker")
    swarm.wait(lambda: all(process.name != "swarm-worker" for process in host.processes()), "the end of the daemon", 60)
    swarm.start_daemon(host)


def test_a_sidecar_shares_the_network_of_its_partner(modes: Swarm) -> None:
    for slot in "12":
        host, web = container(modes, f"modes_web.{slot}")
        assert container(modes, f"modes_side.{slot}")[0] is host
        assert inside(modes, f"modes_side.{slot}", "wget -qO- http://127.0.0.1/name") == web[:12]
        assert inside(modes, f"modes_side.{slot}", "wget -qO- http://web/name")  # and looks up the same names


def test_a_sidecar_is_replaced_with_its_partner(modes: Swarm) -> None:
    host, web = container(modes, "modes_web.1")
    side, other = (started_at(modes, f"modes_side.{slot}") for slot in "12")
    host.run(["docker", "kill", web])

    def paired_again() -> bool:
        return (
            started_at(modes, "modes_side.1") != side
            and inside(modes, "modes_side.1", "wget -qO- http://127.0.0.1/name") == web[:12]
        )

    modes.wait(paired_again, "a new pair", 60)
    assert started_at(modes, "modes_side.2") == other


def test_plain_containers_of_docker_20_find_services_by_themselves(modes: Swarm) -> None:
    if not modes.hosts[0].engine.request("GET", "/version")["Version"].startswith("20."):
        pytest.skip("newer engines need --dns, as in test_plain_containers_join_an_attachable_network")
    for host in modes.hosts:
        host.run(["docker", "run", "--rm", "--network", "modes", IMAGE, "ping", "-c1", "-W2", "web"])


def test_no_network_and_docker_s_own(modes: Swarm) -> None:
    assert inside(modes, "modes_alone.1", "ls /sys/class/net") == "lo"
    assert inside(modes, "modes_local.1", "ip -o -4 addr show eth0").split()[3].startswith("172.17.")


ATTACHABLE = """
services:
  web:
    image: busybox:local
    command: sh -c "mkdir -p /www && hostname > /www/name && httpd -f -p 80 -h /www"
    init: true
    networks: [open]
    deploy: {mode: global}
networks:
  open: {name: open, attachable: true}
"""


def test_plain_containers_join_an_attachable_network(swarm: Swarm, tmp_path: Path) -> None:
    (tmp_path / "compose.yml").write_text(ATTACHABLE)
    swarm.cli("stack", "deploy", "-c", tmp_path / "compose.yml", "front")

    def docker(host: Host, *words: str) -> str:
        return host.run(["docker", *words]).stdout.strip()

    options = ["--init", "--network", "open", "--dns", "192.0.2.1"]
    plain = [
        docker(host, "run", "-d", f"--name=on-{host.name}", "--network-alias=plain", *options, IMAGE, "sleep", "100000")
        for host in swarm.hosts
    ]
    address = "{{.NetworkSettings.Networks.open.IPAddress}}"
    addresses = [docker(h, "inspect", "-f", address, c) for h, c in zip(swarm.hosts, plain, strict=True)]
    assert len(set(addresses)) == len(swarm.hosts)
    tasks = [container(swarm, f"front_web.{node['id']}") for node in swarm.nodes()]
    for host, client in zip(swarm.hosts, plain, strict=True):
        # Two rounds: the worker's check of every minute may begin the round again.
        names = {docker(host, "exec", client, "wget", "-qO-", "http://front_web/name") for _ in 2 * tasks}
        assert names == {task[:12] for _, task in tasks}  # by the service's name and virtual IP, on both nodes
        for other in addresses:  # each other, across nodes
            docker(host, "exec", client, "ping", "-c1", "-W2", other)
        for task_host, task in tasks:  # and tasks reach them
            docker(task_host, "exec", task, "ping", "-c1", "-W2", addresses[swarm.hosts.index(host)])

    def found(name: str) -> set[str]:
        host, task = tasks[0]
        answer = host.run(["docker", "exec", task, "nslookup", "-type=a", f"{name}."], check=False).stdout
        return set(answer.split()).intersection(addresses)

    swarm.wait(lambda: found("plain") == set(addresses), "the alias of all plain containers", 60)
    assert [found(f"on-{host.name}") for host in swarm.hosts] == [{address} for address in addresses]
    for host, client in zip(swarm.hosts, plain, strict=True):
        docker(host, "rm", "-f", client)
    swarm.wait(lambda: not found("plain"), "the end of their names", 60)
    swarm.cli("stack", "rm", "front")
    swarm.wait(lambda: not any("open" in docker(h, "network", "ls") for h in swarm.hosts), "no network", 60)


def test_tasks_leave_a_node_that_cannot_set_up_their_network(swarm: Swarm) -> None:
    n1, n2 = swarm.hosts
    swarm.cli("network", "create", "--subnet", "10.77.0.0/24", "clash")
    n2.run(["docker", "network", "create", "--subnet", "10.77.0.0/24", "foreign"])
    swarm.cli("service", "create", "--name=moved", "--replicas=2", "--network=clash", "--init", IMAGE, "sleep", "9999")
    assert [container(swarm, f"moved.{slot}")[0] for slot in "12"] == [n1, n1]


def test_ranges_automatic_ports_and_the_port_of_a_program(swarm: Swarm) -> None:
    n1, n2 = swarm.hosts
    n2.run(["docker", "run", "-d", "--network=host", IMAGE, "httpd", "-f", "-p", "8101"])
    swarm.wait(lambda: ":8101 " in n2.run(["ss", "-ltn"]).stdout, "the program's start", 60)
    restart_daemon(swarm, n2)
    swarm.wait(lambda: any(8101 in n["description"]["tcp_ports"] for n in swarm.nodes()), "the report", 60)
    create = ["service", "create", "--name=ports", "-p", "8100-8102:80", "-p", "80", "-p", "8100:80/sctp", "--init"]
    server = [IMAGE, "httpd", "-f", "-h", "/etc"]
    assert "8101/tcp is in use by a program on node n2" in swarm.cli(*create, *server, check=False).stderr
    swarm.cli(*create, "--force-port", *server)
    ports = {port["published_port"] for port in swarm.ask("service", "inspect", "ports")[0]["endpoint"]["ports"]}
    assert len(ports) == 4
    for client, node in ((n1, n2), (n2, n1)):
        curl = ["curl", "-fsS", "-m3", *(f"http://{node.address}:{port}/hostname" for port in ports)]
        answers = 4 * [container(swarm, "ports.1")[1][:12]]
        swarm.wait(lambda: client.run(curl).stdout.split() == answers, "answers on all ports", 60)  # noqa: B023
        assert "port_sctp_8100" in node.run(["nft", "list", "map", "ip", "sw_ing", "ports"]).stdout
    swarm.cli("service", "rm", "ports")


def test_a_network_has_the_mtu_of_the_narrowest_path_on_all_nodes(swarm: Swarm) -> None:
    n1, n2 = swarm.hosts
    n2.run(["ip", "route", "add", n1.address, "dev", "eth0", "mtu", "1400"])
    restart_daemon(swarm, n2)
    swarm.wait(lambda: any(node["description"]["path_mtu"] == 1400 for node in swarm.nodes()), "the report", 60)
    swarm.cli("network", "create", "narrow")
    swarm.cli("service", "create", "--name=big", "--mode=global", "--network=narrow", "--init", IMAGE, "sleep", "9999")
    tasks = [f"big.{node['id']}" for node in swarm.nodes()]
    for task, other in zip(tasks, reversed(tasks), strict=True):
        assert inside(swarm, task, "cat /sys/class/net/eth0/mtu") == "1350"
        swarm.wait(lambda task=task, other=other: bool(inside(swarm, task, f"ping -c1 -s 4000 {other}")), "a ping", 60)


def test_a_task_with_a_host_port_leaves_a_node_that_lost_dockers_rules(swarm: Swarm) -> None:
    port = "--publish=mode=host,published=8110,target=80"
    swarm.cli("network", "create", "flushed")
    swarm.cli("service", "create", "--name=hosted", "--network=flushed", port, "--init", IMAGE, "httpd", "-fh", "/etc")
    flushed, _ = container(swarm, "hosted.1")
    (other,) = (host for host in swarm.hosts if host is not flushed)
    flushed.run(["nft", "flush", "ruleset"])
    swarm.wait(lambda: "systemctl restart docker" in swarm.cli("info").stdout, "the remedy", 60)
    curl = ["curl", "-fsS", "-m3", f"http://{other.address}:8110/hostname"]
    swarm.wait(lambda: bool(flushed.run(curl).stdout), "an answer of the other node", 150)
