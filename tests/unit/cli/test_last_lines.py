"""A command that waits without success prints the last lines of the task that is to blame."""

from pathlib import Path

import pytest
from swarm_api.types_pb2 import TASK_STATE_FAILED
from swarm_manager.errors import DeniedError
from swarm_manager.relay.log_selection import TaskLogs

from tests.unit.container_logs import Frame
from tests.unit.core import simulated
from tests.unit.served_cluster import on_loop

pytestmark = [pytest.mark.long, pytest.mark.rest]


@pytest.fixture(autouse=True)
def talking_tasks(cluster, swarm, monkeypatch, tmp_path):
    """Give each task a container whose log ends with its image."""
    plain_report = simulated.report

    def report(task_id, *arguments, **named):
        image = cluster.snapshot.tasks[task_id].spec.container.image
        texts = [*["earlier"] * 100, "x" * 9000, f"\x1b[2J\x1b[31mI am {image}"]
        cluster.nodes.frames[task_id] = [Frame(at, f"{text}\n".encode()) for at, text in enumerate(texts)]
        made = plain_report(task_id, *arguments, **named)
        made.status.container.container_id = f"of-{task_id}"
        return made

    monkeypatch.setattr(simulated, "report", report)
    monkeypatch.chdir(tmp_path)
    cluster.end_image("bad", TASK_STATE_FAILED)
    cluster.hang_image("slow")
    assert swarm("service", "create", "--name", "web", "good").code == 0


def blamed(done):
    return [line.partition("I am ")[2] for line in done.err.splitlines() if "I am " in line]


@pytest.mark.parametrize(
    ("command", "code", "image"),
    [
        ("create --name new --restart-condition none bad", 1, "bad"),
        ("create --name new --restart-condition none --mode replicated-job bad", 1, "bad"),
        ("create --name new --timeout 0.2 bad", 4, "bad"),
        ("create --name new --timeout 0.2 slow", 4, "slow"),
        ("update web --image bad", 1, "bad"),
        ("update web --image bad --update-order start-first", 1, "bad"),
    ],
)
def test_the_lines_are_few_and_harmless(swarm, command, code, image):
    done = swarm("service", *command.split())
    assert (done.code, blamed(done)) == (code, [image]), done.err
    assert "I am" not in done.out
    assert "\x1b" not in done.err
    assert len(done.err) < 2000


def test_after_a_rollback_they_are_of_the_version_that_failed(cluster, swarm, monkeypatch):
    cluster.freeze_node("n1")
    show = "swarm_cli.render.progress._Silent.show"
    monkeypatch.setattr(show, lambda *_: cluster.freeze_node("n1", frozen=False))
    done = swarm("service", "update", "web", "--image", "bad", "--update-failure-action", "rollback", "-q")
    assert "rolled back" in done.err
    assert (done.code, blamed(done)) == (1, ["bad"])


@pytest.mark.parametrize(("image", "code"), [("bad", 1), ("endless", 4)])
def test_up_shows_its_migration(swarm, image, code):
    Path("compose.yaml").write_text(f"""name: shop
services:
  migrate: {{image: {image}, restart: 'no'}}
  app: {{image: good, depends_on: {{migrate: {{condition: service_completed_successfully}}}}}}
""")
    done = swarm("up", "--timeout", "0.2")
    assert (done.code, blamed(done)) == (code, [image]), done.err


def test_a_crash_that_is_over_is_not_blamed(cluster, swarm):
    on_loop(cluster.core.end_task, cluster.running("web")[0])
    cluster.run(120)
    cluster.freeze_node("n1")
    done = swarm("service", "scale", "web=2", "--timeout", "0.2")
    assert (done.code, blamed(done)) == (4, [])


def test_who_may_not_read_logs_gets_the_error_alone(swarm, monkeypatch):
    def deny(*_):
        raise DeniedError("no logs for you")

    monkeypatch.setattr(TaskLogs, "check", deny)
    done = swarm("service", "update", "web", "--image", "bad")
    assert (done.code, blamed(done)) == (1, [])
    assert "paused" in done.err
