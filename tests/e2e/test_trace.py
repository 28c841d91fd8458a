"""`network trace` names the stage that is really broken, and the commands of docs/start/troubleshooting.md run."""

import json
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial

import pytest
from swarm_api.naming import vxlan_name
from swarm_worker.net.plan import mac_of

from testbed import faults
from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images.catalogue import TEST_IMAGES
from testbed.process import wait_until
from testbed.swarm import Swarm
from tests import manual

pytestmark = pytest.mark.soak

PAGE = manual.read("start/troubleshooting.md#trace-a-connection")
SERVE = "httpd -p 127.0.0.1:81; httpd -p 0.0.0.0:82; exec httpd -f -p 80"
ALL_STAGES = ["name", "network", "vip", "endpoint", "tunnel", "address", "rules", "port"]
SERVICES = {
    "app": "--constraint node.hostname==n1 --network front --network safe",
    "web": "--constraint node.hostname==n2 --network front",
    "vault": "--constraint node.hostname==n2 --network safe",
    "shop_app": "--mode global --network front --endpoint-mode dnsrr",
    "sick": "--network front --health-cmd false --health-start-period 1h",
    "apart": "--network back --replicas 0",
}


@pytest.fixture(scope="module")
def swarm(testbed: Testbed) -> Swarm:
    cluster = Swarm(testbed.renew(2, TEST_IMAGES), managers=1)
    cluster.form()
    for network in ("front --ipv6", "back", "safe --opt encrypted"):
        cluster.cli("network", "create", *network.split())
    for name, options in SERVICES.items():
        cluster.cli("service", "create", "-d", "--name", name, *options.split(), "busybox:local", "sh", "-c", SERVE)
    expect(cluster, "web:80", "^port ok")
    expect(cluster, "shop_app:80", "healthy: shop_app on n., shop_app on n.")
    return cluster


def expect(swarm: Swarm, destination: str, pattern: str, before: Callable[[], object] = lambda: None) -> list[str]:
    """Trace from `app` until a step matches: `STAGE RESULT FINDING REMEDY`.  Returns the steps of that trace."""
    lines: list[str] = []

    def matches() -> bool:
        before()
        done = swarm.cli("network", "trace", "app", *destination.split(), "--format", "json", check=False)
        if not done.stdout:
            print(done.stderr)
            return False
        trace = json.loads(done.stdout)
        lines[:] = [" ".join(step.values()) for step in trace["steps"]]
        print(*lines, "", sep="\n")
        broken = [step for step in trace["steps"] if step["result"] == "broken"]
        assert (done.returncode, trace["ok"]) == ((1, False) if broken else (0, True))
        assert all(step["remedy"] for step in broken)
        return len(broken) == pattern.count(" broken") and any(re.search(pattern, line) for line in lines)

    wait_until(matches, f"a trace to {destination} that says {pattern!r}", 60, 0.3)
    return lines


def stages(lines: list[str]) -> list[str]:
    return [line.split()[0] for line in lines]


@contextmanager
def dropping(host: Host, hook: str, packets: str) -> Iterator[None]:
    """Another program's firewall on a host."""
    host.run(["nft", f"table inet other {{ chain wall {{ type filter hook {hook} priority 0; {packets} drop; }}; }}"])
    try:
        yield
    finally:
        host.run(["nft", "delete table inet other"])


def address_of_web(swarm: Swarm, field: str = "address") -> str:
    (network,) = swarm.ask("network", "inspect", "front")
    (web,) = (endpoint for endpoint in network["endpoints"] if endpoint["name"] == "web.1")
    assert (web["node"], web["serving"]) == ("n2", True)
    return str(web[field])


def test_a_way_that_works_has_all_stages(swarm: Swarm) -> None:
    assert stages(expect(swarm, "web:80", "^tunnel ok VXLAN .* n1 and n2 .* 1450 bytes")) == ALL_STAGES
    assert stages(expect(swarm, "vault:80", "^tunnel ok WireGuard")) == ALL_STAGES
    assert stages(expect(swarm, address_of_web(swarm), "^rules ok")) == ["network", *ALL_STAGES[3:-1]]


def test_ipv6(swarm: Swarm) -> None:
    address = address_of_web(swarm, "ipv6_address")
    assert stages(expect(swarm, "web:80 --ipv6", f"^vip ok .* to {address}")) == ALL_STAGES
    expect(swarm, f"[{address}]:82", r"^port broken .* only on 0.0.0.0:82.* listen on \[::\]:82")
    expect(swarm, address, "^tunnel ok .* 1450 bytes")
    expect(swarm, "vault --ipv6", "^network broken vault is in network safe, which has no IPv6")


@pytest.mark.parametrize(
    ("destination", "pattern"),
    [
        ("app:80", "^tunnel ok None is needed"),
        ("localhost:81", "^port ok 127.0.0.1:81"),
        ("localhost:2377", "^port broken .* refuses"),  # the node's own localhost would accept
        ("apart:80", "^network broken .* --network-add back app"),
        ("wbe:80", "^name broken .* did you mean 'web'"),
        ("sick:80", "^endpoint broken No healthy task .* sick.1 on n. is starting"),
        ("web:8080", "^port broken Nothing listens on port 8080 in web.1 on n2, only on 80, 81, 82\\."),
        ("web:81", "^port broken web.1 on n2 listens only on 127.0.0.1:81"),
    ],
)
def test_destinations(swarm: Swarm, destination: str, pattern: str) -> None:
    expect(swarm, destination, pattern)


def test_from_a_task_that_is_not_healthy_yet(swarm: Swarm) -> None:
    (task,) = swarm.ask("service", "ps", "sick")["tasks"]
    swarm.wait(lambda: "accepts" in swarm.cli("network", "trace", task["id"], "web:80").stdout, "its trace", 60)


def test_the_documented_commands_run(swarm: Swarm) -> None:
    blocks = re.findall(r"^```sh\n(.*?)^```", PAGE, re.DOTALL | re.MULTILINE)
    printed = swarm.hosts[0].run(["bash", "-exo", "pipefail", "-c", "".join(blocks)]).stdout
    assert stages(printed.splitlines()[: len(ALL_STAGES)]) == ALL_STAGES


def test_a_user_learns_nothing_of_other_namespaces(swarm: Swarm) -> None:
    swarm.cli("user", "create", "bob", "--role", "deployer", "--namespace", "shop")
    token = swarm.cli("token", "create", "--user", "bob").stdout.strip()

    def trace(*words: str) -> str:
        done = swarm.hosts[0].run(["env", f"SWARM_TOKEN={token}", "swarm-cli", "network", "trace", *words], check=False)
        return done.stdout + done.stderr

    assert "no task or service 'app'" in trace("app", "web")
    said = trace("shop_app", "web:81")
    assert "refuses connections" in said
    assert not re.search(r"web\.1|front|127\.0\.0\.1", said)


@pytest.mark.parametrize(
    ("hook", "packets", "destination", "pattern"),
    [
        (
            "input",
            "udp dport 4790",
            "shop_app:80",
            "^tunnel broken .* reach each other. Let 4790/udp .*other wall' on n2",
        ),
        ("input", "udp dport 4792", "vault:80", "^tunnel broken WireGuard .* Let 4792/udp"),
        ("forward", "tcp dport 80", "web:80", "^rules broken .* port 80 are dropped.*other wall' on n2"),
    ],
)
def test_a_firewall_on_the_other_node(swarm: Swarm, hook: str, packets: str, destination: str, pattern: str) -> None:
    with dropping(swarm.hosts[1], hook, packets):
        expect(swarm, destination, pattern)


def test_a_switch_that_drops_large_packets(swarm: Swarm, testbed: Testbed) -> None:
    rule = "type filter hook forward priority 0; ip protocol udp ip length > 1400 drop;"
    testbed.switch.nft(f"table bridge faults {{ chain large {{ {rule} }}; }}\n")
    try:
        expect(swarm, "web:80", "^tunnel broken .* of 1350 bytes, but loses those of 1450.*mtu=1350")
    finally:
        faults.heal(testbed.switch)


def test_a_container_with_another_mac_address(swarm: Swarm) -> None:
    host = swarm.hosts[1]
    pid = "$(docker inspect -f '{{.State.Pid}}' $(docker ps -qf label=swarm.service.name=shop_app))"
    host.run(["sh", "-c", f"nsenter -t {pid} -n ip link set eth0 address 02:00:00:00:00:01"])
    expect(swarm, "shop_app:80", "^address broken shop_app on n2 lacks the MAC address")


def test_what_is_gone_from_the_kernel(swarm: Swarm) -> None:
    """Each is taken away before each trace, because the node may repair it at any time."""
    host, address = swarm.hosts[0], address_of_web(swarm)
    device = vxlan_name(swarm.ask("network", "inspect", "front")[0]["id"])
    host.run(["sysctl", "net.bridge.bridge-nf-call-iptables=0"])  # the engine may have set it for all bridges
    for command, pattern in (
        (
            f"bridge fdb del {mac_of(address)} dev {device} self",
            f"^tunnel broken Node n1 lacks the FDB entry for {address}",
        ),
        (
            f"ip link set {device.replace('swx-', 'sw-')} type bridge nf_call_iptables 0",
            "^vip broken Node n1 lacks the setting",
        ),
    ):
        expect(swarm, "web:80", pattern, partial(host.run, command.split(), check=False))


def test_a_node_that_is_down(swarm: Swarm) -> None:
    swarm.hosts[1].power_off()
    expect(swarm, "web:80", "^endpoint broken .* the node of web.1 on n2 is down")
