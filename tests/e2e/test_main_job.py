"""The main job: the example stack over four machines, followed through scaling and removal."""

import json
import time

import pytest

from testbed.host import Host
from testbed.layout import CHECKOUT
from testbed.load import Load
from testbed.process import wait_until
from testbed.swarm import Swarm

COMPOSE = CHECKOUT / "examples" / "rnn" / "docker-compose.yml"


@pytest.fixture(scope="module")
def rnn(swarm: Swarm) -> Swarm:
    swarm.cli("stack", "deploy", "-c", COMPOSE, "rnn")
    return swarm


def answer(host: Host, address: str) -> dict[str, object]:
    said = host.run(["curl", "-sS", "-m", "5", f"http://{address}:8080/"], check=False).stdout
    try:
        reply = json.loads(said)
    except json.JSONDecodeError:
        return {}
    return reply if isinstance(reply, dict) else {}


def names_in_dns(swarm: Swarm, name: str) -> set[str]:
    """The addresses that a name has in a container of the stack; none if that container stops meanwhile."""
    host, container = some_container(swarm, "rnn_worker")
    script = f"require('dns').resolve4('{name}', (e, a) => console.log(JSON.stringify(a || [])))"
    done = host.run(["docker", "exec", container, "node", "-e", script], check=False)
    return set(json.loads(done.stdout or "[]")) if done.returncode == 0 else set()  # Docker prints its error on stdout


def some_container(swarm: Swarm, service: str) -> tuple[Host, str]:
    for host in swarm.hosts:
        for found in host.engine.containers():
            if found["Labels"].get("swarm.service.name") == service:
                return host, str(found["Id"])
    raise AssertionError(f"no container of {service} runs anywhere")


def test_eight_containers_run_spread_over_the_machines(rnn: Swarm) -> None:
    assert rnn.running("rnn") == 8
    by_node: dict[str, int] = {}
    for task in rnn.tasks("rnn"):
        by_node[task["node_id"]] = by_node.get(task["node_id"], 0) + 1
    assert len(by_node) == len(rnn.hosts)
    assert max(by_node.values()) - min(by_node.values()) <= 1


def test_the_published_port_answers_on_every_host_and_the_count_goes_up(rnn: Swarm) -> None:
    rnn.wait(lambda: all(answer(host, "127.0.0.1") for host in rnn.hosts), "a first answer on each host", 60)
    counts = []
    for asker in rnn.hosts:
        for address in ("127.0.0.1", *(host.address for host in rnn.hosts)):
            reply = answer(asker, address)
            assert "visits" in reply, f"{asker.name} asked {address}: {reply}"
            counts.append(reply["visits"])
    assert counts == sorted(set(counts))  # every answer counted once, in Redis, by whichever worker


def test_dns_follows_scaling(rnn: Swarm) -> None:
    rnn.cli("service", "scale", "rnn_worker=7")
    wait_until(lambda: len(names_in_dns(rnn, "tasks.worker")) == 7, "seven workers in DNS", 60)
    rnn.cli("service", "scale", "rnn_worker=2")
    wait_until(lambda: len(names_in_dns(rnn, "tasks.worker")) == 2, "two workers in DNS", 60)
    # The virtual address stays; but who is asked may be one of those that are being stopped.
    wait_until(lambda: len(names_in_dns(rnn, "worker")) == 1, "one virtual address in DNS", 60)
    # That was one node's DNS. A worker stops only when all nodes have taken it out of load balancing.
    label = "swarm.service.name=rnn_worker"
    rnn.wait(lambda: sum(len(host.engine.containers(label=label)) for host in rnn.hosts) == 2, "two workers", 60)
    seen = {answer(rnn.hosts[0], rnn.hosts[1].address).get("worker") for _ in range(12)}
    assert len(seen - {None}) == 2 and None not in seen


def test_scaling_under_load_loses_no_request(rnn: Swarm) -> None:
    with Load(rnn.hosts[-2:], 8080, requests_a_second=15) as load:
        rnn.cli("service", "scale", "rnn_worker=6", "rnn_front=3")
        rnn.cli("service", "scale", "rnn_worker=3", "rnn_front=2")
        wait_until(lambda: sum(len(host.engine.containers()) for host in rnn.hosts) == 6, "six containers", 60, 0.3)
        clients = load.stop().values()
    assert all(client.requests for client in clients)
    assert [failure for client in clients for failure in client.failures] == []


def test_deploying_the_same_file_again_restarts_nothing(rnn: Swarm) -> None:
    rnn.cli("service", "scale", "rnn_worker=5")
    before = {task["id"] for task in rnn.tasks("rnn")}
    said = rnn.cli("stack", "deploy", "-c", COMPOSE, "rnn").stdout
    assert "Updated" not in said
    assert {task["id"] for task in rnn.tasks("rnn")} == before


def worker_slots(rnn: Swarm) -> list[int]:
    return sorted(int(task["slot"]) for task in rnn.tasks("rnn") if task["service_annotations"]["name"] == "rnn_worker")


def test_a_container_that_dies_is_replaced_in_its_slot(rnn: Swarm) -> None:
    slots = worker_slots(rnn)  # not always 1 to 5: scaling up skips the slots whose tasks are still stopping
    assert len(set(slots)) == 5
    host, container = some_container(rnn, "rnn_worker")
    before = {task["id"] for task in rnn.tasks("rnn")}
    host.run(["docker", "kill", container])
    rnn.wait(lambda: bool(before - {task["id"] for task in rnn.tasks("rnn")}), "the loss to be seen", 60)
    rnn.wait_running("rnn", 8)
    assert worker_slots(rnn) == slots


def test_removing_the_stack_removes_every_container_and_network(rnn: Swarm) -> None:
    rnn.cli("stack", "rm", "rnn")

    def gone() -> bool:
        return not any(
            found["Labels"].get("swarm.service.name", "").startswith("rnn_")
            for host in rnn.hosts
            for found in host.engine.containers(everything=True)
        )

    wait_until(gone, "no container of the stack", 60, period_s=0.2)
    rnn.wait(
        lambda: all(n["spec"]["annotations"]["name"] != "rnn_rnn" for n in rnn.ask("network", "ls")["networks"]),
        "no network",
        60,
    )
    deadline = time.monotonic() + 60
    while leftover := [h.name for h in rnn.hosts if "rnn_rnn" in h.run(["docker", "network", "ls"]).stdout]:
        assert time.monotonic() < deadline, f"the engine's network stays on {leftover}"
    assert answer(rnn.hosts[0], "127.0.0.1") == {}
