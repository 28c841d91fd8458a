"""Only nodes put packets into the overlay networks: not strangers, and not containers."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest
from swarm_api.naming import TASK_ID_LABEL, bridge_name
from swarm_api.tunnel_addresses import tunnel_address
from swarm_worker.net.firewall import guard
from swarm_worker.net.plan import mac_of

from testbed.process import wait_until
from tests.integration.net.world import Cluster, Endpoint, Net, Node

pytestmark = pytest.mark.integration

RED = Net("red0000000000000000000000", "10.128.1", 5001)

# Writes what it receives on UDP port 7000 to a file.
LISTEN = """
import socket, sys
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.bind(("", 7000))
while True:
    with open(sys.argv[1], "ab", 0) as heard: heard.write(s.recv(100) + b"\\n")
"""

# FORGE TEXT NODE SOURCE VNI TARGET: sends a VXLAN frame to a node, with TEXT for UDP port 7000 of the container TARGET.
# With the text "lldp" it goes to the MAC address of LLDP, with "reflected" from the overlays' port to 7007.
FORGE = """
import socket, struct, sys
text, node, source, vni, target = sys.argv[1:]
text, address = text.encode(), socket.inet_aton(target)
udp = struct.pack("!4H", 7000, 7000, 8 + len(text), 0) + text
ip = struct.pack("!BBHHHBBH4s4s", 0x45, 0, 20 + len(udp), 1, 0, 64, 17, 0, address[:3] + bytes([77]), address)
total = sum(struct.unpack("!10H", ip))
ip = ip[:10] + struct.pack("!H", ~((total & 0xFFFF) + (total >> 16)) & 0xFFFF) + ip[12:]
frame = bytes([2, 0x42]) + address + bytes([2, 0x42, 0, 0, 0, 1, 8, 0]) + ip + udp
vxlan = struct.pack("!II", 0x08000000, int(vni) << 8) + frame
if text == b"reflected":
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.setsockopt(socket.SOL_IP, socket.IP_TRANSPARENT, 1)
        client.bind(("" if source == "own" else source, 4790))
        client.sendto(vxlan, (node, 7007))
elif source == "own":
    socket.socket(socket.AF_INET, socket.SOCK_DGRAM).sendto(vxlan, (node, 4790))
else:
    outer = struct.pack("!4H", 40000, 4790, 8 + len(vxlan), 0) + vxlan
    header = struct.pack("!BBHHHBBH4s4s", 0x45, 0, 0, 1, 0, 64, 17, 0, socket.inet_aton(source), socket.inet_aton(node))
    if text == b"lldp":
        header = header[:2] + struct.pack("!H", 20 + len(outer)) + header[4:]
        header = header[:10] + struct.pack("!H", -int.from_bytes(header) % 0xFFFF) + header[12:]
        place = ("eth0", 0x0800, 0, 0, bytes.fromhex("0180c200000e"))
        socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM).sendto(header + outer, place)
    else:
        socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW).sendto(header + outer, (node, 0))
"""


@pytest.fixture
def target(cluster: Cluster) -> Endpoint:
    """A container on the first node that writes down what it receives; both nodes share its network."""
    net = cluster.world.net(RED)
    target = cluster.world.put(Endpoint("target", net, net.address(11), 1, "a"))
    cluster.apply()
    n1 = cluster.nodes[0]
    (n1.host.folder / "heard").unlink(missing_ok=True)  # by an earlier test
    n1.run_alongside(n1.idle(target), ["python3", "-c", LISTEN, str(n1.host.folder / "heard")])
    wait_until(lambda: "7000" in n1.sh(f"nsenter -t {pid(n1, 'task.target')} -n ss -lnu"), "the listener", 10)
    return target


def pid(node: Node, container: str) -> str:
    return node.sh(f"docker inspect -f '{{{{.State.Pid}}}}' {container}")


def forge(
    node: Node, text: str, to: Node, target: Endpoint, source: str = "own", container: str = "", address: str = ""
) -> None:
    """Send a frame to the node `to`, by its own address or another one of it."""
    argv = ["python3", "-c", FORGE, text, address or to.host.address, source, str(target.net.vni), target.address]
    node.host.run([*(["nsenter", "-t", pid(node, container), "-n"] if container else []), *argv])


def test_only_nodes_send_into_an_overlay(cluster: Cluster, target: Endpoint) -> None:
    n1, n2 = cluster.nodes
    stranger = n2.host.address.rpartition(".")[0] + ".250"
    for node in cluster.nodes:
        node.host.engine.request(
            "POST",
            "/containers/create",
            query={"name": "plain"},
            body={"Image": "tools:local", "Cmd": ["sleep", "infinity"], "HostConfig": {"Init": True}},
        )
        node.host.engine.request("POST", "/containers/plain/start")
    forge(n2, "stranger", n1, target, source=stranger)
    forge(n1, "container-here", n1, target, container="plain")
    forge(n1, "container-here-as-node", n1, target, source=n2.host.address, container="plain")
    forge(n1, "lldp", n1, target, source=n2.host.address, container="plain")
    forge(n2, "container-there", n1, target, container="plain")
    forge(n2, "container-there-as-node", n1, target, source=n2.host.address, container="plain")
    forge(n2, "node", n1, target)  # the last one, so that the others had time to arrive
    heard = n1.host.folder / "heard"
    wait_until(lambda: heard.exists() and "node\n" in heard.read_text(), "what a node sent", 10)
    assert heard.read_text() == "node\n"


def test_no_server_of_another_node_reflects_a_container_into_an_overlay(cluster: Cluster, target: Endpoint) -> None:
    """The answer comes from a node, and goes to the port that the container chose."""
    n1, n2 = cluster.nodes
    ingress = cluster.world.net(Net("ingress000000000000000000", "10.128.3", 5003, ingress=True))
    cluster.world.publish(ingress, "echo", 7007, 7, "UDP")
    echo = cluster.world.put(Endpoint("echo", ingress, ingress.address(11), 2, "echo"))
    cluster.apply()
    serve = "import socket; s = socket.socket(type=2); s.bind(('', 7))\nwhile True: s.sendto(*s.recvfrom(999))"
    n2.run_alongside(n2.idle(echo), ["python3", "-c", serve])
    cluster.on_each(lambda node: node.sh("docker run -d --name plain tools:local sleep infinity"))
    second_address = n1.host.address.rpartition(".")[0] + ".249"
    n1.sh(f"ip address add {second_address}/32 dev eth0")

    def echoes() -> bool:
        return n1.sh(f"timeout 2 bash -c 'exec <>/dev/udp/{n2.host.address}/7007; echo x >&0; head -c 1'") == "x"

    wait_until(echoes, "the server's start", 20)
    forge(n1, "reflected", n2, target, container="plain")
    forge(n2, "reflected", n2, target, source=second_address, container="plain")
    assert echoes()
    n1.sh(f"ip address del {second_address}/32 dev eth0")
    forge(n2, "node", n1, target)
    heard = n1.host.folder / "heard"
    wait_until(lambda: heard.exists() and "node\n" in heard.read_text(), "what a node sent", 10)
    assert heard.read_text() == "node\n"


def test_only_the_tunnel_leads_into_an_encrypted_network(cluster: Cluster, target: Endpoint) -> None:
    n1, n2 = cluster.nodes
    cluster.world.overlay_keys = {node.number: node.overlay_key() for node in cluster.nodes}
    red, blue = replace(RED, encrypted=True), Net("blue000000000000000000000", "10.128.2", 5002, encrypted=True)
    cluster.world.nets[:] = [red, blue]
    cluster.apply()
    n2.sh("nft flush chain ip sw_guard postrouting")  # as its thief would
    tunnel = tunnel_address(red.gateway(1))
    forge(n2, "clear", n1, target)
    forge(n2, "clear-as-from-the-tunnel", n1, target, source=tunnel_address(red.gateway(2)))
    forge(n2, "from-another-network", n1, target, source=tunnel_address(blue.gateway(2)), address=tunnel)
    forge(n2, "tunnel", n1, target, source=tunnel_address(red.gateway(2)), address=tunnel)
    heard = n1.host.folder / "heard"
    wait_until(
        lambda: heard.exists() and "tunnel\n" in heard.read_text().splitlines(True), "what came by the tunnel", 10
    )
    assert heard.read_text() == "tunnel\n"


# OPEN SOURCE TARGET PORT NUMBER: prints how many connections, held open together, are accepted.
OPEN = """
import socket, sys
held = []
for _ in range(int(sys.argv[4])):
    try: held.append(socket.create_connection((sys.argv[2], int(sys.argv[3])), 3, (sys.argv[1], 0)))
    except ConnectionRefusedError: pass
print(len(held))
"""

# Holds connections until the other side ends them.
ACCEPT = """
import asyncio, sys
async def hold(reader, writer):
    await reader.read()
    writer.close()
async def main():
    server = await asyncio.start_server(hold, None, int(sys.argv[1]), backlog=1000)
    await server.serve_forever()
asyncio.run(main())
"""


def test_one_address_cannot_use_up_a_managers_connections(cluster: Cluster) -> None:
    n1, n2 = cluster.nodes
    stranger = n2.host.address.rpartition(".")[0] + ".250"
    cluster.world.net(RED)
    cluster.apply()
    device = n2.sh(f"ip -o -4 address show to {n2.host.address}").split()[1]
    n2.sh(f"ip address add {stranger}/32 dev {device}")
    for port in ("2377", "9"):
        n1.host.spawn(["python3", "-c", ACCEPT, port], n1.host.folder / "accept.log")
    wait_until(lambda: n1.sh("ss -lntH '( sport = :2377 or sport = :9 )'").count("LISTEN") == 4, "the listeners", 10)

    def accepted(source: str, port: int, target: str = n1.host.address) -> int:
        wanted = str(guard.MAX_CONNECTIONS + 50)
        return int(n2.host.run(["python3", "-c", OPEN, source, target, str(port), wanted]).stdout)

    assert accepted(stranger, 2377) == guard.MAX_CONNECTIONS
    assert accepted(stranger, 9) == guard.MAX_CONNECTIONS + 50, "other ports are not ours"
    assert accepted(n2.host.address, 2377) == guard.MAX_CONNECTIONS + 50, "a node"
    wait_until(lambda: accepted(stranger, 2377) == guard.MAX_CONNECTIONS, "room after the first ones ended", 20)
    for node in (n1, n2):
        node.sh(f"ip address add fd00:5::{node.number}/64 dev {device} nodad")
    assert accepted("fd00:5::2", 2377, "fd00:5::1") == guard.MAX_CONNECTIONS, "managers listen on IPv6, too"
    n2.sh(f"ip address del {stranger}/32 dev {device}")
    n1.sh("kill $(ss -lntpH '( sport = :2377 or sport = :9 )' | grep -o 'pid=[0-9]*' | cut -d= -f2)")


# CLAIM ADDRESS MAC [TAG]: says to everyone in the network that both are here, with a VLAN tag in hexadecimal digits.
CLAIM = r"""
import socket, sys
address, mac = socket.inet_aton(sys.argv[1]), bytes.fromhex(sys.argv[2].replace(":", ""))
packets = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
packets.bind(("eth0", 0))
arp = bytes([8, 6, 0, 1, 8, 0, 6, 4, 0, 1]) + mac + address + bytes(6) + address
for everyone in (b"\xff" * 6, bytes.fromhex("0180c200000e")):  # LLDP's address passes no rule of a bridge
    packets.send(everyone + mac + bytes.fromhex("".join(sys.argv[3:])) + arp)
"""


def test_a_container_cannot_take_the_address_of_another(cluster: Cluster) -> None:
    n1, n2 = cluster.nodes
    net = cluster.world.net(RED)
    places = (("victim", 11, 1), ("client", 12, 1), ("thief", 13, 1), ("remote", 14, 2))
    ends = {name: cluster.world.put(Endpoint(name, net, net.address(last), at, name)) for name, last, at in places}
    cluster.apply()
    for name in ("victim", "client"):
        n1.serve(ends[name])
    n2.serve(ends["remote"])
    n1.idle(ends["thief"])
    cluster.apply()
    address = ends["victim"].address
    into = ["nsenter", "-t", pid(n1, "task.thief"), "-n"]
    n1.sh(f"{' '.join(into)} ip link set eth0 address {mac_of(address)}")
    n1.sh(f"{' '.join(into)} ip address add {address}/24 dev eth0")
    for node, client in ((n1, "client"), (n2, "remote")):
        n1.host.run([*into, "python3", "-c", CLAIM, address, mac_of(address)])
        assert node.get(f"task.{client}", f"http://{address}/") == [f"victim {ends[client].address}"]
    assert "curl: (" in n1.get("task.thief", f"http://{ends['client'].address}/")[0]


@pytest.mark.parametrize("tag", ["", "81000000", "88a80000"])  # a tag with VLAN id 0 is no VLAN: receivers ignore it
def test_a_container_cannot_claim_an_address_for_itself(cluster: Cluster, tag: str) -> None:
    n1, _ = cluster.nodes
    net = cluster.world.net(RED)
    places = (("victim", 11), ("client", 12), ("thief", 13))
    ends = {name: cluster.world.put(Endpoint(name, net, net.address(last), 1, name)) for name, last in places}
    cluster.apply()
    for name in ("victim", "client", "thief"):
        n1.serve(ends[name])
    cluster.apply()
    url = f"http://{ends['victim'].address}/"
    assert n1.get("task.client", url) == [f"victim {ends['client'].address}"]
    thief = ["nsenter", "-t", pid(n1, "task.thief"), "-n"]
    n1.host.run([*thief, "python3", "-c", CLAIM, ends["victim"].address, mac_of(ends["thief"].address), tag])
    known = n1.sh(f"nsenter -t {pid(n1, 'task.client')} -n ip neigh show {ends['victim'].address}")
    assert mac_of(ends["victim"].address) in known


def test_a_plain_container_that_joins_a_second_network_is_guarded_in_both(cluster: Cluster) -> None:
    n1, _ = cluster.nodes
    first, second = cluster.world.net(RED), cluster.world.net(Net(f"second{'0' * 19}", "10.128.9", 5009))
    cluster.apply()
    name = n1.idle(Endpoint("plain", first, first.address(11), 1, ""))
    cluster.apply()
    n1.host.run(["docker", "network", "connect", f"second.{second.id}", name])
    cluster.apply()
    assert n1.sh("nft list set bridge sw_ports ports").count("veth") == 2


def test_a_task_of_which_only_one_port_was_there_at_first_is_guarded_at_both(cluster: Cluster) -> None:
    n1, _ = cluster.nodes
    first, second = cluster.world.net(RED), cluster.world.net(Net(f"second{'0' * 19}", "10.128.9", 5009))
    cluster.apply()
    n1.sh(f"docker run -d --name half -l {TASK_ID_LABEL}=half --network red000.{first.id} tools:local")
    n1.sh(f"docker network connect second.{second.id} half")
    port = n1.sh(f"ls /sys/class/net/{bridge_name(second.id)}/brif | grep veth")
    for master, guarded in (("nomaster", 1), (f"master {bridge_name(second.id)}", 2)):  # as while the engine starts it
        n1.sh(f"ip link set {port} {master}")
        n1.invalidate()
        cluster.apply()
        assert n1.sh("nft list set bridge sw_ports ports").count("veth") == guarded


def test_a_container_claims_nothing_before_the_worker_knows_of_its_start(cluster: Cluster) -> None:
    n1, _ = cluster.nodes
    net = cluster.world.net(RED)
    places = (("victim", 11), ("client", 12), ("thief", 13), ("late", 14))
    ends = {name: cluster.world.put(Endpoint(name, net, net.address(last), 1, name)) for name, last in places}
    victim, client, thief, late = (end.address for end in ends.values())
    cluster.apply()
    n1.serve(ends["victim"])
    n1.idle(ends["client"])
    cluster.apply()
    n1.idle(ends["thief"])
    assert n1.get("task.client", f"http://{victim}/") == [f"victim {client}"]
    assert n1.get("task.thief", f"http://{victim}/") == [f"victim {thief}"], "under its own address it may send"
    claim = ["nsenter", "-t", pid(n1, "task.thief"), "-n", "python3", "-c", CLAIM]
    n1.host.run([*claim, victim, mac_of(thief)])
    assert mac_of(victim) in n1.sh(f"nsenter -t {pid(n1, 'task.client')} -n ip neigh show {victim}")

    n1.idle(ends["late"])
    n1.host.run([*claim, late, mac_of(late)])  # no rule can tell these two apart yet
    cluster.apply()
    ports = dict(re.findall(r'"(veth\w+)" \. (\S+?),?\s', n1.sh("nft list set bridge sw_ports macs")))
    assert ports[n1.sh(f"bridge fdb | grep {mac_of(late)}").split()[2]] == mac_of(late), "it keeps nothing of that"


def test_ports_stay_bound_when_a_worker_starts_while_the_engine_is_down(cluster: Cluster, target: Endpoint) -> None:
    n1, _ = cluster.nodes
    cluster.apply()
    n1.stop()
    n1.host.engine.crash()
    n1.apply(cluster.world)
    assert mac_of(target.address) in n1.sh("nft list set bridge sw_ports bound_macs")
