"""Real engines and a real registry tell which processor an image is for."""

from pathlib import Path

import pytest

from testbed.cluster import Testbed
from testbed.registry import USER, Registry
from tests.e2e.conftest import formed
from tests.e2e.image_stores import hosts_with

pytestmark = [pytest.mark.soak, pytest.mark.timeout(300)]


@pytest.mark.parametrize("store", ["classic", "containerd"])
def test_an_image_for_another_processor_is_refused(testbed: Testbed, tmp_path: Path, store: str) -> None:
    (host,) = hosts_with(testbed, store, 1, builds=True)
    swarm = formed([host])

    def refuses(*command: str) -> None:
        assert "is for linux/s390x, but the nodes" in swarm.cli(*command, check=False).stderr

    (tmp_path / "Dockerfile").write_text('FROM scratch\nCOPY Dockerfile /\nCMD ["/none"]')
    file = tmp_path / "compose.yaml"
    file.write_text("{name: alien, services: {web: {build: {context: ., platforms: [linux/s390x]}}}}")
    refuses("up", "-f", str(file), "-d")
    refuses("image", "push", "alien-web")
    refuses("service", "create", "-d", "--name", "local", "alien-web")

    registry = Registry(host, 5000, tmp_path)
    registry.start("first", tls=True)
    registry.be_trusted_by([host])
    alien, native = f"{registry.address}/alien", f"{registry.address}/native"
    docker = ["docker", "--config", str(tmp_path / "docker")]
    host.run([*docker, "login", "-u", USER, "-p", "first", registry.address])
    for local, remote in (("alien-web", alien), ("busybox:local", native)):
        for command in (["tag", local, remote], ["push", remote], ["rmi", remote]):
            host.run([*docker, *command])
    host.run(
        ["sh", "-c", f"echo first | swarm-cli registry login --username {USER} --password-stdin {registry.address}"]
    )
    file.write_text(f"{{name: pulled, services: {{web: {{image: '{alien}', pull_policy: always}}}}}}")
    refuses("up", "-f", str(file), "-d")
    file.write_text(f"{{name: pulled, services: {{web: {{image: '{native}', init: true, command: sleep 3600}}}}}}")
    for command in (["pull"], ["up"]):
        swarm.cli(*command, "-f", str(file))
    assert '"image_platforms"' in (shown := swarm.cli("service", "inspect", "--format", "json", "pulled_web").stdout)
    assert '"os": "linux"' in shown
