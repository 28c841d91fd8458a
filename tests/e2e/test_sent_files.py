"""Mounted files on real engines: large ones, and their deletion."""

import os
from hashlib import sha256
from pathlib import Path

import pytest

from testbed.cluster import Testbed
from testbed.images.catalogue import TEST_IMAGES
from testbed.swarm import Swarm

FILE = """
services:
  web:
    image: busybox:local
    user: "999:999"
    stop_signal: SIGKILL
    command: sleep 100000
    tmpfs: /site/var/cache
    volumes: ["./big:/big:ro", "./site:/site:ro", "./key:/site/key:ro"]
    deploy: {placement: {constraints: [node.hostname==NODE]}}
"""
SCRIPT = "sha256sum < /big; stat -c %u:%g:%a /big /site/key /site/7; ls /site | wc -l; cat /site/key"


@pytest.mark.soak
def test_files_outlast_their_leader_a_move_and_a_rollback(testbed: Testbed, tmp_path: Path) -> None:
    hosts = testbed.renew(3, TEST_IMAGES)
    swarm = Swarm(hosts, managers=3)
    swarm.form()
    (tmp_path / "site").mkdir()
    big, file = os.urandom(16 * 2**20), tmp_path / "compose.yaml"
    for name, data in {"big": big, "key": b"hush", **{f"site/{number}": b"page" for number in range(3000)}}.items():
        (tmp_path / name).write_bytes(data)
        (tmp_path / name).chmod(0o400)
        os.chown(tmp_path / name, 999, 999)
    expected = [sha256(big).hexdigest(), "-", *["999:999:400"] * 3, "3002", "hush"]

    def seen() -> list[str]:
        return swarm.cli("exec", "sent_web", "sh", "-c", SCRIPT).stdout.split()

    leader = swarm.leader()
    first, second = (host for host in hosts if host is not leader)
    file.write_text(FILE.replace("NODE", first.name))
    swarm.cli("up", "-f", file, "-p", "sent")
    assert seen() == expected
    (tmp_path / "big").write_bytes(big[::-1])
    file.write_text(FILE.replace("NODE", second.name))
    swarm.cli("up", "-f", file, "-p", "sent")
    assert seen() == [sha256(big[::-1]).hexdigest(), *expected[1:]]
    leader.power_off()
    swarm.wait(lambda: swarm.leader() is not leader, "another leader", 120)
    swarm.cli("stack", "rollback", "sent")
    assert seen() == expected
    swarm.cli("down", "-f", file, "-p", "sent")
    left = [config["spec"]["annotations"]["name"] for config in swarm.ask("config", "ls")["configs"]]
    assert [name for name in left if name.startswith("sent_") and not name.endswith(".image")] == []


KEYS_FILE = """
services:
  app:
    image: busybox:local
    stop_signal: SIGKILL
    command: sleep 100000
    volumes: ["./conf:/conf", "./certs:/certs:ro", "db:/db"]
volumes: {db: {}}
"""


@pytest.mark.soak
def test_down_with_volumes_leaves_no_sent_file_on_any_node(testbed: Testbed, tmp_path: Path) -> None:
    hosts = testbed.renew(3, TEST_IMAGES)
    swarm = Swarm(hosts, managers=1)
    swarm.form()
    _, home, other = hosts
    for folder in ("conf", "certs"):
        (tmp_path / folder).mkdir()
        (tmp_path / folder / "tls.key").write_text("private")
    (tmp_path / ".gitignore").write_text("tls.key")
    (tmp_path / "compose.yaml").write_text(KEYS_FILE)

    def compose(project: str, *words: str) -> None:
        swarm.cli("compose", "-f", tmp_path / "compose.yaml", "-p", project, *words)

    def copies() -> list[str]:
        names = (name for host in hosts for name in host.run(["docker", "volume", "ls", "-q"]).stdout.split())
        return sorted(name.partition("_")[0] for name in names if "_conf-" in name)

    for host in (hosts[0], other):
        swarm.cli("node", "update", "--availability", "pause", host.name)
    projects = ["moved", "pruned", "removed", "offline", "written"]
    for project in projects:
        compose(project, "up", "-d", "--wait")
    assert copies() == sorted(projects)
    swarm.cli("node", "update", "--availability", "active", other.name)

    swarm.cli("volume", "move", "moved_db", other.name)
    compose("written", "exec", "-T", "app", "touch", "/conf/rows")
    compose("pruned", "stop")
    home.run(["docker", "container", "prune", "--force", "--filter", "label=com.docker.stack.namespace=pruned"])
    compose("removed", "run", "--rm", "-T", "app", "true")
    compose("removed", "rm", "--stop", "--force")
    for project in ("moved", "pruned", "removed", "written"):
        compose(project, "down", "--volumes")
    swarm.wait(lambda: copies() == ["offline", "written"], "the deletion of the unwritten copies", 60)

    home.power_off()
    swarm.cli("down", "-p", "offline", "--volumes", "--detach", check=False)
    home.power_on()
    swarm.wait(lambda: copies() == ["written"], "the deletion on the node that was down", 120)
    left = [config["spec"]["annotations"]["name"] for config in swarm.ask("config", "ls")["configs"]]
    assert [name for name in left if not name.endswith(".image")] == []
