"""What `docker inspect` says of a container is true inside it."""

import pytest

from testbed import clients
from testbed.clients import Docker

DOCKERFILE = """
FROM busybox:local
HEALTHCHECK --interval=1s --retries=99 CMD cat /tmp/note
CMD sleep 3; echo ready > /tmp/note; httpd -f -h /tmp
"""
PROJECT = """
services:
  slow: {image: "slow:local", pull_policy: never, init: true}
  reader:
    image: busybox:local
    command: wget -qO- http://slow/note
    depends_on: {slow: {condition: service_healthy}}
"""


@pytest.mark.parametrize("options", [(), ("-p", "80")])
def test_a_container_without_a_network_shows_its_addresses(docker, options):
    container = docker("run", "-d", *options, "busybox:local", "sleep", "300")
    template = "{{with .NetworkSettings}}{{.IPAddress}}/{{.IPPrefixLen}} {{.Gateway}} {{.MacAddress}}{{end}}"
    address, gateway, mac = docker("inspect", "-f", template, container).split()
    assert {address, gateway, mac} <= set(docker("exec", container, "sh", "-c", "ip address; ip route").split())


@pytest.mark.soak
def test_compose_waits_for_the_health_check_of_the_image(docker, tmp_path):
    (tmp_path / "Dockerfile").write_text(DOCKERFILE)
    (tmp_path / "compose.yaml").write_text(PROJECT)
    docker("build", "-t", "slow:local", tmp_path)
    compose = Docker(docker.host, clients.compose(2), ("-f", tmp_path / "compose.yaml", "-p", "waits"))
    assert compose("run", "--rm", "-T", "reader") == "ready"
    compose("up", "--wait", "--force-recreate", "slow")
    assert "ready" in docker("inspect", "-f", "{{json .State.Health.Log}}", "waits-slow-1")
    compose("down")
    docker("rmi", "slow:local")


def test_an_unknown_log_driver_is_refused_in_the_words_of_the_engine(docker):
    refused = docker.attempt("create", "--log-driver", "asdf", "busybox:local", "true")
    assert refused.stderr.strip().endswith('daemon: error looking up logging plugin asdf: plugin "asdf" not found')
