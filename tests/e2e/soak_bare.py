"""`scripts/soak bare`: a follow, a backup, a restore, an ACME order and an alert, on a node that has only Raftswarm.

Beside Debian's essential packages, systemd and the engine, the machine has what the package depends on, and nothing
that any of them only recommends. The image gets not even that. All servers run on other hosts.
"""

import json
from pathlib import Path

import pytest

from testbed import artifacts, roots
from testbed.cluster import Testbed
from testbed.git_server import GitServer
from testbed.hook import Hook
from testbed.images import catalogue
from testbed.machine import Machine
from testbed.mail import MailServer
from testbed.outside import Outside
from testbed.swarm import Swarm
from testbed.visitor import Visitor
from tests.e2e.installing import Node, form_cluster
from tests.volume_files import described, fill

pytestmark = pytest.mark.timeout(1800)  # the first test may have to make a root, and the package or the image
WAIT_S = 180
COMPOSE = """\
services:
  web:
    build: .
    command: httpd -f -h /www
    init: true
    deploy:
      update_config: {monitor: 1s}
"""
DOCKERFILE = "FROM busybox:local\nCOPY release /www/\n"
# A root has what a rented server has, such as sshd and curl, and that would hide a missing dependency.
REMOVE_THE_REST = """
    apt-mark auto $(apt-mark showmanual | grep -Fxv -e raftswarm -e docker.io -e docker-cli -e systemd-sysv -e apt)
    SUDO_FORCE_REMOVE=yes apt-get autopurge -y \\
        -o APT::AutoRemove::RecommendsImportant=false -o APT::AutoRemove::SuggestsImportant=false
"""


@pytest.fixture(scope="module", params=[*(f"{release}-package" for release in roots.RELEASES), "bookworm-image"])
def node(request: pytest.FixtureRequest, testbed: Testbed) -> Node:
    """The node is the first machine. The second keeps its sshd, for backups."""
    release, form = request.param.split("-")
    machine, _ = testbed.renew_machines([release] * 2)
    node = Node(machine, release, form)
    Outside.of(testbed)  # first, because the image's container keeps the name server that it started with
    machine.copy_in(artifacts.deb() if form == "package" else artifacts.image())
    machine.shell("echo 'APT::Install-Recommends false;' >/etc/apt/apt.conf.d/no-recommends")
    machine.shell(node.installation(), timeout_s=900)
    machine.shell(REMOVE_THE_REST)
    assert machine.shell("command -v sshd curl sudo xz", check=False).stdout == ""
    catalogue.load([machine], ["busybox:local"])
    return node


@pytest.fixture(scope="module")
def outside(node: Node, testbed: Testbed) -> Outside:
    return Outside.of(testbed)


@pytest.fixture(scope="module")
def swarm(node: Node) -> Swarm:
    form_cluster(node.machine)
    cluster = Swarm([node.machine])
    cluster.wait_ready()
    return cluster


def trust(node: Node, ca_file: Path) -> None:
    """Add a CA to those that Raftswarm's programs find."""
    if node.form == "package":
        node.machine.copy_in(ca_file, "/usr/local/share/ca-certificates")
        node.machine.run(["update-ca-certificates"])
    else:
        append = ["docker", "exec", "-i", "raftswarm", "tee", "-a", "/etc/ssl/certs/ca-certificates.crt"]
        node.machine.run(append, stdin=ca_file.read_text())


def test_a_stack_follows_a_repository_over_ssh_and_https(node: Node, swarm: Swarm, outside: Outside, tmp_path: Path):
    def release() -> str:
        return swarm.cli("exec", "blog_web", "cat", "/www/release").stdout

    with GitServer(tmp_path / "git", outside.host) as server:
        trust(node, server.ca_file)
        for name, login in {"blog_key": server.deploy_key, "blog_token": server.token}.items():
            node.machine.run(["swarm-cli", "secret", "create", name, "-"], stdin=login)
        files = {"compose.yaml": COMPOSE, "Dockerfile": DOCKERFILE, ".dockerignore": "*.md", "release": "one"}
        server.commit(files)
        swarm.cli("stack", "follow", "blog", server.ssh_url, "--secret=blog_key", f"--host-key={server.host_key}")
        swarm.wait(lambda: release() == "one", "the first commit", WAIT_S)
        server.commit({"release": "two"})
        swarm.cli("stack", "follow", "blog", server.https_url, "--secret=blog_token")
        swarm.wait(lambda: release() == "two", "the second commit", WAIT_S)
        swarm.cli("stack", "rm", "blog")


def test_a_volume_is_backed_up_and_restored(node: Node, swarm: Swarm, testbed: Testbed) -> None:
    machine, server, folder = node.machine, testbed.hosts[1], "/var/lib/docker/volumes/data/_data"
    assert isinstance(server, Machine)
    machine.copy_in(testbed.layout.ssh_key)
    machine.copy_in(server.path("/etc/ssh/ssh_host_ed25519_key.pub"))
    machine.shell(f"""
        echo a long passphrase >passphrase
        swarm-cli backup-target add offsite sftp://root@{server.address}/srv/backups --passphrase-file passphrase \\
            --ssh-key-file ssh_key --host-key-file ssh_host_ed25519_key.pub
        swarm-cli volume create data
        swarm-cli service create --name keeper --init --mount source=data,target=/data busybox:local sleep 1d
    """)
    fill(machine.path(folder))
    before = described(machine.path(folder))
    swarm.cli("backups", "run", "data")
    machine.shell(f"rm -r {folder}/*; touch {folder}/later")
    swarm.cli("backups", "restore", "data", "--yes")
    assert described(machine.path(folder)) == before


def test_a_route_gets_its_certificate_from_an_acme_ca(node: Node, swarm: Swarm, outside: Outside) -> None:
    node.machine.copy_in(outside.ca_file)
    swarm.cli("route", "acme", "--ca", outside.directory, "--ca-file", outside.ca_file.name, "--accept-terms")
    site = ("--name", "site", "--init", "--route", "site.example.com")
    swarm.cli("service", "create", *site, "busybox:local", "httpd", "-f", "-h", "/etc")
    visitor = Visitor(outside.host, outside.roots_file)
    assert "Pebble" in visitor.wait_for("https://site.example.com/hostname", node.machine, timeout_s=WAIT_S).issuer


def test_an_alert_arrives_by_mail_and_webhook(swarm: Swarm, outside: Outside, tmp_path: Path) -> None:
    mail = MailServer(outside.host, tmp_path)
    mail.start()
    with Hook(outside.host) as hook:
        swarm.cli(*mail.channel())
        swarm.cli("alert", "channel", "add", "hook", hook.url, "--kind", "webhook")
        swarm.cli("service", "create", "--detach", "--name", "crashing", "busybox:local", "false")
        swarm.wait(lambda: "crashing" in json.dumps(hook.messages), "the webhook's alert", WAIT_S)
        swarm.wait(lambda: "crashing" in mail.received(), "the mail", WAIT_S)
