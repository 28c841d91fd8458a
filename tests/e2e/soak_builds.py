"""Builds and registries on other engines, and their slow faults: `scripts/soak builds`."""

import json
import os
import stat
import sys
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import pytest

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images.catalogue import load
from testbed.registry import Registry
from testbed.swarm import Swarm
from tests.e2e.test_builds import (  # noqa: F401 - run here too
    Project,
    forget,
    test_a_build_that_fails_or_hangs_says_so,
    test_a_node_builds_what_all_nodes_run,
    test_a_task_that_moves_pulls_its_digest_with_the_latest_login,
)
from tests.engines import fetched

BASE = "FROM busybox:local\n"


@pytest.fixture(scope="module", params=["installed", "28-classic", "28-containerd"])
def swarm(request: pytest.FixtureRequest, testbed: Testbed) -> Swarm:
    version, _, store = request.param.partition("-")
    hosts = testbed.renew(3, ["busybox:local"], engine=fetched(version) if store else None)
    for host in hosts if store == "containerd" else ():
        host.engine.use_containerd_store()
        load([host], ["busybox:local"])
    cluster = Swarm(hosts)
    cluster.form()
    return cluster


def restart_engine(host: Host) -> None:
    host.engine.stop()
    host.engine.start()
    load([host], ["busybox:local"])


def test_a_local_build(swarm: Swarm, tmp_path: Path) -> None:
    project = Project(swarm, tmp_path / "here")
    project.command.remove("DOCKER_HOST=unix:///none")
    project.write(build={"dockerfile_inline": f"{BASE}ARG A\nRUN echo $$A >/a", "args": {"A": "b"}, "no_cache": True})
    assert "on this machine" in project.cli("up --local").stderr
    assert project.read("/a") == dict.fromkeys(("n1", "n2", "n3"), "b")
    project.cli("down")


def registry_for_builds(project: Project, port: int) -> Registry:
    """A registry with a password and TLS, which builds on the first node can use."""
    swarm, host = project.swarm, project.swarm.hosts[0]
    registry = Registry(host, port, project.folder.parent)
    registry.start("word", tls=True)
    registry.be_trusted_by(swarm.hosts)
    host.engine.configure(environment=[f"SSL_CERT_DIR=/etc/docker/certs.d/{registry.address}"])  # for Docker 20.10
    restart_engine(host)
    swarm.wait(lambda: project.login(registry, "word").returncode == 0, "the engine", 60)
    return registry


def test_a_private_base_image_and_a_remote_context(swarm: Swarm, tmp_path: Path) -> None:
    host, project = swarm.hosts[0], Project(swarm, tmp_path / "derived")
    registry = registry_for_builds(project, 5003)
    project.release(f"{registry.address}/base:1", "4321")
    project.write(build={"dockerfile_inline": f"FROM {registry.address}/base:1\nRUN cat /version"})
    assert "4321" in project.cli("build --pull --no-cache --node n1").stderr
    (tmp_path / "Dockerfile").write_text(f"{BASE}RUN expr 8000 + 765")
    host.run(["tar", "-C", tmp_path, "-cf", tmp_path / "context.tar", "Dockerfile"])
    project.write(build=f"{serve(swarm, tmp_path, 5004)}/context.tar")
    assert "8765" in project.cli("build").stderr


def test_a_build_takes_steps_from_another_image(swarm: Swarm, tmp_path: Path) -> None:
    host, project = swarm.hosts[0], Project(swarm, tmp_path / "cached")
    build = {"dockerfile_inline": f"{BASE}RUN cat /proc/sys/kernel/random/uuid >/id"}
    image = f"{registry_for_builds(project, 5009).address}/cache:1"
    project.write("n1", build=build | {"args": {"BUILDKIT_INLINE_CACHE": "1"}}, image=image)
    project.cli("build --push --node n1")
    first = host.run(["docker", "run", "--rm", "--network", "none", image, "cat", "/id"]).stdout.strip()
    forget(swarm, image.rpartition(":")[0])
    host.run(["docker", "builder", "prune", "-af"])
    project.write("n1", build=build | {"cache_from": [image]})
    project.cli("build --node n1")
    project.cli("up")
    assert project.read("/id") == {"n1": first}
    project.cli("down")


def serve(swarm: Swarm, folder: Path, port: int) -> str:
    host = swarm.hosts[0]
    host.spawn([sys.executable, "-m", "http.server", "-d", folder, str(port)], folder / "web.log")
    url = f"http://{host.address}:{port}"
    swarm.wait(lambda: bool(host.run(["curl", "-s", url]).stdout), "the web server", 60)
    return url


def test_registries_that_redirect_lie_hang_or_refuse(swarm: Swarm, tmp_path: Path) -> None:
    host, project = swarm.hosts[0], Project(swarm, tmp_path / "odd")
    untrusted, redirecting = Registry(host, 5005, tmp_path), Registry(host, 5006, tmp_path)
    untrusted.start("word", tls=True)
    redirecting.start(redirect_to=serve(swarm, tmp_path, 5007))
    assert "certificate" in project.login(untrusted, "word").stderr
    for one in (untrusted, redirecting):
        project.cli(f"cluster update --insecure-registry-add {one.address}")
    assert project.login(untrusted, "word").returncode == 0
    project.release(f"{untrusted.address}/odd:1", "odd")

    project.write(image=f"{redirecting.address}/odd:1")
    digest = next(tmp_path.glob("docker/**/odd/_manifests/tags/1/current/link")).read_text()
    config = untrusted.blob(json.loads(untrusted.blob(digest).read_text())["config"]["digest"])
    true = config.read_bytes()
    host.run(["docker", "system", "prune", "-f"])
    host.run(["docker", "builder", "prune", "-af"])
    config.write_bytes(true.replace(b"odd", b"bad"))
    lied = project.cli("pull", check=False)
    assert lied.returncode == 1 and "digest" in lied.stderr, lied.stderr
    config.write_bytes(true)
    assert digest in project.cli("pull").stdout
    assert "/blobs/" in (tmp_path / "web.log").read_text()

    silent = "import socket, time; kept = socket.create_server(('', 5008)); time.sleep(300)"
    host.spawn([sys.executable, "-c", silent], tmp_path / "silent.log")
    for mirror in (f"{host.address}:5008", f"{host.address}:5009"):
        project.cli(f"cluster update --registry-mirror-add {redirecting.address}={mirror}")
    assert digest in project.cli("pull").stdout, "after a mirror that hangs, and one that refuses"


def test_a_context_of_a_gigabyte_with_a_device(swarm: Swarm, tmp_path: Path) -> None:
    project = Project(swarm, folder := tmp_path / "large")
    project.write(build={"dockerfile_inline": f"{BASE}RUN --mount=target=/c wc -c /c/large && test ! -e /c/zero"})
    (folder / "large").touch()
    os.truncate(folder / "large", 2**30)
    os.mknod(folder / "zero", stat.S_IFCHR | 0o666, os.makedev(1, 5))
    node = swarm.hosts[1]
    before = peak = node.memory_bytes()["swarm-worker"]
    with ThreadPoolExecutor() as pool:
        building = pool.submit(project.cli, "build --node n2")
        while wait([building], 0.3).not_done:
            peak = max(peak, node.memory_bytes()["swarm-worker"])
    node.run(["docker", "builder", "prune", "-af"])
    print(f"the worker grew by {(peak - before) / 1e6:.0f} MB")
    assert f"{2**30} /c/large" in building.result().stderr
    assert peak - before < 100e6


@pytest.mark.parametrize("victim", ["leader", "builder"])
def test_a_build_that_loses(victim: str, swarm: Swarm, testbed: Testbed, tmp_path: Path) -> None:
    project, node = Project(swarm, tmp_path / victim), swarm.hosts[1]
    project.write(build={"dockerfile_inline": f"{BASE}ARG S\nRUN echo {victim}; sleep $$S"})
    with ThreadPoolExecutor() as pool:
        building = pool.submit(project.cli, "build --node n2 --build-arg S=15", check=False)
        swarm.wait(lambda: "sleep 15" in node.run(["ps", "-eo", "args"]).stdout, "the step", 60)
        if victim == "builder":
            node.power_off()
        else:
            swarm.leader().kill("swarm-manager")
    done = building.result()
    assert "was interrupted" in done.stderr or (victim == "leader" and "Built" in done.stdout), done.stderr
    swarm.wait(lambda: "Built" in project.cli("build --build-arg S=0").stdout, "another build", 120)
    if victim == "builder":
        testbed.power_on(node)
    swarm.wait_ready()


def test_a_build_that_fills_the_disk(swarm: Swarm, tmp_path: Path) -> None:
    project, node, disk = Project(swarm, tmp_path / "greedy"), swarm.hosts[2], tmp_path / "disk"
    node.run(["sh", "-c", f"mkfs.ext4 -q {disk} 800M && mount -o loop {disk} /mnt && rm {disk}"])
    node.engine.configure(["--data-root=/mnt"])
    restart_engine(node)
    project.write(build={"dockerfile_inline": f"{BASE}RUN cat /dev/zero >/large; sleep 600"})
    swarm.wait(lambda: "MiB free" in project.cli("build --node n3", check=False).stderr, "the refusal", 120)
    project.write(build={"dockerfile_inline": f"{BASE}RUN true"})
    swarm.wait(lambda: "Built" in project.cli("build --node n3").stdout, "room for another build", 120)
