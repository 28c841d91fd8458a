"""A cluster that is restored beside its original, and a snapshot of a node, never act as what they were copied from."""

import shutil
from pathlib import Path

import pytest

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.swarm import Swarm

pytestmark = [pytest.mark.soak, pytest.mark.timeout(600)]

IMAGE = "busybox:local"
DEADLINE_S = 90
OUTSIDE_IPV6 = "fd77::1"
#: Notes the path of each request to port 9000, and each query to port 53, in the file that it is given.
WITNESS = """
import select, socket, sys
web = socket.create_server(("::", 9000), family=socket.AF_INET6, dualstack_ipv6=True)
dns = socket.socket(type=socket.SOCK_DGRAM)
dns.bind((sys.argv[2], 53))
with open(sys.argv[1], "ab", buffering=0) as calls:
    while True:
        for ready in select.select([web, dns], [], [])[0]:
            with ready.dup() if ready is dns else web.accept()[0] as caller:
                calls.write(caller.recv(200) + b"\\n")
"""


def witness(host: Host) -> Path:
    calls = host.folder / "calls"
    host.spawn(["python3", "-c", WITNESS, calls, host.address], host.folder / "witness.log")
    return calls


def create(swarm: Swarm, name: str, script: str, *options: str) -> None:
    """Create a service that repeats the script, and has no node in the original."""
    loop = f"httpd -p 80 -h /etc; while :; do {script}; echo tried; sleep 1; done"
    placed = () if "--constraint" in options else ("--constraint", "node.hostname==n2")
    swarm.cli("service", "create", "--detach", "--init", "--name", name, *placed, *options, IMAGE, "sh", "-c", loop)


def test_a_restore_beside_the_living_cluster_reaches_nothing_until_it_goes_live(testbed: Testbed) -> None:
    n1, n2, n3 = testbed.renew(3, [IMAGE])
    original, copy = Swarm([n1], managers=1), Swarm([n2, n3], managers=1)
    original.form()
    outside, on_own_node = witness(n1), witness(n2)
    for host in (n1, n2):
        host.run(["ip", "address", "add", f"fd77::{host.index}/64", "dev", "eth0", "nodad"])
    n2.run(["sh", "-c", f"echo nameserver {n1.address} > /etc/resolv.conf"])
    original.cli("cluster", "update", "--policy", "privileged")
    original.cli("network", "create", "--ipv6", "back")
    lan = ("--subnet", "192.0.2.0/24", "--gateway", "192.0.2.1", "--ip-range", "192.0.2.64/28", "-o", "parent=eth0")
    original.cli("network", "create", "-d", "macvlan", *lan, "lan")

    def call(path: str, host: str = n1.address) -> str:
        return f"timeout 2 wget -qO- http://{host}:9000/{path}"

    back = ("--network", "back")
    create(original, "overlay", f"{call('overlay')}; {call('six', f'[{OUTSIDE_IPV6}]')}", *back)
    create(original, "names", f"{call('', 'forwarded.test')}; {call('own-node', n2.address)}", *back)
    create(original, "chosen", call("", "chosen.test"), *back, "--dns", n1.address)
    create(original, "default", call("default"))
    create(original, "published", call("published"), "-p", "8080:80", "--route", "shop.internal")
    create(original, "peer", "wget -qO- overlay/hostname && echo reached", *back, "--constraint", "node.hostname==n3")
    create(original, "host", call("host"), "--network", "host")
    create(original, "lan", "true", "--network", "lan")
    ways_out = (b"/overlay", b"/six", b"forwarded", b"chosen", b"/default", b"/published", b"/host")
    backup, passphrase = n1.folder / "cluster.backup", n1.folder / "passphrase"
    passphrase.write_text("correct horse battery")
    original.cli("backup", backup, "--passphrase-file", passphrase)

    said = n2.run(["swarm-cli", "restore", backup, "--passphrase-file", passphrase, "--advertise-addr", n2.address])
    assert "The original cluster still runs" in said.stderr
    assert "cluster go-live" in said.stdout
    n3.run(["swarm-cli", "join", "--token", copy.cli("join-token", "-q", "worker").stdout.strip(), n2.address])

    def log_of(service: str) -> str:
        return copy.cli("service", "logs", service, host=n2, check=False).stdout

    def wait_for_two_more_tries() -> None:
        before = {name: log_of(name).count("tried") for name in ("overlay", "names", "chosen", "default", "published")}
        for name, count in before.items():
            copy.wait(lambda name=name, count=count: log_of(name).count("tried") > count + 1, name, DEADLINE_S)

    wait_for_two_more_tries()
    copy.wait(lambda: "reached" in log_of("peer"), "a task to reach one on another node", DEADLINE_S)
    for node in (n2, n3):
        visit = ["curl", "-sf", "-m", "5", f"http://{node.address}:8080/hostname"]
        copy.wait(lambda visit=visit: n1.run(visit, check=False).returncode == 0, "a visit", DEADLINE_S)
    by_route = ["curl", "-fksm5", "--connect-to", f"::{n2.address}:", "https://shop.internal/hostname"]
    copy.wait(lambda: n1.run(by_route, check=False).returncode == 0, "a visit of the route", DEADLINE_S)
    for held in ("host", "lan"):
        (task,) = copy.ask("service", "ps", held)["tasks"]
        assert "cluster go-live" in task["status"]["message"]

    for program in ("swarm-worker", "swarm-manager"):
        n2.kill(program)
    (n2.folder / "raftswarm/worker/assignments").unlink()
    copy.start_daemon(n2)
    copy.wait(lambda: "tried" in log_of("default"), "the node to be back", DEADLINE_S)
    wait_for_two_more_tries()
    assert [way for way in ways_out if way in outside.read_bytes()] == []
    assert on_own_node.read_bytes() == b""

    copy.cli("cluster", "go-live", "--yes")
    for way in ways_out:
        copy.wait(lambda way=way: way in outside.read_bytes(), f"a call with {way!r}", DEADLINE_S)
    copy.wait(lambda: b"/own-node" in on_own_node.read_bytes(), "a call of the node's program", DEADLINE_S)
    copy.wait(lambda: "tried" in log_of("lan"), "the task in the macvlan network", DEADLINE_S)


def test_an_old_snapshot_waits_and_the_original_returns_to_its_data(testbed: Testbed) -> None:
    n1, n2, n3 = testbed.renew(3, [IMAGE])
    swarm = Swarm([n1, n2], managers=1)
    swarm.form()
    mount = ("--constraint", "node.role==worker", "--mount", "type=volume,src=data,dst=/d", "--init")
    swarm.cli("service", "create", "--name", "db", *mount, IMAGE, "sleep", "1d")

    def rows() -> list[str]:
        return swarm.cli("exec", "db.1", "cat", "/d/rows", host=n1, check=False).stdout.split()

    def says_how_to_confirm(*words: str) -> bool:
        said = swarm.cli(*words, host=n1, check=False)
        return f"swarm-cli rejoin --advertise-address {n3.address}" in " ".join((said.stdout + said.stderr).split())

    swarm.cli("exec", "db.1", "sh", "-c", "echo old > /d/rows")
    n3.power_off()
    for disk in ("raftswarm", "docker"):
        shutil.rmtree(n3.folder / disk)
        n1.run(["cp", "-a", n2.folder / disk, n3.folder / disk])
    swarm.cli("exec", "db.1", "sh", "-c", "echo new >> /d/rows")
    n2.power_off()
    testbed.power_on(n3)
    swarm.start_daemon(n3)
    swarm.wait(lambda: says_how_to_confirm("status"), "the cluster to name the command", DEADLINE_S)
    swarm.wait(lambda: says_how_to_confirm("service", "ps", "--no-trunc", "db"), "the task to name it", DEADLINE_S)
    assert n3.engine.containers() == []

    testbed.power_on(n2)
    swarm.wait(lambda: rows() == ["old", "new"], "the original's rows", DEADLINE_S)
    assert f"{n3.address} is a copy of this node at {n2.address}" in " ".join(swarm.ask("info")["warnings"])

    n2.power_off()
    n3.run(["swarm-cli", "rejoin", "--advertise-address", n3.address])
    swarm.wait(lambda: rows() == ["old"], "the confirmed snapshot's rows", DEADLINE_S)
