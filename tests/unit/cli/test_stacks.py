"""`stack`, and `up`, `ps`, `scale`, `down` in a compose file's folder."""

import json
import re
from pathlib import Path

import pytest
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.types_pb2 import TaskState

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long

FILE = """\
services:
  front:
    image: nginx:${TAG:-1}
    ports: ["8080:80"]
    depends_on: [web]
  web:
    image: node
    build: .
    deploy: {replicas: 2}
"""

CREATED = "Created   network   myapp_default\nCreated   service   myapp_front\nCreated   service   myapp_web\n"
REMOVED = "Removed   service   myapp_front\nRemoved   service   myapp_web\nRemoved   network   myapp_default\n"


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A folder `My.App` with a compose file, which is the working folder."""
    made = tmp_path / "My.App"
    made.mkdir()
    (made / "compose.yaml").write_text(FILE)
    monkeypatch.chdir(made)
    return made


def test_up_ps_scale_down(folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    up = swarm("up")
    assert (up.code, up.out) == (0, CREATED)
    assert up.err.splitlines() == [
        "myapp_front: 1 of 1 running (done)",
        "myapp_web: 2 of 2 running (done)",
        "myapp_front: 192.168.0.1:8080->80/tcp",
    ]
    assert [line.split()[1] for line in swarm("ps").out.splitlines()] == [
        "NAME",
        "myapp_front.1",
        "myapp_web.1",
        "myapp_web.2",
    ]
    scaled = swarm("scale", "web=3")
    assert (scaled.code, len(cluster.running("myapp_web"))) == (0, 3)
    down = swarm("down")
    assert (down.code, down.out) == (0, REMOVED)
    assert swarm("ps").code == 1
    again = swarm("down", "--volumes")
    assert (again.code, again.err) == (0, "The project myapp is not deployed.\n")


def test_up_again_changes_nothing(folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    swarm("up", "-d")
    first = dict(cluster.snapshot.tasks)
    again = swarm("up", "-d")
    assert again.out == CREATED.replace("Created", "Unchanged")
    assert dict(cluster.snapshot.tasks) == first


def test_an_update_says_what_changed(folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    swarm("up", "-d")
    (folder / "compose.yaml").write_text(FILE.replace("node", "node:2").replace("replicas: 2", "replicas: 3"))
    would = swarm("up", "--dry-run").out.splitlines()
    assert would[2] == "Would update   service   myapp_web       image, deploy.replicas"
    assert swarm("up", "-d").out.splitlines()[-1].startswith("Updated     service   myapp_web")


def test_a_dry_run_changes_nothing_and_says_what_would(folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    done = swarm("up", "--dry-run")
    assert (done.code, done.out.splitlines()[0]) == (2, "Would create   network   myapp_default")
    assert not cluster.snapshot.services


def test_the_projects_name_is_chosen(folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    assert swarm("up", "-d", "-p", "other").code == 0
    assert cluster.service("other_web")
    assert "other_web.1" in swarm("ps", "-p", "other").out
    assert swarm("down", "-p", "other").code == 0


def test_without_a_compose_file_here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, swarm: Run) -> None:
    monkeypatch.chdir(tmp_path)
    done = swarm("up")
    assert (done.code, f"no compose file in {tmp_path}" in done.err) == (1, True)


ONE_SHOT = """\
services:
  migrate: {image: "migrate:1"}
  web: {image: "nginx:1", depends_on: {migrate: {condition: service_completed_successfully}}}
"""


def test_a_container_that_finishes_is_not_started_again(folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    (folder / "compose.yaml").write_text(ONE_SHOT)
    cluster.end_image("migrate:1", TaskState.TASK_STATE_COMPLETE)
    for _ in range(2):  # also when nothing has changed
        up = swarm("up")
        assert (up.code, up.err.splitlines()[-2:]) == (
            0,
            ["myapp_migrate: 0 of 1 running, 1 finished (done)", "myapp_web: 1 of 1 running (done)"],
        )
    assert "0/1 (1 completed)" in swarm("stack", "services", "myapp").out
    assert len(cluster.tasks("myapp_migrate")) == 1


def test_a_container_that_fails_for_good_ends_the_waiting(folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    (folder / "compose.yaml").write_text('services: {once: {image: "once:1", restart: "no"}}')
    cluster.end_image("once:1", TaskState.TASK_STATE_FAILED)
    for _ in range(2):
        up = swarm("up")
        assert up.code == 1
        assert "1 of 1 tasks of myapp_once failed, and are not started again: task 1 is failed: exit code 1" in up.err


def test_stack_deploy_ls_services_ps_rm(folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    assert swarm("stack", "deploy", "--prune", "-c", "compose.yaml", "demo").code == 0
    request = next(request for request in cluster.requests if isinstance(request, DeployStackRequest))
    assert (request.prune, request.source, request.services[0].depends_on[0].service) == (True, FILE, "demo_web")
    assert swarm("stack", "ls").out.splitlines()[1].split()[:2] == ["demo", "2"]
    assert [line.split()[1] for line in swarm("stack", "services", "demo").out.splitlines()[1:]] == [
        "demo_front",
        "demo_web",
    ]
    assert len(swarm("stack", "ps", "demo").out.splitlines()) == 4
    assert swarm("stack", "rm", "demo").code == 0
    assert swarm("stack", "rm", "demo").code == 1


@pytest.mark.parametrize("command", ["ps", "services"])
def test_a_stack_that_is_not_there(command: str, cluster: ServedCluster, swarm: Run) -> None:
    done = swarm("stack", command, "nope")
    assert (done.code, "There is no stack 'nope'" in done.err) == (1, True)


def test_deploy_waits_and_says_what_is_missing(folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    cluster.freeze_node("n1")
    done = swarm("up", "--timeout", "0.1")
    assert done.code == 4
    assert re.search(r"myapp_front: 0 of 1 running: .*; myapp_web: 0 of 2 running: .*\.$", done.err)


def test_deploy_in_json_is_one_document(folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    done = swarm("up", "--format", "json")
    assert [change["name"] for change in json.loads(done.out)["changes"]] == [
        "myapp_default",
        "myapp_front",
        "myapp_web",
    ]


def test_config_prints_the_resolved_file_and_asks_no_one(folder: Path, swarm: Run) -> None:
    done = swarm("stack", "config", "-c", "compose.yaml")
    assert (done.code, "image: nginx:1\n" in done.out) == (0, True)
    assert json.loads(swarm("stack", "config", "-c", "compose.yaml", "--format", "json").out)["name"] == "myapp"


@pytest.mark.parametrize(
    "wrong",
    [
        "mem_limit: 10x",
        "command: echo 'unclosed",
        "restart: alwasy",
        "deploy: {replicas: two}",
        "deploy: {placement: {constraints: [node.label.x = 1]}}",
        "healthcheck: {test: [curl, x]}",
        "volumes: [{type: bnd, target: /x}]",
    ],
)
def test_config_refuses_what_up_refuses(wrong: str, folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    (folder / "compose.yaml").write_text(f"services:\n  web:\n    image: nginx\n    {wrong}\n")
    config, up = swarm("stack", "config"), swarm("up", "--dry-run")
    assert (config.code, config.out, config.err) == (1, "", up.err)
    assert up.err.startswith("Error: compose.yaml:4: services.web.")


def test_a_wrong_file_is_refused_before_anything_is_sent(folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    (folder / "compose.yaml").write_text("services:\n  web:\n    imagee: nginx\n")
    done = swarm("up")
    assert done.code == 1
    assert (
        done.err
        == "Error: compose.yaml:3: services.web.imagee is not a key of the compose format; did you mean 'image'?\n"
    )
    assert not cluster.requests


def test_all_errors_of_a_file_come_at_once_with_their_lines(folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    (folder / "compose.yaml").write_text("services:\n  web:\n    imagee: nginx\n    port: [80]\n  db: {image: [1]}\n")
    assert swarm("up").err.splitlines() == [
        "Error: compose.yaml:3: services.web.imagee is not a key of the compose format; did you mean 'image'?",
        "Error: compose.yaml:4: services.web.port is not a key of the compose format; did you mean 'ports'?",
        "Error: compose.yaml:5: services.db.image must be a string, not a list.",
    ]
    (folder / "compose.yaml").write_text(
        """\
services:
  web:
    image: Not An Image
    hostname: a/b
    deploy:
      placement: {constraints: [node.colour == red]}
      resources: {limits: {memory: 64m}, reservations: {memory: 128m}}
  db:
    image: postgres
    depends_on: [wbe]
  cache:
    image: redis
    mem_limit: lots
    stop_grace_period: soon
networks:
  default: {ipam: {config: [{subnet: 10.0.0.0/40}]}}
"""
    )
    done = swarm("up")
    assert done.code == 1
    beginnings = [
        "compose.yaml:10: services.db.depends_on names the service 'wbe', which the file does not define; did",
        "compose.yaml:3: services.web.image 'Not An Image' is not an image reference",
        "compose.yaml:4: services.web.hostname 'a/b' is not a host name.",
        "compose.yaml:7: services.web.deploy.resources.reservations.memory is 128 MiB, more than the 64 MiB",
        "compose.yaml:6: services.web.deploy.placement.constraints: ",
        "compose.yaml:13: services.cache.mem_limit: 'lots' is not a size",
        "compose.yaml:14: services.cache.stop_grace_period: 'soon' is not a duration",
        "compose.yaml:16: networks.default: ",
    ]
    for line, beginning in zip(done.err.splitlines(), beginnings, strict=True):
        assert line.startswith(f"Error: {beginning}")
    assert not cluster.requests


def test_down_waits_until_the_containers_are_gone(folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    swarm("up", "-d")
    cluster.freeze_node("n1")
    done = swarm("down", "--wait-timeout", "0.3")
    assert (done.code, "3 containers still run" in done.err) == (4, True)
    cluster.freeze_node("n1", frozen=False)
    assert not cluster.snapshot.services


PARTS = """\
services:
  db: {image: "db:1"}
  web: {image: "web:1", depends_on: [db]}
  other: {image: "other:1"}
  migrate: {image: "migrate:1", profiles: [tools]}
"""


def test_up_deploys_the_services_that_are_named(folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    (folder / "compose.yaml").write_text(PARTS)

    def names() -> set[str]:
        return {one.spec.annotations.name for one in cluster.snapshot.services.values()}

    assert swarm("up", "-d", "--no-deps", "web").code == 0
    assert names() == {"myapp_web"}
    assert swarm("up", "-d", "web").code == 0
    assert names() == {"myapp_web", "myapp_db"}
    assert swarm("up", "-d", "migrate", "--scale", "migrate=2").code == 0  # its profile is not active
    assert names() == {"myapp_web", "myapp_db", "myapp_migrate"}
    assert cluster.service("myapp_migrate").spec.replicated.replicas == 2
    assert swarm("up", "-d", "wbe").err == "Error: compose.yaml has no service 'wbe'; did you mean 'web'?\n"
    assert swarm("up", "--remove-orphans", "web").code == 0
    assert names() == {"myapp_web", "myapp_db", "myapp_migrate"}, "what the file has is not an orphan"


def test_up_can_replace_what_has_not_changed(folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    swarm("up")
    before = set(cluster.snapshot.tasks)
    assert "Would recreate   service   myapp_web" in swarm("up", "--force-recreate", "--dry-run").out
    done = swarm("up", "--force-recreate")
    assert (done.code, "Recreated   service   myapp_web" in done.out) == (0, True)
    assert not before & {task.id for task in cluster.running("myapp_web")}


def test_what_a_recreated_service_depends_on_stays(folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    swarm("up")
    database = {task.id for task in cluster.running("myapp_web")}
    changes = swarm("up", "--force-recreate", "front").out.splitlines()[1:]
    assert changes == ["Recreated   service   myapp_front", "Unchanged   service   myapp_web"]
    assert {task.id for task in cluster.running("myapp_web")} == database


def test_a_project_is_stopped_and_started(folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    swarm("up")
    swarm("scale", "web=3")
    assert swarm("stop").code == 0
    assert not cluster.running("myapp_web") and not cluster.running("myapp_front")
    assert swarm("start", "web").code == 0
    assert (len(cluster.running("myapp_web")), len(cluster.running("myapp_front"))) == (3, 0)
    assert swarm("up").code == 0
    assert len(cluster.running("myapp_front")) == 1
    before = {task.id for task in cluster.running("myapp_web")}
    assert swarm("restart", "web").code == 0
    assert not before & {task.id for task in cluster.running("myapp_web")}


def test_a_task_of_the_project_needs_no_stack_in_its_name(folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    swarm("up")
    (task,) = cluster.running("myapp_front")
    assert swarm("task", "inspect", "front.1", "--format", "{{.ID}}").out == f"{task.id}\n"
    assert swarm("task", "restart", "front.1").out == f"{task.id}\n"


def test_ps_lists_the_services_that_are_named(folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    swarm("up")
    assert [line.split()[1] for line in swarm("ps", "front").out.splitlines()] == ["NAME", "myapp_front.1"]
    assert swarm("ps", "frnot").err == "Error: There is no service 'frnot'; did you mean 'front'?\n"
    assert swarm("ps", "myapp_web").err == "Error: There is no service 'myapp_web'; did you mean 'web'?\n"


def test_nothing_is_built_for_what_the_managers_refuse(
    folder: Path, cluster: ServedCluster, swarm: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    docker = folder / "docker"
    docker.write_text(f"#!/bin/sh\necho built >> {folder}/log\nexit 1\n")
    docker.chmod(0o755)
    monkeypatch.setenv("PATH", str(folder), prepend=":")
    (folder / "compose.yaml").write_text("services: {web: {build: ., ports: ['8080:80']}}")
    assert "could not be built" in swarm("up", "--local").err
    assert (folder / "log").exists()
    (folder / "log").unlink()
    swarm("service", "create", "-d", "--name", "first", "-p", "8080:80", "nginx")
    assert "Port 8080/tcp is already published by service first" in swarm("up", "--local").err
    assert not (folder / "log").exists()


def test_two_folders_of_one_name_are_noticed(folder: Path, cluster: ServedCluster, swarm: Run) -> None:
    other = folder / "copy" / folder.name / "compose.yaml"
    other.parent.mkdir(parents=True)
    other.write_text(FILE)
    assert "last deployed" not in swarm("up").err
    assert f"last deployed from {folder};" in swarm("up", "-f", str(other)).err
    assert "last deployed" not in swarm("up", "-f", str(other)).err
    assert "last deployed" not in swarm("up").err, "a laptop and CI take turns"
    other.write_text("services: {unrelated: {image: app}}")
    assert "last deployed" in swarm("up", "-f", str(other)).err
