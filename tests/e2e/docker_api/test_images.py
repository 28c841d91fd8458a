"""Images through Docker's API."""

import shlex

import pytest

from testbed.clients import Docker
from testbed.registry import USER, Registry

RECIPE = "FROM busybox:local\nRUN echo made >/word\n"


def test_a_built_image_is_saved_removed_and_loaded(swarm, docker, tmp_path):
    archive = tmp_path / "image.tar"
    image_id = docker("build", "-q", "-t", "made:1", "-", stdin=RECIPE)
    docker("tag", image_id[7:19], "made:2")
    assert sorted(docker("images", "--format", "{{.Tag}}", "made").split()) == ["1", "2"]
    docker("save", "-o", archive, "made:2")
    docker("rmi", "made:1", "made:2")
    assert not any("made:2" in host.engine.images() for host in swarm.hosts)
    load = shlex.join(map(str, docker.argv("load")))
    assert "not a whole" in docker.host.run(["sh", "-c", f"head -c 9000 {archive} | {load}"], check=False).stderr
    assert docker.host.run(["sh", "-c", f"gzip -1 <{archive} | {load}"]).stdout == "Loaded image: made:2\n"
    assert docker("run", "--rm", "made:2", "cat", "/word") == "made"


@pytest.mark.soak
def test_run_pulls_with_the_clients_login(swarm, tmp_path):
    host = swarm.hosts[3]
    registry = Registry(host, 5000, tmp_path)
    registry.start("hush", tls=True)
    registry.be_trusted_by(swarm.hosts)
    name, options = f"{registry.address}/private:1", ("--config", tmp_path / "config")
    docker = Docker(swarm.hosts[1], options=options)
    engine = Docker(host, options=options, socket="/var/run/docker.sock")
    docker("login", "-u", USER, "--password-stdin", registry.address, stdin="hush")
    engine("build", "-t", name, "-", stdin=RECIPE)
    engine("push", name)
    engine("rmi", name)
    assert "login" in Docker(docker.host).attempt("pull", name).stderr
    assert docker("run", "--rm", name, "cat", "/word") == "made"
