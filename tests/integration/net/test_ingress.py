"""A published port answers on every node, from everywhere, and opens nothing else."""

from __future__ import annotations

from collections import Counter

import pytest

from testbed.process import wait_until
from tests.integration.net.world import Cluster, Endpoint, Net, Node

pytestmark = pytest.mark.integration

RED = Net("red0000000000000000000000", "10.128.1", 5001)
INGRESS = Net("ingress000000000000000000", "10.128.2", 5002, ingress=True)

# Sends from one and the same port until someone answers, and says who did.
ASK_UDP = """
import socket, sys
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.bind(("", 45454)); s.settimeout(0.2)
for _ in range(int(sys.argv[3])):
    s.sendto(b"?", (sys.argv[1], int(sys.argv[2])))
    try: print(s.recv(100).decode().strip()); break
    except OSError: pass
else: print("nobody")
"""

# Answers every datagram with a name, until it is killed.
ANSWER_UDP = """
import socket, sys
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.bind(("", 53))
while True:
    _, peer = s.recvfrom(100)
    s.sendto(sys.argv[1].encode(), peer)
"""


@pytest.fixture
def web(cluster: Cluster) -> list[Endpoint]:
    """A published service with a task on each node, in the ingress network and one of its own."""
    red, ingress = cluster.world.net(RED), cluster.world.net(INGRESS)
    cluster.world.service(red, "web", red.address(100))
    cluster.world.service(ingress, "web", "")
    cluster.world.publish(ingress, "web", 8080, 80)
    tasks = []
    for node in (1, 2):
        cluster.world.put(Endpoint(f"t{node}", red, red.address(10 + node), node, "web", node))
        tasks.append(cluster.world.put(Endpoint(f"t{node}", ingress, ingress.address(10 + node), node, "web", node)))
    cluster.apply()
    cluster.on_each(Node.serve, [cluster.world.endpoints[task.task_id, red.id] for task in tasks], tasks)
    return tasks


def ask(node: Node, address: str, times: int = 4) -> Counter[str]:
    said = node.sh(f"for i in $(seq {times}); do curl -sS -m 3 http://{address}:8080/; done")
    return Counter(line.split()[0] for line in said.splitlines())


def ask_udp(node: Node, address: str, port: int, tries: int = 10) -> str:
    return node.host.run(["python3", "-c", ASK_UDP, address, str(port), str(tries)]).stdout.strip()


def test_every_address_of_every_node_answers_from_everywhere(cluster: Cluster, web: list[Endpoint]) -> None:
    for node in cluster.nodes:
        for address in ("127.0.0.1", *(other.host.address for other in cluster.nodes)):
            assert ask(node, address) == {"t1": 2, "t2": 2}, f"{node.host.name} asks {address}"
    container = cluster.nodes[0].get("task.t1", f"http://{cluster.nodes[1].host.address}:8080/", times=4)
    assert {line.split()[0] for line in container} == {"t1", "t2"}


def test_tasks_do_not_reach_each_other_by_the_ingress_network(cluster: Cluster, web: list[Endpoint]) -> None:
    n1, n2 = cluster.nodes
    n1.idle(cluster.world.put(Endpoint("other", INGRESS, INGRESS.address(20), 1, "other")))
    cluster.apply()
    for endpoint in web:
        assert n1.inside("task.other", f"curl -sS -m 1 http://{endpoint.address}/").startswith("curl: (28)")
    for node in (n1, n2):
        answers = n1.get("task.other", f"http://{node.host.address}:8080/", times=2)
        assert {line.split()[0] for line in answers} == {"t1", "t2"}, "by the published port"
        assert "status: " in n1.inside("task.other", f"dig @{INGRESS.gateway(node.number)} nobody"), "its resolvers"


def test_only_serving_endpoints_get_connections(cluster: Cluster, web: list[Endpoint]) -> None:
    cluster.world.serving(web[1], serving=False)
    cluster.apply()
    assert [ask(node, "127.0.0.1") for node in cluster.nodes] == [{"t1": 4}, {"t1": 4}]
    cluster.world.remove(web[0])
    cluster.apply()
    assert "curl: (7)" in cluster.nodes[1].sh("curl -sS -m 3 http://127.0.0.1:8080/")
    cluster.world.serving(web[1], serving=True)
    cluster.apply()
    assert [ask(node, "127.0.0.1") for node in cluster.nodes] == [{"t2": 4}, {"t2": 4}]


def test_datagrams_follow_the_current_endpoints(cluster: Cluster) -> None:
    n1, n2 = cluster.nodes
    ingress = cluster.world.net(INGRESS)
    cluster.world.publish(ingress, "echo", 9053, 53, "UDP")
    tasks = [Endpoint(f"u{n}", ingress, ingress.address(30 + n), n, "echo", n, serving=False) for n in (1, 2)]
    for task in tasks:
        cluster.world.put(task)
    cluster.apply()
    for node, task in zip(cluster.nodes, tasks, strict=True):
        node.run_alongside(node.idle(task), ["python3", "-c", ANSWER_UDP, task.task_id])
    targets = ("127.0.0.1", n1.host.address, n2.host.address)
    assert [ask_udp(n1, address, 9053, tries=2) for address in targets] == ["nobody"] * 3
    n1.sh(f"conntrack -I -p udp -s 10.128.2.31 -d 192.0.2.1 --sport 1 --dport 9053 -t 60 --src-nat {n1.host.address}")
    n2.stop()  # it learns of the endpoint with its first assignments, as after a reboot
    cluster.world.serving(tasks[1], serving=True)
    cluster.apply()
    assert "dport=9053" in n1.sh("conntrack -L -d 192.0.2.1"), "a container's flow to that port of another machine"
    assert [ask_udp(n1, address, 9053) for address in targets] == ["u2"] * 3
    cluster.world.serving(tasks[0], serving=True)
    cluster.world.remove(tasks[1])
    with n1.failing("nft"):
        assert n1.apply(cluster.world)["problems"]
        assert ask_udp(n1, n1.host.address, 9053, tries=1) == "nobody"  # the old rules lead it to u2 again
    n1.invalidate()
    cluster.apply()
    assert [ask_udp(n1, address, 9053) for address in targets] == ["u1"] * 3
    n2.sh("nft delete table ip sw_ing; conntrack -F")
    assert ask_udp(n1, n2.host.address, 9053, tries=1) == "nobody"
    n2.invalidate()
    cluster.apply()
    assert ask_udp(n1, n2.host.address, 9053) == "u1"


def test_a_port_conflict_with_a_program_of_the_node_is_reported(cluster: Cluster, web: list[Endpoint]) -> None:
    n1, n2 = cluster.nodes
    n1.host.spawn(["python3", "-m", "http.server", "8081", "--bind", "127.0.0.1"], n1.host.folder / "web.log")
    wait_until(lambda: "8081" in n1.sh("ss -lnt"), "the start of the node's own program", 10)
    cluster.world.publish(INGRESS, "web", 8081, 80)
    assert ["8081/tcp" in problem for problem in n1.apply(cluster.world)["problems"]] == [True]
    assert n2.apply(cluster.world)["problems"] == []
    assert ask(n1, "127.0.0.1") == {"t1": 2, "t2": 2}
    n1.sh("kill $(ss -lntpH 'sport = :8081' | grep -o 'pid=[0-9]*' | cut -d= -f2)")


def test_containers_do_not_reach_the_nodes_loopback(cluster: Cluster, web: list[Endpoint]) -> None:
    n1, _ = cluster.nodes
    n1.host.spawn(["python3", "-m", "http.server", "7000", "--bind", "127.0.0.1"], n1.host.folder / "web.log")
    wait_until(lambda: "7000" in n1.sh("ss -lnt"), "the start of the node's own program", 10)
    into = "nsenter -t $(docker inspect -f '{{.State.Pid}}' task.t1) -n"
    device = n1.sh(f"{into} ip -br addr | grep {web[0].address} | cut -d@ -f1")
    n1.sh(f"{into} sysctl -qw net.ipv4.conf.all.route_localnet=1 net.ipv4.conf.{device}.route_localnet=1")
    n1.sh(f"{into} ip route del local 127.0.0.0/8 table local; {into} ip route del local 127.0.0.1 table local")
    n1.sh(f"{into} ip route add 127.0.0.1/32 via {INGRESS.gateway(1)} dev {device} src {web[0].address}")
    attack = f"{into} curl -sS -m 1 http://127.0.0.1:7000/"
    arrived = "conntrack -L -p tcp --orig-port-dst 7000 2>/dev/null"
    n1.sh(attack)
    assert n1.sh(arrived) == ""
    n1.sh("nft flush chain ip sw_guard prerouting")
    n1.sh(attack)
    assert "dst=127.0.0.1" in n1.sh(arrived), "the guard is what kept it out"
    n1.sh("kill $(ss -lntpH 'sport = :7000' | grep -o 'pid=[0-9]*' | cut -d= -f2)")


def test_ports_published_by_docker_itself_keep_the_client_s_address(cluster: Cluster, web: list[Endpoint]) -> None:
    n1, n2 = cluster.nodes
    body = {
        "Image": "tools:local",
        "HostConfig": {"PortBindings": {"80/tcp": [{"HostPort": "8090"}]}},
        "ExposedPorts": {"80/tcp": {}},
    }
    n1.host.engine.request("POST", "/containers/create", query={"name": "plain"}, body=body)
    n1.host.engine.request("POST", "/containers/plain/start")
    url = f"http://{n1.host.address}:8090/"
    wait_until(lambda: n2.host.address in n2.sh(f"curl -sS -m 2 {url}"), "an answer with the client's address", 10)
