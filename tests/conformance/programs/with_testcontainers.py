"""What users of testcontainers do. It prints one JSON object: the error of each check, which is empty if it passed."""

import json
import socket
import sys
import tempfile
import traceback
from pathlib import Path

from testcontainers.core.container import DockerContainer
from testcontainers.core.image import DockerImage
from testcontainers.core.network import Network
from testcontainers.core.wait_strategies import HealthcheckWaitStrategy, LogMessageWaitStrategy

IMAGE = "busybox:local"
RACE_ROUNDS = 10


def server():
    container = DockerContainer(IMAGE, init=True).with_exposed_ports(80)
    container.with_command(["sh", "-c", "echo hello > /tmp/index.html; httpd -h /tmp; echo ready; sleep 300"])
    return container.waiting_for(LogMessageWaitStrategy("ready"))


def port_answers_after_the_log_line():
    for _ in range(RACE_ROUNDS):
        with server() as container:
            address = (container.get_container_host_ip(), int(container.get_exposed_port(80)))
            with socket.create_connection(address, timeout=10) as connection:
                connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
                assert connection.makefile().read().endswith("hello\n")


def alias_resolves_at_once():
    with (
        Network() as network,
        server().with_network(network) as client,
        server().with_network(network).with_network_aliases("web"),
    ):
        assert tuple(client.exec(["wget", "-qO-", "http://web/"])) == (0, b"hello\n")


def built_image_becomes_healthy():
    with tempfile.TemporaryDirectory() as folder:
        recipe = f"FROM {IMAGE}\nHEALTHCHECK --interval=1s CMD test -e /up\nCMD sleep 2; touch /up; sleep 300\n"
        Path(folder, "Dockerfile").write_text(recipe)
        with (
            DockerImage(path=folder, tag="testcontainers:1") as image,
            DockerContainer(str(image)).waiting_for(HealthcheckWaitStrategy()) as container,
        ):
            assert container.exec(["test", "-e", "/up"]).exit_code == 0


def folder_of_the_client_is_mounted():
    with tempfile.TemporaryDirectory(dir="/var/lib") as folder:  # each host of the testbed has its own
        Path(folder, "note").write_text("mine")
        for _ in range(3):
            with server().with_volume_mapping(folder, "/given") as container:
                assert container.exec(["cat", "/given/note"]).output == b"mine"


def error_of(check):
    try:
        check()
    except Exception:  # noqa: BLE001 - any error is the result of this check
        return traceback.format_exc()
    return ""


CHECKS = (
    port_answers_after_the_log_line,
    alias_resolves_at_once,
    built_image_becomes_healthy,
    folder_of_the_client_is_mounted,
)

if __name__ == "__main__":
    json.dump({check.__name__: error_of(check) for check in CHECKS}, sys.stdout)
