"""Ordinary compose projects: with shared data, and of a user who has only the project's namespace."""

import re
import tarfile
from dataclasses import replace

import pytest

from testbed import clients
from testbed.clients import ENGINE_SOCKET, Docker
from testbed.registry import USER, Registry

pytestmark = [pytest.mark.soak, pytest.mark.timeout(300), pytest.mark.usefixtures("docker")]
SHOP = """
x-idle: &idle {image: "busybox:local", init: true, command: "sh -c 'echo ready; exec sleep 3000'"}
services:
  db: {<<: *idle, environment: [EDITION=%d], volumes: ["db:/db", /written, /empty]}
  web: {<<: *idle, image: "%s", depends_on: [db], ports: ["8093:80"]}
  mail: {<<: *idle, volumes: ["mail:/mail"], network_mode: "service:vpn"}
  vpn: {<<: *idle, depends_on: [db]}
  backup: {<<: *idle, profiles: [tools], volumes_from: [db, mail]}
volumes: {db: {}, mail: {}}
"""
BACKED_UP = """
x-idle: &idle {image: "busybox:local", init: true, command: sleep 3000}
services:
  db: {<<: *idle, volumes: ["%s:/db"]}
  app: {<<: *idle, volumes: ["%s:/app"]}
  web: {<<: *idle, scale: 2}
  backup: {<<: *idle, volumes_from: [db, app]}
volumes: {db: {}, app: {}}
"""


def follow_advice(swarm, refused):
    for command in dict.fromkeys(re.findall("'swarm-cli ([^']+)'", refused.stderr)):
        swarm.cli(*command.split())


@pytest.fixture(scope="module")
def bob(swarm, tmp_path_factory):
    """The variables with which clients call as a user who has only the restricted namespace `store`."""
    host, folder = swarm.hosts[0], tmp_path_factory.mktemp("bob")
    swarm.cli("user", "create", "bob", "--role", "deployer", "--namespace", "store")
    swarm.cli("cluster", "update", "--policy", "restricted", "--namespace", "store")
    swarm.cli("cluster", "update", "--docker-port", "2376")
    swarm.cli("context", "create", "bob", "--user", "bob", host=host)
    swarm.cli("context", "export", "bob", folder / "context.tar", "--docker", host=host)
    swarm.cli("context", "rm", "bob", host=host)
    with tarfile.open(folder / "context.tar") as archive:
        for name in ("ca.pem", "cert.pem", "key.pem"):
            (folder / name).write_bytes(archive.extractfile(f"tls/docker/{name}").read())
    return (f"DOCKER_HOST=tcp://{host.address}:2376", "DOCKER_TLS_VERIFY=1", f"DOCKER_CERT_PATH={folder}")


@pytest.fixture(scope="module")
def registry(swarm, tmp_path_factory):
    """A private registry, for which only the namespace has a login."""
    registry = Registry(swarm.hosts[-1], 5001, tmp_path_factory.mktemp("registry"))
    registry.start("hush", tls=True)
    registry.be_trusted_by(swarm.hosts)
    login = ["swarm-cli", "registry", "login", "--namespace=store", "-u", USER, "--password-stdin", registry.address]
    swarm.hosts[0].run(login, stdin="hush")
    return registry


@pytest.mark.parametrize("major", [2, 5, 1])
def test_a_user_with_only_the_namespace_runs_a_project(swarm, docker, bob, registry, tmp_path, major):
    image = f"{registry.address}/web:{major}"
    engine = Docker(swarm.hosts[-1], options=("--config", tmp_path / "config"), socket=ENGINE_SOCKET)
    engine("login", "-u", USER, "--password-stdin", registry.address, stdin="hush")
    engine("build", "-t", image, "-", stdin=f"FROM busybox:local\nENV WORD=pulled{major}\n")
    engine("push", image)
    engine("rmi", image)
    file = tmp_path / "compose.yaml"
    compose = Docker(docker.host, "env", (*bob, clients.compose(major), "-f", file, "-p", "store"))
    db = "store_db_1" if major == 1 else "store-db-1"

    file.write_text(SHOP % (1, image))
    compose("up", "-d")
    assert not any(image in host.engine.images() for host in swarm.hosts)
    assert (
        compose("exec", "-T", "web", "sh", "-c", f"nslookup -type=a {db}. >/dev/null && echo $WORD") == f"pulled{major}"
    )
    compose("exec", "-T", "db", "sh", "-c", "echo named > /db/a; echo anonymous > /written/a")
    for edition in (2, 3):
        file.write_text(SHOP % (edition, image))
        compose("up", "-d", "--scale", "web=2")
    assert compose("exec", "-T", "db", "sh", "-c", "echo $EDITION") == "3"
    backup = ("run", "--rm", "-T", "backup", "cat", "/db/a", "/written/a")
    if major == 1:  # it starts the VPN before it creates the mail's container
        follow_advice(swarm, compose.attempt(*backup))
    assert compose(*backup).split() == ["named", "anonymous"]
    assert re.search(rf"^{db} ", compose("ps"), re.MULTILINE)
    assert compose("logs", "web").count("ready") == 2

    events = tmp_path / "events"
    script = f'"$@" events --json > {events} & "$@" restart db; kill $!'
    restart = ["sh", "-c", script, "sh", *compose.argv()]
    swarm.wait(lambda: docker.host.run(restart) and f'"{db}"' in events.read_text(), "an event of the container", 60)
    compose("down", "-v")
    assert "store" not in docker("ps", "-a") + docker("volume", "ls") + docker("network", "ls")


@pytest.mark.parametrize(
    "sources", [("db", "app"), ("/var/lib/two/db", "/var/lib/two/app"), ("db", "/var/lib/one/app")]
)
def test_a_backup_gets_the_data_of_two_others_at_the_first_up(docker, tmp_path, sources):
    file = tmp_path / "compose.yaml"
    file.write_text(BACKED_UP % sources)
    compose = Docker(docker.host, clients.compose(5), ("-f", file, "-p", "saved"))
    compose("up", "-d")
    for service in ("db", "app"):
        compose("exec", "-T", service, "touch", f"/{service}/row")
    assert compose("exec", "-T", "backup", "ls", "/app/row", "/db/row").split() == ["/app/row", "/db/row"]
    assert len(set(docker("ps", "--format", '{{.Label "com.docker.swarm.node.name"}}').split())) > 1
    compose("down", "-v")


def test_the_advice_unites_volumes_of_three_nodes(swarm, docker):
    mounts = [f"--volume=apart-{host.name}:/{host.name}" for host in swarm.hosts[:3]]
    for host, mount in zip(swarm.hosts, mounts, strict=False):
        docker("run", "--rm", mount, f"-econstraint:node=={host.name}", "busybox:local", "touch", f"/{host.name}/kept")
        docker("create", f"--name=on-{host.name}", mount, "busybox:local", "true")
    backup = ("run", "--rm", *mounts, "busybox:local", "sh", "-c", "ls /*/kept")
    follow_advice(swarm, docker.attempt(*backup))
    assert len(docker(*backup).split()) == 3
    for host in swarm.hosts[:3]:
        docker("start", "-a", f"on-{host.name}")
        docker("rm", f"on-{host.name}")
        docker("volume", "rm", f"apart-{host.name}")


@pytest.mark.soak
def test_a_user_gets_only_the_images_of_the_namespace(swarm, docker, bob, tmp_path):
    registry = Registry(swarm.hosts[-1], 5002, tmp_path)
    registry.start("hush", tls=True)
    registry.be_trusted_by(swarm.hosts)
    image, login = f"{registry.address}/private:1", ("login", "-u", USER, "--password-stdin", registry.address)
    engine = Docker(swarm.hosts[-1], options=("--config", tmp_path / "engine"), socket=ENGINE_SOCKET)
    admin = replace(docker, options=("--config", tmp_path / "admin"))
    user = Docker(docker.host, "env", (*bob, docker.program, "--config", tmp_path / "bob"))
    engine(*login, stdin="hush")
    engine("build", "-t", image, "-", stdin="FROM busybox:local\nENV WORD=private\n")
    engine("push", image)
    engine("rmi", image)
    admin(*login, stdin="hush")
    admin("pull", image)
    image_id = admin("image", "inspect", "--format={{.Id}}", image)
    for name in (image, image_id, image_id.removeprefix("sha256:")[:12]):
        assert user.attempt("create", "--name=store_look", name).returncode != 0, name
        assert user.attempt("save", "-o", tmp_path / "saved.tar", name).returncode != 0, name
    user(*login, stdin="hush")
    assert user("run", "--rm", "--name=store_look", image, "sh", "-c", "echo $WORD") == "private"
    user("save", "-o", tmp_path / "saved.tar", image)
    admin("rmi", "-f", image)
