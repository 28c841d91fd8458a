"""Networks with IPv6, and macvlan networks, on each version of Docker.

n1 and n2 are the cluster; n3 is another machine in their network.
"""

from __future__ import annotations

import pytest

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.swarm import Swarm
from tests.e2e.test_network_modes import container, inside
from tests.engines import OTHERS, fetched

pytestmark = pytest.mark.soak

IMAGE = "tools:local"  # its web server says its host name and the client's address
SERVE = "sed -i 's/listen 80/listen [::]:80; &/' /etc/nginx/nginx.conf; exec nginx -g 'daemon off;'"
STACK = f"""
x-idle: &idle {{image: {IMAGE}, command: sleep infinity, init: true}}
services:
  web:
    image: {IMAGE}
    command: [sh, -c, "{SERVE}"]
    hostname: "on-{{{{.Node.Hostname}}}}"
    ports: ["8080:80", {{published: 8081, target: 80, x-local: only}}]
    networks: [default, closed]
    deploy: {{replicas: 2, placement: {{max_replicas_per_node: 1}}}}
  client: {{<<: *idle, deploy: {{placement: {{constraints: [node.hostname == n1]}}}}}}
  thief: {{<<: *idle, deploy: {{placement: {{constraints: [node.hostname == n1]}}}}}}
  inmate: {{<<: *idle, networks: [closed]}}
  stopped: {{<<: *idle, deploy: {{replicas: 0}}}}
networks:
  default: {{name: six, attachable: true, enable_ipv6: true, ipam: {{config: [{{subnet: "fd00:6::/64"}}]}}}}
  closed: {{internal: true, enable_ipv6: true, driver_opts: {{encrypted: "true"}}}}
"""
BOTH = {"on-n1", "on-n2"}
# CLAIM ADDRESS MAC: tells all neighbours that the address is at this MAC address, and that the sender is their router.
CLAIM = """
import socket, sys
icmp = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
icmp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
everyone = ("ff02::1", 0, 0, socket.if_nametoindex("eth0"))
address, mac = socket.inet_pton(socket.AF_INET6, sys.argv[1]), bytes.fromhex(sys.argv[2].replace(":", ""))
icmp.sendto(bytes([136, 0, 0, 0, 0x20, 0, 0, 0]) + address + bytes([2, 1]) + mac, everyone)
icmp.sendto(bytes([134, 0, 0, 0, 64, 8, 1, 0]) + bytes(8), everyone)
"""


def ipv6_of(host: Host) -> str:
    return f"fd00:5::{host.index}"


# TESTBED_ENGINE chooses the versions between these.
@pytest.fixture(scope="module", params=["installed", max(OTHERS)])
def hosts(request: pytest.FixtureRequest, testbed: Testbed) -> list[Host]:
    hosts = testbed.renew(3, [IMAGE], engine=fetched(request.param) if request.param in OTHERS else None)
    for host in hosts:
        host.run(["ip", "address", "add", f"{ipv6_of(host)}/64", "dev", "eth0", "nodad"])
    hosts[0].run(["ip6tables", "-P", "FORWARD", "DROP"])
    hosts[2].run(["docker", "run", "-d", "--network", "host", IMAGE, "sh", "-c", SERVE])
    return hosts


@pytest.fixture(scope="module")
def swarm(hosts: list[Host], tmp_path_factory: pytest.TempPathFactory) -> Swarm:
    cluster = Swarm(hosts[:2], managers=1)
    cluster.form("--ipv6")
    file = tmp_path_factory.mktemp("ipv6") / "compose.yml"
    file.write_text(STACK)
    cluster.cli("stack", "deploy", "-c", file, "six")
    for task in ("six_client.1", "six_inmate.1", "six_web.1", "six_web.2"):
        cluster.wait(lambda task=task: answers(inside(cluster, task, get("-4 web"))).keys() == BOTH, "both servers", 60)
    return cluster


def get(url: str) -> str:
    """The command that asks twice, each time over a new connection."""
    return f"curl -sSm 10 {url} && curl -sSm 10 {url}"


def answers(output: str) -> dict[str, str]:
    """The servers that answered, and the address that each saw."""
    return dict(line.split() for line in output.splitlines())


def from_host(host: Host, url: str) -> dict[str, str]:
    return answers(host.run(["sh", "-c", get(f"--noproxy '*' {url}")]).stdout)


def addresses(swarm: Swarm, network: str = "six", field: str = "ipv6_address") -> dict[str, str]:
    return {one["name"]: one[field] for one in swarm.ask("network", "inspect", network)[0]["endpoints"]}


def test_names_have_both_addresses(swarm: Swarm) -> None:
    known = addresses(swarm)
    assert all(address.startswith("fd00:6::") for address in known.values())
    found = inside(swarm, "six_client.1", "dig +short tasks.web AAAA").split()
    assert set(found) == {known["six_web.1"], known["six_web.2"]}
    assert inside(swarm, "six_client.1", f"dig +short -x {known['six_web.2']}") == "six_web.2."


def test_a_virtual_ip_leads_to_all_tasks_which_see_the_client(swarm: Swarm) -> None:
    assert answers(inside(swarm, "six_client.1", get("-6 web"))) == dict.fromkeys(
        BOTH, addresses(swarm)["six_client.1"]
    )
    assert answers(inside(swarm, "six_web.1", get("-6 web"))).keys() == BOTH, "also to the client itself"
    assert inside(swarm, "six_client.1", "curl -6sm 10 stopped; echo $?") == "7", "refused without a task"


FIXED = f"""
services:
  web:
    image: {IMAGE}
    command: [sh, -c, "{SERVE}"]
    hostname: on-NODE
    networks: {{default: {{ipv4_address: 172.30.5.2, ipv6_address: "fd00:7::53"}}}}
    deploy: {{placement: {{constraints: [node.hostname == NODE]}}, update_config: {{monitor: 1ms}}}}
  client: {{image: {IMAGE}, command: sleep infinity, init: true}}
networks:
  default: {{enable_ipv6: true, ipam: {{config: [{{subnet: 172.30.5.0/24}}, {{subnet: "fd00:7::/64"}}]}}}}
"""


def test_fixed_addresses_move_with_their_task(swarm: Swarm, tmp_path) -> None:
    file = tmp_path / "compose.yml"
    for node in ("n1", "n2"):
        file.write_text(FIXED.replace("NODE", node))
        swarm.cli("stack", "deploy", "-c", file, "fixed")
        for url in ("172.30.5.2", "-g [fd00:7::53]", "-6 web"):
            ask = f"curl -sm 5 {url} || true"
            swarm.wait(lambda ask=ask, node=node: f"on-{node}" in inside(swarm, "fixed_client.1", ask), url, 60)
    swarm.wait(lambda: inside(swarm, "fixed_client.1", "dig +short tasks.web AAAA") == "fd00:7::53", "its name", 60)
    swarm.cli("stack", "rm", "fixed")


def test_packets_larger_than_the_mtu_arrive(swarm: Swarm) -> None:
    for task in ("web.1", "web.2"):
        inside(swarm, "six_client.1", f"ping -6 -c1 -w10 -s 4000 {task}")


def test_published_ports_answer_on_ipv6_addresses(swarm: Swarm, hosts: list[Host]) -> None:
    for node in swarm.hosts:
        assert from_host(hosts[2], f"[{ipv6_of(node)}]:8080") == dict.fromkeys(BOTH, ipv6_of(hosts[2]))
        assert from_host(hosts[2], f"{node.address}:8080") == dict.fromkeys(BOTH, hosts[2].address)
        assert from_host(hosts[2], f"[{ipv6_of(node)}]:8081") == {f"on-{node.name}": ipv6_of(hosts[2])}
        assert from_host(node, f"[{ipv6_of(node)}]:8080").keys() == BOTH
        assert from_host(node, "localhost:8080").keys() == BOTH


def test_only_networks_that_are_not_internal_lead_out_and_nothing_leads_in(swarm: Swarm, hosts: list[Host]) -> None:
    n1, n2, other = hosts
    assert answers(inside(swarm, "six_client.1", get(f"[{ipv6_of(other)}]"))) == {"n3": ipv6_of(n1)}
    assert answers(inside(swarm, "six_inmate.1", get("-6 web"))).keys() == BOTH
    web = addresses(swarm)["six_web.1"]
    for address in (ipv6_of(other), addresses(swarm)["six_client.1"]):
        assert inside(swarm, "six_inmate.1", f"ping -c1 -W1 {address} >/dev/null || echo no") == "no"
    for node in (n1, n2):
        other.run(["ip", "route", "replace", "fd00:6::/64", "via", ipv6_of(node)])
        assert other.run(["curl", "--noproxy", "*", "-sm1", f"[{web}]"], check=False).returncode


def test_a_node_does_not_become_a_router(swarm: Swarm) -> None:
    assert "-P FORWARD DROP" in swarm.hosts[1].run(["ip6tables", "-S", "FORWARD"]).stdout


def test_no_network_takes_the_addresses_of_the_nodes_neighbours(swarm: Swarm) -> None:
    refused = swarm.cli("network", "create", "--ipv6", "--subnet", "fd00:5::/112", "taken", check=False)
    assert "overlaps fd00:5::/64, to which node" in refused.stderr


def test_a_container_poses_neither_as_another_nor_as_a_router(swarm: Swarm) -> None:
    def in_network_of(task: str, *command: str) -> str:
        host, container_id = container(swarm, task)
        pid = host.engine.request("GET", f"/containers/{container_id}/json")["State"]["Pid"]
        return host.run(["nsenter", "-t", str(pid), "-n", *command]).stdout

    victim = addresses(swarm)["six_web.1"]
    mac = inside(swarm, "six_thief.1", "cat /sys/class/net/eth0/address")
    inside(swarm, "six_client.1", get(f"[{victim}]"))
    in_network_of("six_thief.1", "python3", "-c", CLAIM, victim, mac)
    assert mac not in in_network_of("six_client.1", "ip", "neigh", "show", victim)
    assert "proto ra" not in in_network_of("six_client.1", "ip", "-6", "route")
    in_network_of("six_thief.1", "ip", "address", "add", "fd00:6::bad/64", "dev", "eth0", "nodad")
    assert inside(swarm, "six_thief.1", "ping -c1 -W1 -I fd00:6::bad client.1 >/dev/null || echo no") == "no"


def test_plain_containers_have_ipv6_too(swarm: Swarm) -> None:
    run = ["docker", "run", "--rm", "--network", "six", "--dns", "192.0.2.1", IMAGE, "sh", "-c", get("-6 web")]
    first, second = (answers(host.run(run).stdout) for host in swarm.hosts)
    assert first.keys() == second.keys() == BOTH
    assert first["on-n1"] != second["on-n1"]


def test_a_macvlan_network_gives_tasks_addresses_in_the_nodes_own_network(swarm: Swarm, hosts: list[Host]) -> None:
    other = hosts[2]
    lan = other.address.rpartition(".")[0]
    where = ("--subnet", f"{lan}.0/24", "--gateway", other.address, "--ip-range", f"{lan}.200/31")
    swarm.cli("network", "create", "--driver", "macvlan", "--opt", "parent=eth0", *where, "lan")
    create = ("service", "create", "--name", "lan_web", "--replicas=2", "--network=lan", "--network=six", "-p8082:80")
    create += (IMAGE,)
    assert "--policy privileged --namespace lan" in swarm.cli(*create, check=False).stderr
    swarm.cli("cluster", "update", "--policy", "privileged", "--namespace", "lan")
    swarm.cli(*create)
    found = addresses(swarm, "lan", "address")
    assert sorted(found.values()) == [f"{lan}.200", f"{lan}.201"]
    for task, address in found.items():
        expected = {container(swarm, task)[1][:12]: other.address}
        swarm.wait(lambda address=address, expected=expected: from_host(other, address) == expected, task, 60)
        assert answers(inside(swarm, task, get(other.address))) == {"n3": address}
        assert answers(inside(swarm, task, get("-4 six_web"))).keys() == BOTH
    for node in swarm.hosts:
        assert list(from_host(other, f"{node.address}:8082").values()) == [other.address] * 2, "a client in the LAN"
    swarm.cli("service", "rm", "lan_web")
    swarm.wait(lambda: not swarm.cli("network", "rm", "lan").returncode, "the removal", 60)
    swarm.wait(lambda: all("macvlan" not in h.run(["docker", "network", "ls"]).stdout for h in hosts), "no network", 60)


@pytest.mark.parametrize("version", ["-4", "-6"])
@pytest.mark.parametrize("way", ["virtual IP", "published port"])
def test_large_requests_pass_a_path_that_became_narrower(
    swarm: Swarm, hosts: list[Host], way: str, version: str
) -> None:
    n1, n2, other = hosts
    n1.run(["ip", "route", "replace", n2.address, "dev", "eth0", "mtu", "1400"])
    large = f"{version} -H 'Filler: {'x' * 4000}'"
    if way == "virtual IP":
        assert answers(inside(swarm, "six_client.1", get(f"{large} six_web"))).keys() == BOTH
    else:
        assert from_host(other, f"{large} {n1.address if version == '-4' else f'[{ipv6_of(n1)}]'}:8080").keys() == BOTH


def test_rules_come_back_and_nothing_is_left_after_leave(swarm: Swarm, hosts: list[Host]) -> None:
    _, n2, other = hosts
    n2.run(["nft", "delete", "table", "ip6", "sw_ing"])
    swarm.wait(lambda: from_host(other, f"[{ipv6_of(n2)}]:8080").keys() == BOTH, "the published port", 90)
    plain = n2.run(["docker", "run", "-d", "--network", "six", IMAGE]).stdout.strip()
    swarm.cli("leave", "--yes", host=n2)
    assert [one["Id"] for one in n2.engine.containers()] == [plain]
    left = n2.run(["sh", "-c", "nft list tables; ip6tables -S FORWARD; ip -6 address"]).stdout
    assert not [word for word in ("sw_", "sw-", "swx-", "0x7377") if word in left], left
