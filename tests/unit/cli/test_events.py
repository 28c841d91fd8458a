"""`swarm-cli events`: history, what happens now, filters, and a stream that breaks."""

import json

import grpc
import pytest
from swarm_api.client.client import replicated
from swarm_api.objects_pb2 import Node, Service
from swarm_api.types_pb2 import TaskState
from swarm_manager.core.alerts.ledger import alerting_of
from swarm_manager.core.state.objects import copy_of
from swarm_manager.rpc.status import StatusError

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long


def web(cluster: ServedCluster, replicas: int = 1) -> None:
    cluster.put(Service(id="s1", spec=replicated("web", "nginx:1", replicas=replicas)))
    cluster.run()


def history(cluster: ServedCluster) -> tuple[str, ...]:
    """The command for all that has happened."""
    until = cluster.core.now.ToJsonString()
    cluster.run(1)
    return ("events", "--since", "2023-01-01", "--until", until)


def messages(out: str) -> list[str]:
    return [line.partition(" ")[2] for line in out.splitlines()]


def test_events_and_alerts_lead_to_the_log(cluster: ServedCluster, swarm: Run) -> None:
    settings, alerting = copy_of(cluster.snapshot.cluster), copy_of(alerting_of(cluster.snapshot))
    settings.spec.web.enabled = True
    settings.spec.web.public_urls.append("https://swarm.test")
    alerting.open.add(id="node", kind="node_down", is_error=True)
    alerting.open.add(id="backup", kind="backup_failed", is_error=True)
    alerting.open.add(id="tasks", kind="task_failing", is_error=True, cause_id="node", log_task_id="t7")
    cluster.put(settings, alerting)
    done = swarm("alert", "ls")
    listed = done.out
    assert len(listed.splitlines()) == 1 + len(alerting.open)
    assert listed.index("node_down") < listed.index("task_failing") < listed.index("backup_failed")
    for printed in (done.err, swarm(*history(cluster)).out):
        assert "see 'swarm-cli logs t7' or https://swarm.test/tasks/t7" in printed


def test_history_tells_why_a_task_was_replaced(cluster: ServedCluster, swarm: Run) -> None:
    cluster.end_image("nginx:1", TaskState.TASK_STATE_FAILED)
    web(cluster)
    printed = messages(swarm(*history(cluster), "--filter", "service=web").out)
    assert printed == [
        "service web was created",
        "task web.1 on n1 failed: exit code 1; see 'swarm-cli logs t0001'",
        "task web.1 on n1 replaces its predecessor, which failed: exit code 1",
    ]
    assert "exit code 1" in swarm("service", "ps", "web").out, "the same words as in the events"


def test_a_mistyped_name_gets_a_suggestion(cluster: ServedCluster, swarm: Run) -> None:
    web(cluster)
    done = swarm(*history(cluster), "--filter", "service=wbe,web,removed", "--filter", "node=1n,n1")
    assert (done.code, done.err.splitlines()) == (
        0,
        [
            "Warning: There is no service 'wbe' now; did you mean 'web'?",
            "Warning: There is no node '1n' now; did you mean 'n1'?",
        ],
    )


def test_without_since_only_what_comes_is_shown(cluster: ServedCluster, swarm: Run) -> None:
    cluster.when_watched.append(lambda: web(cluster))
    done = swarm("events", "--limit", "2")
    assert messages(done.out) == ["service web was created", "task web.1 on n1 is running"]


def test_history_goes_over_into_what_comes_through_a_break(cluster: ServedCluster, swarm: Run) -> None:
    web(cluster)
    lost = StatusError(grpc.StatusCode.UNAVAILABLE, "The manager is gone.")
    cluster.breaks_next = [lost, lost]
    cluster.when_watched.append(lambda: cluster.lose_node("n1"))
    shown = swarm("events", "--since", "2023-01-01", "--limit", "6", "--format", "json").out
    positions = [json.loads(line)["position"] for line in shown.splitlines()]
    assert positions == [1, 2, 3, 4, 5, 6]


def test_a_restored_cluster_is_followed_by_time(cluster: ServedCluster, swarm: Run) -> None:
    cluster.breaks_next = [StatusError(grpc.StatusCode.OUT_OF_RANGE, "Positions count from the backup's.")]
    cluster.when_watched.append(lambda: web(cluster))
    done = swarm("events", "--limit", "1", "--filter", "type=service")
    assert messages(done.out) == ["service web was created"]


def test_json_has_stable_names(cluster: ServedCluster, swarm: Run) -> None:
    web(cluster)
    (found,) = map(json.loads, swarm(*history(cluster), "--filter", "name=web.1", "--format", "json").out.splitlines())
    assert found.pop("at").startswith("20")
    assert found.pop("version") > 1
    assert found == {
        "position": 6,
        "severity": "info",
        "type": "task",
        "event": "start",
        "id": cluster.tasks("web")[0].id,
        "name": "web.1",
        "message": "task web.1 on n1 is running",
        "service": "web",
        "node": "n1",
        "node_id": "n1",
    }
    assert swarm(*history(cluster), "--format", "yaml").out.startswith("---\nat: ")


@pytest.mark.parametrize(
    ("filters", "count"),
    [
        (["type=task,service"], 4),
        (["type=task", "type=service"], 4),
        (["event=start"], 3),
        (["node=n1", "type=task"], 3),
        (["node=n1"], 5),
        (["service=web"], 4),
        (["service=other"], 0),
        (["stack=shop"], 0),
        (["name=web.2"], 1),
    ],
)
def test_filters(cluster: ServedCluster, swarm: Run, filters: list[str], count: int) -> None:
    web(cluster, replicas=3)
    flags = [word for text in filters for word in ("-f", text)]
    assert len(swarm(*history(cluster), *flags).out.splitlines()) == count


def test_the_events_of_a_node_say_where_its_tasks_went(cluster: ServedCluster, swarm: Run) -> None:
    web(cluster)
    cluster.add_node("n2")
    cluster.lose_node("n1")
    assert messages(swarm(*history(cluster), "--filter", "node=n1").out)[-2:] == [
        "node n1 is down: it sends no heartbeats; 1 task ran on it",
        "task web.1 on n2 replaces the one on n1, which was lost: its node is down",
    ]
    assert "its node is down" in swarm("service", "ps", "web").out, "the same words as in the events"


def test_a_filter_that_would_match_nothing_is_refused(swarm: Run) -> None:
    for text, known in (("type=container", "task"), ("event=die", "oom")):
        refused = swarm("events", "--filter", text)
        assert (refused.code, known in refused.err) == (2, True)


def test_names_cannot_control_the_terminal(cluster: ServedCluster, swarm: Run) -> None:
    node = Node(id="n9")
    node.spec.annotations.name = "\x1b]0;owned\x07"
    cluster.put(node)
    out = swarm(*history(cluster), "--filter", "type=node").out
    assert "\\x1b]0;owned\\x07 joined" in out
    assert "\x1b" not in out
