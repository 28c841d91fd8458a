"""The proxy while daemons and managers are away, and with encrypted overlays."""

import signal

import pytest

from testbed.echo import echo
from testbed.host import Host
from testbed.swarm import Swarm
from testbed.visitor import Visitor
from tests.e2e.routes.conftest import Deploy

pytestmark = pytest.mark.soak


def pids(host: Host, program: str) -> set[int]:
    return {process.pid for process in host.processes() if process.name == program}


def test_it_serves_and_is_restarted_without_managers(swarm: Swarm, visitor: Visitor, deploy: Deploy) -> None:
    url, (first, second, _) = "https://lasting.internal/", swarm.hosts
    deploy("lasting", {"web": echo("lasting.internal")})
    for host in swarm.hosts:
        visitor.wait_for(url, host)
    proxy = pids(second, "haproxy")
    with visitor.websocket(url, second) as websocket, visitor.load(url, [second], pause_s=0.1) as tally:
        for host in swarm.hosts:
            host.kill("swarm-worker", signal.SIGTERM)
        swarm.wait(lambda: not any(pids(host, "swarm-worker") for host in swarm.hosts), "the daemons' end", 60)
        first.kill("haproxy")
        swarm.start_daemon(first)
        visitor.wait_for(url, first)
        for host in swarm.hosts[1:]:
            swarm.start_daemon(host)
        swarm.wait_ready()
        assert websocket.echoes()
    assert tally.failures == []
    assert pids(second, "haproxy") <= proxy


def test_it_reaches_tasks_through_encrypted_overlays(swarm: Swarm, visitor: Visitor, deploy: Deploy) -> None:
    swarm.cli("cluster", "update", "--overlay-encryption", "on")
    try:
        deploy("sealed", {"web": echo("sealed.internal")})
        for host in swarm.hosts:
            visitor.wait_for("https://sealed.internal/", host)
            assert "latest handshake" in host.run(["wg", "show"]).stdout
    finally:
        swarm.cli("cluster", "update", "--overlay-encryption", "off")
