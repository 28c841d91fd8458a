"""Builds on nodes, and Debian's docker-registry with a password and TLS.  `scripts/soak builds` has more faults."""

import hashlib
import os
import re
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any

import pytest
import yaml

from testbed.cluster import Testbed
from testbed.engine import task_of
from testbed.host import Host
from testbed.process import run
from testbed.registry import USER, Registry
from testbed.swarm import Swarm
from tests.e2e.image_stores import STORES, hosts_with

pytestmark = pytest.mark.soak

QUICK = {"parallelism": 0, "monitor": "1ms"}
DOCKERFILE = """\
FROM busybox:local AS wanted
ARG WORD
COPY . /context
RUN --mount=type=secret,id=token echo $WORD $(sha256sum </run/secrets/token) >/facts
RUN --mount=type=ssh /context/lib/ld-linux* --library-path /context/lib /context/lib/ssh-add -T /context/key.pub
FROM wanted
RUN false
"""


@pytest.fixture(scope="module", params=STORES)
def hosts(request: pytest.FixtureRequest, testbed: Testbed) -> list[Host]:
    return hosts_with(testbed, request.param, 3, builds=True)


@pytest.fixture(scope="module")
def swarm(hosts: list[Host]) -> Swarm:
    cluster = Swarm(hosts, managers=1)
    cluster.form()
    return cluster


class Project:
    """A compose project of the service `web`, used from a machine without Docker."""

    def __init__(self, swarm: Swarm, folder: Path) -> None:
        self.swarm, self.folder = swarm, folder
        self.service = f"{folder.name}_web"
        self.command = ["env", "-C", str(folder), "DOCKER_HOST=unix:///none", "TOKEN=hush", "swarm-cli"]
        folder.mkdir()

    def write(self, node: str = "", **keys: Any) -> None:
        where = {"placement": {"constraints": [f"node.hostname=={node}"]}} if node else {"mode": "global"}
        deploy = where | {"update_config": QUICK, "rollback_config": QUICK}
        web = {"command": "sleep 3600", "init": True, "network_mode": "none", "deploy": deploy, **keys}
        file = {"services": {"web": web}, "secrets": {"token": {"environment": "TOKEN"}}}
        (self.folder / "compose.yaml").write_text(yaml.safe_dump(file))

    def deploy_without_waiting(self) -> None:
        self.cli(f"stack deploy -d -c compose.yaml {self.folder.name}")

    def cli(self, words: str, *, check: bool = True, stdin: str | None = None) -> CompletedProcess[str]:
        return self.swarm.hosts[0].run([*self.command, *words.split()], check=check, stdin=stdin, timeout_s=500)

    def read(self, path: str) -> dict[str, str]:
        """The file in each running task, by node. A deploy does not wait for surplus tasks to stop."""
        wanted = {task["id"] for task in self.swarm.tasks(self.folder.name)}
        return {
            host.name: host.run(["docker", "exec", one["Id"], "cat", path]).stdout.strip()
            for host in self.swarm.hosts
            for one in host.engine.containers(label=f"swarm.service.name={self.service}")
            if one["State"] == "running" and task_of(one) in wanted
        }

    def login(self, registry: Registry, password: str) -> CompletedProcess[str]:
        return self.cli(f"registry login -u {USER} --password-stdin {registry.address}", stdin=password, check=False)

    def release(self, image: str, version: str) -> None:
        """Put an image with the file /version into its registry, and leave it on no node."""
        self.write(image=image, build={"dockerfile_inline": f"FROM busybox:local\nRUN echo {version} >/version"})
        self.cli("build --push --node n2")  # not on n1, which pulls: the history of builds keeps their configs
        forget(self.swarm, image.rpartition(":")[0], spare_used=True)


def has_copy(host: Host, image: str) -> bool:
    """Say whether the host has a pinned version of the image."""
    return any(name.startswith(f"{image.rpartition(':')[0]}:sha256-") for name in host.engine.images())


def forget(swarm: Swarm, repository: str, *, spare_used: bool = False) -> None:
    """Remove a repository's images behind the cluster's back."""
    for host in swarm.hosts:
        names = host.run(["docker", "images", "--format", "{{.Repository}}:{{.Tag}}", repository]).stdout.split()
        if names:
            host.run(["docker", "rmi", *([] if spare_used else ["-f"]), *names], check=False)
    swarm.cli("image", "ls")


def test_a_node_builds_what_all_nodes_run(swarm: Swarm, tmp_path: Path) -> None:
    project = Project(swarm, folder := tmp_path / "built")
    project.write(build={"target": "wanted", "args": ["WORD=one"], "secrets": ["token"], "ssh": ["default=key"]})
    (folder / "Dockerfile").write_text(DOCKERFILE)
    (folder / ".dockerignore").write_text("key\n")
    (folder / "link").symlink_to("/etc/shadow")
    os.mkfifo(folder / "pipe")
    run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / "key"])
    libraries = [word for word in run(["ldd", "/usr/bin/ssh-add"]).stdout.split() if word.startswith("/")]
    run(["install", "-D", "-t", folder / "lib", "/usr/bin/ssh-add", *libraries])

    def facts(word: str) -> dict[str, str]:
        return {host.name: f"{word} {hashlib.sha256(b'hush').hexdigest()} -" for host in swarm.hosts}

    assert "Building built-web on n" in project.cli("up").stderr
    assert project.read("/facts") == facts("one")
    listed = project.cli("exec web ls -lR /context /run", check=False).stdout  # newer engines leave no /run
    assert "link -> /etc/shadow" in listed
    assert not {"key", "pipe", "token"} & set(listed.split())
    assert "Building" not in project.cli("up -d").stderr
    assert "CACHED [wanted 2/4] COPY" in project.cli("build --build-arg WORD=two").stderr
    assert project.read("/facts") == facts("one")
    project.cli("up")
    assert project.read("/facts") == facts("two")
    assert "n1, n2, n3" in project.cli("images").stdout
    project.cli("stack rollback")
    assert project.read("/facts") == facts("one")
    assert "Removed   image   built-web" in project.cli("down --rmi local").stdout
    assert [host.run(["docker", "images", "-q", "built-web"]).stdout for host in swarm.hosts] == ["", "", ""]


def test_a_build_is_on_two_nodes_when_up_returns_and_again_after_a_loss(swarm: Swarm, tmp_path: Path) -> None:
    project = Project(swarm, tmp_path / "spared")
    project.write("n2", build={"dockerfile_inline": "FROM busybox:local\nRUN touch /spared"})

    def holders() -> list[Host]:
        return [host for host in swarm.hosts if any("spared-web" in name for name in host.engine.images())]

    project.cli("build --node n2")
    project.cli("up")
    (spare,) = (host for host in holders() if host.name != "n2")
    spare.run(["sh", "-c", "docker rmi $(docker images -q spared-web)"])
    swarm.cli("image", "ls")  # else the node tells within a minute
    swarm.wait(lambda: len(holders()) == 2, "another copy", 120)
    project.cli("down --rmi local")
    assert not holders()


def test_a_build_that_fails_or_hangs_says_so(swarm: Swarm, tmp_path: Path) -> None:
    project = Project(swarm, tmp_path / "broken")
    project.write(build={"dockerfile_inline": "FROM busybox:local\nRUN expr 4000 + 321; sleep 0.3; exit 7"})
    failed = project.cli("up", check=False)
    assert (failed.returncode, failed.stdout) == (1, "")
    assert "4321" in failed.stderr and "The image broken-web could not be built" in failed.stderr
    project.write(build={"dockerfile_inline": "FROM busybox:local\nRUN sleep 987"})
    assert "it took more than 2 s" in project.cli("build --timeout 2s --node n2", check=False).stderr
    swarm.wait(lambda: "sleep 987" not in swarm.hosts[1].run(["ps", "-eo", "args"]).stdout, "the step's end", 60)


def test_a_task_that_moves_pulls_its_digest_with_the_latest_login(swarm: Swarm, tmp_path: Path) -> None:
    registry = Registry(swarm.hosts[0], 5001, tmp_path)
    registry.start("first-password", tls=True)
    registry.be_trusted_by(swarm.hosts)
    maker, project = Project(swarm, tmp_path / "maker"), Project(swarm, tmp_path / "private")
    image = f"{registry.address}/team/web:1"
    assert "401 Unauthorized" in project.login(registry, "wrong").stderr
    assert project.login(registry, "first-password").returncode == 0
    maker.release(image, "old")
    project.write("n2", image=image)
    project.cli("up")
    assert project.read("/version") == {"n2": "old"}

    maker.release(image, "new")
    swarm.wait(lambda: has_copy(swarm.hosts[0], image), "the manager's copy, which must not come later", 90)
    registry.set_password("second-password")
    forget(swarm, image.removesuffix(":1"))
    project.write("n3", image=image)
    project.deploy_without_waiting()
    if not swarm.hosts[1].engine.has_containerd_store():  # where a running task's image keeps its digest, for n3
        refusal = f"refuses the login of {USER}: run 'swarm-cli registry login"
        swarm.wait(lambda: refusal in project.cli("ps -a --format json").stdout, "the refusal", 90)
        assert project.read("/version") == {"n2": "old"}
    assert project.login(registry, "second-password").returncode == 0
    project.deploy_without_waiting()
    swarm.wait(lambda: project.read("/version") == {"n3": "old"}, "the pinned image on another node", 120)
    for host in swarm.hosts:
        assert not host.run(["grep", "-rl", "second-password", "/var/lib/raftswarm"], check=False).stdout

    project.cli("pull")
    project.deploy_without_waiting()
    swarm.wait(lambda: project.read("/version") == {"n3": "new"}, "the pulled image", 120)
    project.cli(f"registry logout {registry.address}")
    assert "needs a login" in project.cli("pull", check=False).stderr

    mirror = Registry(swarm.hosts[0], 5002, tmp_path)
    mirror.start()
    project.write("n2", image="team/web:1")
    project.cli(f"cluster update --registry-mirror-add {mirror.address} --insecure-registry-add {mirror.address}")
    project.cli("up")
    assert project.read("/version") == {"n2": "new"}
    assert "127.0.0.1" not in swarm.hosts[1].run(["docker", "images"]).stdout


def test_an_ignored_dockerfile_is_not_in_the_image(swarm: Swarm, tmp_path: Path) -> None:
    project = Project(swarm, tmp_path / "hidden")
    (project.folder / "lib/deep").mkdir(parents=True)
    (project.folder / "lib/deep/kept").write_bytes(bytes(600_000))
    (project.folder / "lib/deep/kept").chmod(0o4750)
    (project.folder / "lib.link").symlink_to("lib")
    (project.folder / ".dockerignore").write_text("*\n!lib/deep/kept\n!lib.link\n")
    listing = "find /c ! -type d | sort | xargs stat -c '%n %s %a' >/list"
    (project.folder / "Dockerfile").write_text(f"FROM busybox:local\nCOPY . /c\nRUN {listing}\n")
    project.write("n1", build=".")
    project.cli("up")
    assert project.read("/list") == {"n1": "/c/lib.link 3 777\n/c/lib/deep/kept 600000 4750"}


def test_a_base_follows_its_user_to_another_builder(swarm: Swarm, tmp_path: Path) -> None:
    project = Project(swarm, tmp_path / "layered")
    project.write("n1", build={"dockerfile_inline": "FROM layered-base"})
    file = yaml.safe_load((project.folder / "compose.yaml").read_text())
    base = {"dockerfile_inline": "FROM busybox:local\nARG V=1\nRUN echo $$V >/version"}
    file["services"]["zbase"] = {"image": "layered-base", "build": base, "scale": 0, "network_mode": "none"}
    (project.folder / "compose.yaml").write_text(yaml.safe_dump(file))
    project.cli("up")
    assert "Building" not in project.cli("build --node n1").stderr
    project.cli("build --node n1 --build-arg V=2 zbase")
    project.cli("build --node n2 web")
    project.cli("up")
    assert project.read("/version") == {"n1": "2"}
    project.cli("stack rollback")
    project.cli("up")
    assert project.read("/version") == {"n1": "1"}


def test_a_service_outlives_its_node_after_the_login_has_expired(
    testbed: Testbed, swarm: Swarm, tmp_path: Path
) -> None:
    manager, heir, lost = swarm.hosts
    registry = Registry(manager, 5003, tmp_path)
    registry.start("token", tls=True)
    registry.be_trusted_by(swarm.hosts)
    project, image = Project(swarm, tmp_path / "expired"), f"{registry.address}/expired:1"
    project.login(registry, "token")
    Project(swarm, tmp_path / "publisher").release(image, "kept")  # a project is pinned to its own build, by its id
    forget(swarm, image.removesuffix(":1"))
    project.write(image=image, restart="always", deploy={"placement": {"constraints": ["node.role==worker"]}})
    for worker in (heir, lost):
        swarm.cli("node", "update", "--availability", "pause", worker.name)
    project.deploy_without_waiting()
    read = re.compile(r'"GET /v2/expired/manifests/sha256:\S+ \S+ 200 .*urllib3')
    swarm.wait(lambda: bool(read.search(registry.log.read_text())), "the manifest, before a node has the image", 60)
    swarm.cli("node", "update", "--availability", "active", lost.name)
    project.cli("up")
    registry.set_password("expired")
    swarm.cli("node", "update", "--availability", "active", heir.name)
    swarm.wait(lambda: has_copy(manager, image), "the manager's copy", 90)
    assert not has_copy(heir, image)
    assert len(read.findall(registry.log.read_text())) == 1
    lost.power_off()
    try:
        label = f"swarm.service.name={project.service}"
        swarm.wait(lambda: "running" in [one["State"] for one in heir.engine.containers(label=label)], "healing", 120)
    finally:
        testbed.power_on(lost)
        swarm.wait_ready()
    project.cli("down -t 0")
