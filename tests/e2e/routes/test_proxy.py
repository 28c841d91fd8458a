"""What the proxy reaches, and that deploys lose no request."""

import pytest
from swarm_api.defaults import PROXY_UID

from testbed.echo import HEALTHCHECK, PORT, echo
from testbed.host import Host
from testbed.swarm import Swarm
from testbed.visitor import Visitor
from tests.e2e.routes.conftest import Deploy

OTHER_PORT = 3001


def connects(host: Host, uid: int, address: str, port: int) -> bool:
    connect = ["timeout", "20", "bash", "-c", f": </dev/tcp/{address}/{port}"]
    return host.run(["setpriv", f"--reuid={uid}", *connect], check=False).returncode == 0


def test_only_the_proxy_reaches_a_task_and_only_at_its_routed_port(
    swarm: Swarm, visitor: Visitor, deploy: Deploy
) -> None:
    serve = f"echo hello >/index.html; httpd -p {OTHER_PORT}; exec httpd -f -p {PORT}"
    for stack in ("reach", "neighbor"):
        route = {"host": f"{stack}.internal", "port": PORT}
        web = {"image": "busybox:local", "command": ["sh", "-c", serve], "stop_signal": "SIGKILL", "x-routes": [route]}
        deploy(stack, {"web": web})
    addresses = [attachment["address"] for attachment in swarm.tasks("reach")[0]["networks"]]
    for host in swarm.hosts:
        assert visitor.wait_for("https://reach.internal/", host).text == "hello\n"
        (in_ingress,) = (address for address in addresses if connects(host, PROXY_UID, address, PORT))
        assert connects(host, 0, in_ingress, OTHER_PORT)
        assert not connects(host, PROXY_UID, in_ingress, OTHER_PORT)

    request = r"printf 'GET / HTTP/1.0\r\nHost: reach.internal\r\n\r\n'"
    to_nodes = "".join(f"{request} | nc {host.address} 80; " for host in swarm.hosts)
    script = f"{to_nodes} {request} | nc -w 1 {in_ingress} {PORT} || echo no direct way"
    answers = swarm.cli("exec", "neighbor_web", "sh", "-c", script).stdout
    assert answers.count("https://reach.internal/") == len(swarm.hosts)
    assert "no direct way" in answers


@pytest.mark.parametrize(
    ("replicas", "order", "versions"),
    [
        (1, "stop-first", "2"),
        pytest.param(3, "stop-first", "23", marks=pytest.mark.soak),
        pytest.param(2, "start-first", "23", marks=pytest.mark.soak),
    ],
)
def test_an_update_loses_no_request(
    swarm: Swarm, visitor: Visitor, deploy: Deploy, *, replicas: int, order: str, versions: str
) -> None:
    """The application exits at once on its signal, and the slow requests outlast the pause before any task's signal."""
    stack = f"lossless{replicas}"
    url = f"https://{stack}.internal/"

    def up(version: str) -> None:
        settings = {"replicas": replicas, "update_config": {"order": order, "monitor": "100ms"}}
        route = {"host": f"{stack}.internal", "hold": "2m"}
        deploy(stack, {"web": echo(route, version=version, healthcheck=HEALTHCHECK, deploy=settings)})
        for host in swarm.hosts:
            visitor.wait_for(url, host, lambda answer: answer.headers["X-Version"] == version)

    up("1")
    with visitor.load(f"{url}?ms=2500", swarm.hosts) as slow, visitor.load(url, swarm.hosts, pause_s=0.1) as quick:
        for version in versions:
            up(version)
    assert (quick.failures, slow.failures) == ([], [])
    assert quick.answers
    assert slow.answers
