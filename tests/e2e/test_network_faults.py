"""Names, virtual IPs and published ports follow every fault: the short form of `scripts/soak network`."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from swarm_api.naming import vxlan_name

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.swarm import Swarm
from tests.engines import fetched
from tests.network_faults.faults import FAULTS, NEWEST_ENGINE
from tests.network_faults.judge import Way
from tests.network_faults.stage import CLIENT, IMAGES, NETWORK, SHORT, WEB, WEB_PORT, Stage

pytestmark = pytest.mark.soak

TOO_LONG = {"many", "all-clocks", "freeze", "full-subnet", "clock", "floods"}  # left to `scripts/soak network`


@pytest.fixture(scope="module")
def hosts(testbed: Testbed) -> list[Host]:
    return testbed.renew(3, IMAGES)


@pytest.fixture(scope="module")
def stage(testbed: Testbed, swarm: Swarm) -> Iterator[Stage]:
    with Stage(testbed, swarm, SHORT) as ready:
        yield ready


def play(stage: Stage, fault: str) -> None:
    violations = stage.play(FAULTS[fault]).violations
    assert not violations, "\n".join(map(str, violations[:20]))


def test_the_checker_notices_sabotage(stage: Stage) -> None:
    """Foreign rules on one node: no lookup for one client, one endpoint for all, a port that leads astray."""
    host = stage.swarm.hosts[0]
    (client,) = stage.containers.serving(CLIENT, host.name)
    web = next(container for container in stage.containers.serving(WEB) if container.life.host != host.name)
    network = stage.client.networks.get(NETWORK)
    (virtual_ip,) = stage.client.services.get(WEB).endpoint.virtual_ips
    rules = {
        f"prerouting ip daddr {virtual_ip.address} dnat to {web.life.address}": "n1's VIP never leads to",
        f"prerouting ip saddr {client.life.address} udp dport 53 dnat to {web.life.address}": "asked n1's DNS",
        f"output tcp dport {WEB_PORT} dnat to {client.life.address}:80": f"{client.life.name} answered and does not",
    }
    chains = "".join(f"chain {hook} {{ type nat hook {hook} priority -150; }}; " for hook in ("prerouting", "output"))

    def sabotage(_: Stage) -> None:
        for rule, complaint in rules.items():
            host.run(["nft", f"table ip sabotage {{ {chains} }}; add rule ip sabotage {rule}"])
            try:
                assert complaint in "\n".join(stage.wrong_answers(1))
            finally:
                host.run(["nft", "delete table ip sabotage"])
                host.run(["conntrack", "-D", "-p", "udp", "--dst-nat"], check=False)

    assert {mistake.sample.route.way for mistake in stage.play(sabotage).violations} == set(Way)

    entry = ["10.90.3.200", "lladdr", "02:42:0a:5a:03:c8", "dev", vxlan_name(network.id)]

    def is_noticed() -> bool:  # unless the worker removes it first
        host.run(["ip", "neigh", "replace", *entry])
        return "n1 should not have: neighbour 10.90.3.200" in "\n".join(stage.wrong_in_kernels())

    stage.swarm.wait(is_noticed, "a complaint about the entry", 60)
    host.run(["ip", "neigh", "delete", *entry], check=False)


@pytest.mark.parametrize("fault", [name for name in FAULTS if name not in TOO_LONG])
def test_answers_follow(stage: Stage, swarm: Swarm, fault: str) -> None:
    if fault == "upgrade":
        fetched(NEWEST_ENGINE)
    play(stage, fault)


def test_idle_connections_outlive_the_faults_of_others(stage: Stage) -> None:
    stage.use_idle_connections()
