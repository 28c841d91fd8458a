"""What containers use, as `swarm-cli stats` shows it."""

import json
import re
from pathlib import Path

import pytest
from swarm_api.containers_pb2 import ContainerUsage, NodeUsage
from swarm_cli.actions.follow_usage import follow
from swarm_cli.render.text import plain_lines
from swarm_cli.render.usage import ClusterUsage, usage_data, usage_table
from swarm_cli.session import Session

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster

MIB = 1024 * 1024


def usage() -> ClusterUsage:
    """Two tasks of web on two nodes, and one that a third node cannot tell of."""
    found = ClusterUsage()
    for node, slot, cpus in (("n1", 1, 0.5), ("n2", 2, 1.25)):
        use = ContainerUsage(
            task_id=f"t{slot}", name=f"web.{slot}", service="web", cpus=cpus, memory_bytes=slot * MIB, sent_bytes=2048
        )
        found.take(NodeUsage(node=node, containers=[use]))
    found.take(NodeUsage(node="n3", containers=[ContainerUsage(name="db.1", service="db")]))
    found.take(NodeUsage(node="n3", problem="It is down."))
    return found


def test_each_task_with_its_node() -> None:
    assert [line.split() for line in plain_lines(usage_table(usage(), "task", "cpu"))[1:]] == [
        ["web.2", "n2", "125.0", "2", "MiB", "-", "0", "B", "/", "2", "KiB", "0", "B", "/", "0", "B", "0"],
        ["web.1", "n1", "50.0", "1", "MiB", "-", "0", "B", "/", "2", "KiB", "0", "B", "/", "0", "B", "0"],
    ]


def test_sums_of_services_and_nodes() -> None:
    (line,) = plain_lines(usage_table(usage(), "service", "name"))[1:]
    assert line.split()[:5] == ["web", "2", "175.0", "3", "MiB"]
    assert [line.split()[0] for line in plain_lines(usage_table(usage(), "node", "memory"))[1:]] == ["n2", "n1"]


def test_data_have_all_of_it_and_what_is_missing() -> None:
    data = usage_data(usage())
    assert [(task["name"], task["node"]) for task in data["tasks"]] == [("web.1", "n1"), ("web.2", "n2")]
    assert data["services"][0] | {"cpus": 1.75, "tasks": 2} == data["services"][0]
    assert [node["name"] for node in data["nodes"]] == ["n1", "n2"]
    assert data["problems"] == ["n3 is missing: It is down."]


def test_in_a_compose_files_folder_a_service_is_that_projects(
    cluster: ServedCluster, swarm: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "compose.yaml").write_text("name: shop\nservices:\n  front: {image: 'nginx:1'}\n")
    assert swarm("up", "--detach").code == 0
    cluster.run(30)
    (task,) = cluster.running("shop_front")
    cluster.nodes.usage[task.node_id] = NodeUsage(containers=[ContainerUsage(task_id=task.id, name="shop_front.1")])
    for name in ("front", "front.1", "shop_front", task.id):
        done = swarm("stats", "--no-stream", "--format", "{{.Task}}", name)
        assert (done.code, done.out) == (0, "shop_front.1\n"), done.err


def test_a_task_of_a_global_service_is_named_by_its_host_name(cluster: ServedCluster, swarm: Run) -> None:
    cluster.add_node("n2")
    assert swarm("service", "create", "--name", "agent", "--mode", "global", "nginx:1").code == 0
    for task in cluster.running("agent"):
        cluster.nodes.usage[task.node_id] = NodeUsage(containers=[ContainerUsage(task_id=task.id)])
    assert swarm("stats", "--no-stream", "--format", "{{.Task}}").out == "agent.n1\nagent.n2\n"
    assert re.search(r"such as agent\.n[12]\.$", swarm("task", "kill", "agent").err)


def test_a_node_that_is_down_is_named_only_while_a_replica_waits_for_it(cluster: ServedCluster, swarm: Run) -> None:
    cluster.add_node("n2")
    assert swarm("service", "create", "--name", "agent", "--mode", "global", "nginx:1").code == 0
    assert swarm("service", "create", "--name", "db", "--constraint", "node.hostname==n2", "db:1").code == 0
    cluster.lose_node("n2")
    cluster.nodes.usage["n1"] = NodeUsage()
    assert swarm("stats", "--no-stream", "agent").code == 0
    missed = swarm("stats", "--no-stream", "db")
    assert (missed.code, "n2" in missed.err) == (4, True)


def on_a_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in {"TTY_COMPATIBLE": "1", "TERM": "xterm", "COLUMNS": "80", "LINES": "24"}.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)


@pytest.mark.parametrize("wide", [False, True])
def test_columns_that_do_not_fit_are_named_and_wide_shows_them(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], wide: bool
) -> None:
    on_a_terminal(monkeypatch)
    answer = NodeUsage(node="n1", containers=[ContainerUsage(name=f"{'w' * 25}.1", processes=4711)])
    found = ClusterUsage()
    follow(Session(wide=wide), [answer, answer], found, lambda: usage_table(found, "task", "name"))
    shown = capsys.readouterr().out
    assert ("4711" in shown, "Not shown: PIDS; --wide shows all columns." in shown) == (wide, not wide)


def test_a_full_screen_still_names_missing_nodes_and_says_what_is_left_out(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    on_a_terminal(monkeypatch)
    many = [ContainerUsage(name=f"web.{slot}") for slot in range(40)]
    answers = [NodeUsage(node="n1", containers=many), NodeUsage(node="n2", problem="It is down.")]
    found = ClusterUsage()
    follow(Session(), answers, found, lambda: usage_table(found, "task", "name"))
    lines = capsys.readouterr().out.rpartition("TASK")[2].splitlines()
    assert "n2 is missing: It is down." in lines[22]
    assert "20 more" in lines[21]


def test_a_pipe_gets_a_line_for_each_round_and_a_missing_node_is_named_once(capsys: pytest.CaptureFixture[str]) -> None:
    answers = [
        answer
        for cpus in (1, 2, 3)
        for answer in (
            NodeUsage(node_id="1", node="n1", containers=[ContainerUsage(name="web.1", cpus=cpus)]),
            NodeUsage(node_id="2", node="n2", problem="It is down."),
        )
    ]
    found = ClusterUsage()
    follow(Session(format="json"), answers, found, lambda: usage_table(found, "task", "name"))
    shown = capsys.readouterr()
    assert [json.loads(line)["tasks"][0]["cpus"] for line in shown.out.splitlines()] == [1, 2]
    assert shown.err == "n2 is missing: It is down.\n"
