"""On real engines, a volume has one writer at a time, and its deletion outlives the client and the leader."""

from pathlib import Path

import pytest

from testbed import faults
from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images.catalogue import TEST_IMAGES
from testbed.swarm import Swarm

#: After its stop signal, the container goes on writing until the test lets it end.
FILE = """\
services:
  db:
    image: busybox:local
    volumes: ["data:/d"]
    stop_grace_period: 5m
    command:
      - sh
      - -c
      - trap 'until rm /d/end; do sleep 0.1; done; echo stop >>/d/log; exit' TERM; echo start >>/d/log; sleep 1h & wait
    deploy: {placement: {constraints: [node.hostname == n3]}}
volumes: {data: {}}
"""


@pytest.fixture(scope="module")
def hosts(testbed: Testbed) -> list[Host]:
    return testbed.renew(3, TEST_IMAGES)


class Project:
    """The file, deployed under a name."""

    def __init__(self, swarm: Swarm, name: str, folder: Path) -> None:
        self._swarm, self._name, self._file = swarm, name, folder / "compose.yaml"
        self._data = f"/var/lib/docker/volumes/{name}_data/_data"
        self._file.write_text(FILE)
        self.cli("up")

    def cli(self, *words: str) -> str:
        return self._swarm.cli("-p", self._name, "-f", self._file, *words).stdout

    def log_after_handover(self, waiting: str) -> list[str]:
        """Let the old container end once the new task says that it waits."""
        swarm, node = self._swarm, self._swarm.hosts[2]
        swarm.wait(lambda: waiting in self.cli("ps", "--format", "json"), "the new task to wait", 90)
        node.run(["touch", f"{self._data}/end"])
        self.cli("up")
        return node.run(["cat", f"{self._data}/log"]).stdout.split()


def test_a_node_that_returns_stops_the_old_task_first(swarm: Swarm, testbed: Testbed, tmp_path: Path) -> None:
    project = Project(swarm, "outage", tmp_path)
    faults.partition(testbed.switch, [swarm.hosts[:2], swarm.hosts[2:]])
    swarm.wait(lambda: len(project.cli("ps", "--all", "--quiet").split()) == 2, "the task to be replaced", 90)
    swarm.cli("service", "restart", "--detach", "outage_db")  # otherwise the old task runs on
    faults.heal(testbed.switch)
    assert project.log_after_handover("waiting for an earlier task") == ["start", "stop", "start"]


def test_up_after_an_unfinished_down_gets_a_new_volume(swarm: Swarm, tmp_path: Path) -> None:
    project = Project(swarm, "again", tmp_path)
    project.cli("down", "--volumes", "--detach")
    assert swarm.leader().kill("swarm-manager")
    swarm.wait(lambda: bool(swarm.cli("join-token", "worker")), "n1's own manager, through which root deploys", 60)
    swarm.cli("stack", "deploy", "--detach", "-c", tmp_path / "compose.yaml", "again")
    assert project.log_after_handover("old data of the volume again_data are deleted") == ["start"]


def test_an_anonymous_volume_outlives_its_container_if_it_has_data(swarm: Swarm) -> None:
    node, script = swarm.hosts[2], "trap 'echo saved >>/d/log; exit' TERM; touch /ready; sleep 1h & wait"
    flags = ("--mount", "target=/d", "--mount", "target=/unused", "--constraint", "node.hostname==n3")
    created = swarm.cli("service", "create", "--name", "saver", *flags, "busybox:local", "sh", "-c", script)
    assert "anonymous volume at /d, /unused" in created.stderr
    swarm.wait(lambda: bool(swarm.cli("exec", "saver.1", "ls", "/ready")), "the handler of the signal", 60)
    [task] = swarm.ask("service", "ps", "saver")["tasks"]
    names = {volume["target"]: volume["name"] for volume in task["status"]["container"]["anonymous_volumes"]}
    swarm.cli("service", "stop", "saver")
    swarm.cli("service", "scale", "saver=0")
    swarm.wait(lambda: names["/unused"] not in str(node.engine.request("GET", "/volumes")), "the empty one to go", 60)
    swarm.cli("service", "scale", "saver=1")
    assert swarm.cli("exec", "saver.1", "cat", "/d/log").stdout == "saved\n"


def test_an_anonymous_volume_inside_a_project_folder_outlives_an_update(swarm: Swarm, tmp_path: Path) -> None:
    (tmp_path / "index.html").write_text("hello")
    (tmp_path / "compose.yaml").write_text(
        "services: {web: {image: 'busybox:local', command: sleep 1h, init: true, "
        "volumes: ['.:/app', /app/uploads, /app/node_modules]}}"
    )
    project = ("-p", "inner", "-f", tmp_path / "compose.yaml")
    swarm.cli(*project, "up")
    swarm.cli(*project, "exec", "web", "touch", "/app/uploads/photo", "/app/node_modules/stale")
    swarm.wait(lambda: "/app/uploads" in swarm.cli("volume", "ls").stdout, "the report of the write", 60)
    swarm.cli(*project, "up", "--force-recreate")
    found = swarm.cli(*project, "exec", "web", "find", "/app/uploads", "/app/node_modules", "-type", "f")
    assert found.stdout == "/app/uploads/photo\n"


def test_a_service_waits_for_a_deleted_volume_until_it_is_restored(swarm: Swarm) -> None:
    node, file = swarm.hosts[2], swarm.hosts[0].folder / "home" / "rows.tar.gz"
    flags = ("--init", "--mount", "source=rows,target=/d", "--constraint", "node.hostname==n3")
    swarm.cli("service", "create", "--name", "rows", *flags, "busybox:local", "sleep", "1h")
    swarm.cli("exec", "rows.1", "touch", "/d/row")
    swarm.cli("volume", "backup", "rows", file)
    swarm.cli("service", "stop", "rows")
    node.run(["docker", "container", "prune", "--force"])
    node.run(["docker", "volume", "rm", "rows"])
    node.run(["docker", "volume", "create", "rows"])
    for command in (("run", "--rm", "rows", "true"), ("service", "start", "rows")):
        assert "volume rows has vanished from node n3" in swarm.cli(*command, check=False).stderr
    assert "n3 (missing)" in swarm.cli("volume", "ls").stdout
    swarm.cli("volume", "restore", "--force", "--node", "n3", "rows", file)
    swarm.cli("service", "start", "rows")
    assert swarm.cli("exec", "rows.1", "ls", "/d").stdout == "row\n"
