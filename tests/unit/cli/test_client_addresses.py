"""When a published port keeps the client's address, and what users are told."""

import json
from pathlib import Path

import pytest
from swarm_api.releases import VERSION
from swarm_manager.core.state.objects import copy_of

from tests.unit.previous_release import set_cluster_version

pytestmark = pytest.mark.long

NOTE = "sees the address of each client of port 8080/tcp"


@pytest.fixture
def play(cluster, swarm, tmp_path, monkeypatch):
    """Return a function that runs commands, and returns what they said."""
    monkeypatch.chdir(tmp_path)
    write_file("web:1")

    def play(commands):
        results = [swarm(*command.split()) for command in commands.split(";")]
        assert not any(done.code for done in results), results
        return " ".join(word for done in results for word in (done.out + done.err).split())

    return play


@pytest.fixture
def upgraded(play, cluster):
    """The stack was deployed twice under the previous release, and the upgrade is finalized."""
    set_cluster_version(cluster)
    report(cluster, "n1", raftswarm_version=VERSION, version_is_running=True)
    play("up")
    write_file("web:2")
    assert NOTE not in play("up")
    assert keeping(cluster) == {"tcp/8080": False}
    play("cluster finalize --yes")


def write_file(image, more="ports: ['8080:80']"):
    Path("compose.yaml").write_text(f"{{name: shop, services: {{web: {{image: '{image}', restart: always, {more}}}}}}}")


def report(cluster, name, **description):
    node = copy_of(cluster.node(name))
    node.description.MergeFrom(type(node.description)(**description))
    cluster.put(node)


def sent(cluster, prefix):
    """Return the assignments of one kind that n1 has."""
    cluster.run()
    assignments = cluster.core.workers["n1"].assignments
    return {key.removeprefix(prefix): item for key, item in assignments.items() if key.startswith(prefix)}


def keeping(cluster):
    return {key: item.port.keeps_client_address for key, item in sent(cluster, "port/").items()}


def problems(cluster, swarm):
    cluster.run(10)
    found = json.loads(swarm("status", "--format", "json").out).get("problems", [])
    return {problem["kind"]: problem for problem in found}


def test_a_new_port_keeps_it_without_a_word(play, cluster, swarm):
    assert NOTE not in play("up")
    assert keeping(cluster) == {"tcp/8080": True}
    assert not problems(cluster, swarm)


@pytest.mark.usefixtures("upgraded")
@pytest.mark.parametrize("deploy", ["up", "service update shop_web"])
def test_a_running_port_changes_with_the_next_deploy_and_keeps_its_tasks(play, cluster, swarm, deploy):
    tasks = [task.id for task in cluster.running("shop_web")]
    problem = problems(cluster, swarm)["hidden_clients"]
    assert "8080/tcp" in problem["reason"]
    assert "'swarm-cli service update shop_web'" in problem["remedy"]["cli"]
    assert NOTE in play("up --dry-run")
    assert keeping(cluster) == {"tcp/8080": False}
    said = play(deploy)
    assert NOTE in said and "Nothing changed" not in said
    assert keeping(cluster) == {"tcp/8080": True}
    assert [task.id for task in cluster.running("shop_web")] == tasks
    assert "hidden_clients" not in problems(cluster, swarm)
    assert NOTE not in play(deploy)


@pytest.mark.usefixtures("upgraded")
def test_what_is_no_deploy_leaves_a_running_port_as_it_is(play, cluster):
    for commands in (
        "restart",
        "stop; start",
        "scale web=2",
        "service update --replicas 3 shop_web",
        "service rollback shop_web",
        "stack rollback shop",
    ):
        play(commands)
        assert keeping(cluster) == {"tcp/8080": False}, commands
    play("service create -d --name later -p 8081:80 web:1")
    assert keeping(cluster)["tcp/8081"]


def test_udp_under_a_runtime_with_its_own_network_stack_still_answers_and_is_named(play, cluster, swarm):
    write_file("web:1", "runtime: runsc, ports: ['8080:80', '5353:53/udp']")
    play("up")
    assert keeping(cluster) == {"tcp/8080": True, "udp/5353": False}
    assert "of 5353/udp reach" in problems(cluster, swarm)["hidden_clients"]["reason"]


def test_a_node_whose_kernel_has_no_way_back_is_known_to_the_others_and_named(play, cluster, swarm):
    cluster.add_node("n2")
    play("up")
    assert [item.gateway.lacks_return_path for item in sent(cluster, "gateway/").values()].count(True) == 0
    report(cluster, "n2", return_path_error="routing rules")
    assert [item.gateway.lacks_return_path for item in sent(cluster, "gateway/").values()].count(True) == 1
    assert "lacks routing rules" in problems(cluster, swarm)["return_path"]["reason"]
