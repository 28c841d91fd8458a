"""`swarm-cli debug bundle`: it has what helps, says what is missing, and has no secret."""

import json
import re
import tarfile
from pathlib import Path

import pytest
from swarm_api.control_pb2 import ListRequest, ListTasksRequest
from swarm_api.kinds import TASK
from swarm_api.types_pb2 import TaskState
from swarm_cli.render.redaction import Redactor
from swarm_manager.errors import UnavailableError

from tests.unit.cli.conftest import Run
from tests.unit.container_logs import Frame
from tests.unit.served_cluster import ServedCluster, on_loop

pytestmark = pytest.mark.long

SECRET = re.compile(r"hunter\w*", re.IGNORECASE)

COMPOSE = """\
services:
  db:
    image: postgres:16
    restart: always
    command: ["--requirepass", "hunter-command", "--api-token=hunter-option", "aHVudGVyCg=="]
    environment:
      POSTGRES_PASSWORD: postgres
      API_KEY: hunter"quoted
      DATABASE_URL: postgres://shop:hunter-in-url@db/shop
      PLAIN: hunter-plain
    labels: {traefik.http.middlewares.a.basicauth.users: "admin:hunter-label", tier: back}
    healthcheck: {test: "curl -u admin:hunter-health localhost"}
    logging: {driver: splunk, options: {splunk-token: hunter-driver, tag: hunter-tag}}
    volumes: [data:/data]
    secrets: [password]
    configs: [settings]
    deploy: {labels: {deploy-token: hunter-deploy}}
volumes:
  data: {driver_opts: {type: cifs, o: "username=a,password=hunter-volume"}}
secrets:
  password: {file: ./password}
configs:
  settings: {content: "password = hunter-config"}
networks:
  default: {driver_opts: {key: hunter-network}}
"""


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The folder in which the commands run."""
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path / "shop")
    return tmp_path / "shop"


def texts(path: Path) -> dict[str, str]:
    """The files of a bundle, by their names without the first folder."""
    with tarfile.open(path) as tar:
        return {
            member.name.partition("/")[2]: (tar.extractfile(member) or pytest.fail(member.name)).read().decode()
            for member in tar
        }


def test_no_secret_is_in_a_bundle(cluster: ServedCluster, swarm: Run, folder: Path) -> None:
    (folder / "compose.yaml").write_text(COMPOSE)
    (folder / "password").write_text("hunter-file")
    up = swarm("up", "-d")
    assert up.code == 0, up.out
    assert swarm("node", "update", "--label-add", "ipmi-password=hunter-node", "n1").code == 0
    (task,) = cluster.tasks("shop_db")
    failed = cluster.get(TASK, task.id)
    failed.status.state = TaskState.TASK_STATE_FAILED
    failed.status.err = 'exited with code 1: wrong: {"x": "hunter-error"}'
    failed.status.container.last_output = "hunter-output"
    cluster.put(failed)
    cluster.run(60)
    tokens = cluster.cluster.root_ca.join_tokens
    on_loop(
        cluster.nodes.write,
        "n1/worker",
        Frame(1, b'{"event": "pulling postgres:16", "error": "denied for hunter-in-url and hunter\\"quoted"}\n'),
        Frame(2, f"join {tokens.worker} Authorization: Bearer hunter-bearer\n".encode()),
        Frame(3, b"-----BEGIN PRIVATE KEY-----\n"),
        Frame(4, b"HUNTERbase64/+\n"),
    )
    cluster.run(1)

    done = swarm("debug", "bundle", "-o", "b.tar.gz")
    assert done.code == 0, done.err
    found = texts(folder / "b.tar.gz")
    assert {name: SECRET.findall(text) for name, text in found.items() if SECRET.search(text)} == {}
    everything = "".join(found.values())
    assert tokens.worker not in everything
    assert "aHVudGVyCg" not in everything

    (service,) = json.loads(found["services.json"])["services"]
    container = service["spec"]["task"]["container"]
    assert "API_KEY=(redacted)" in container["env"]
    assert container["image"] == "postgres:16", "a password that is also an image's name does not hide that"
    assert container["labels"]["tier"] == "back"
    assert "task shop_db.1 on n1 failed: exited with code 1: (redacted)\n" in found["events.txt"]
    assert "pulling postgres:16" in found["logs/n1/worker.log"]
    assert "shop_db.1" in found["networks.json"]
    assert [name for name in found if name.partition("/")[0] not in found["README.txt"]] == ["README.txt"]
    assert "services.json" in done.out


def test_a_bundle_is_private_and_replaces_nothing(cluster: ServedCluster, swarm: Run, folder: Path) -> None:
    cluster.run(1)
    assert swarm("debug", "bundle").code == 0
    (made,) = folder.glob("raftswarm-debug-*.tar.gz")
    assert made.stat().st_mode & 0o777 == 0o600
    done = swarm("debug", "bundle", "-o", str(made))
    assert (done.code, "exists already: choose another name.\n" in done.err) == (1, True)


def test_what_cannot_be_read_is_named(cluster: ServedCluster, swarm: Run, folder: Path) -> None:
    cluster.run(1)
    cluster.nodes.failures["n1/worker"] = [UnavailableError("it does not answer")]
    done = swarm("debug", "bundle", "-o", "b.tar.gz")
    assert done.code == 4
    assert "Warning: logs: worker@n1: It does not answer." in done.err
    assert "It does not answer" in texts(folder / "b.tar.gz")["README.txt"]


def test_without_a_leader_the_state_is_that_of_one_manager(cluster: ServedCluster, swarm: Run, folder: Path) -> None:
    cluster.run(1)
    cluster.leader = ""
    done = swarm("debug", "bundle", "-o", "b.tar.gz")
    assert done.code == 4
    assert "the cluster has no leader" in done.err
    lists = [request for request in cluster.requests if isinstance(request, ListRequest | ListTasksRequest)]
    assert lists
    assert all(request.stale for request in lists)
    assert "n1" in texts(folder / "b.tar.gz")["nodes.json"]


def test_without_a_manager_there_is_what_this_machine_knows(swarm: Run, folder: Path) -> None:
    alone = swarm("debug", "bundle", "-o", "b.tar.gz")
    assert alone.code != 0
    assert list(folder.iterdir()) == []
    log = folder.parent / "state" / "log" / "worker.log"
    log.parent.mkdir(parents=True)
    log.write_text("password=hunter2\nno such address\n")
    done = swarm("debug", "bundle", "-o", "b.tar.gz")
    assert done.code == 4, done.err
    assert texts(folder / "b.tar.gz")["this-machine/worker.log"] == "password=(redacted)\nno such address\n"


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("pull of https://bob:hunter2@example.org/x failed", "pull of https://(redacted)@example.org/x failed"),
        ('{"db_password": "a \\"b\\" c", "n": 1}', '{"db_password": (redacted), "n": 1}'),
        ("mysql --password hunter2 -v", "mysql --password (redacted) -v"),
        ("key Ab3" + "x" * 40, "key (redacted)"),
        ("image sha256:" + "0a" * 32, "image sha256:" + "0a" * 32),
        ("x" * 1_000_000, "x" * 1_000_000),
    ],
)
def test_texts_are_redacted(text: str, shown: str) -> None:
    assert Redactor().text(text) == shown
