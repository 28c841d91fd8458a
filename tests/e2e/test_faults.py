"""Machines, engines, links and masters fail; the cluster continues and nothing runs twice."""

import json
import signal
import time
from collections.abc import Iterator

import pytest
from swarm_api.defaults import NODE_DOWN_AFTER_S

from testbed import faults
from testbed.cluster import Testbed
from testbed.engine import task_of
from testbed.host import Host
from testbed.swarm import Document, Swarm

IMAGE = "busybox:local"
HUNGRY = "sleep 1; x=a; while :; do x=$x$x; done"


@pytest.fixture(scope="module")
def web(swarm: Swarm) -> Swarm:
    """A service with ten replicas, `web`."""
    swarm.cli(
        "service", "create", "--name", "web", "--replicas", "10", "--stop-grace-period", "1s", IMAGE, "sleep", "100000"
    )
    settle(swarm)
    return swarm


def wanted(swarm: Swarm) -> list[Document]:
    return [t for t in swarm.ask("service", "ps", "web")["tasks"] if t["desired_state"] == "running"]


def healthy(swarm: Swarm) -> bool:
    tasks = wanted(swarm)
    return len(tasks) == 10 and all(t["status"]["state"] == "running" for t in tasks)


def containers(host: Host) -> list[str]:
    return [task_of(c) for c in host.engine.containers() if "swarm.task.id" in c["Labels"]]


def nothing_runs_twice(swarm: Swarm) -> bool:
    """What runs on all engines is exactly what is wanted, once."""
    running = [task for host in swarm.hosts for task in containers(host)]
    return sorted(running) == sorted(t["id"] for t in wanted(swarm))


def all_managers_serve(swarm: Swarm) -> bool:
    """A node is ready before its manager has started, and the next fault would then cost the quorum."""
    views = [swarm.ask("info", host=host)["managers"] for host in swarm.managers]
    return all(manager["reachability"] == "reachable" for view in views for manager in view)


def settle(swarm: Swarm, timeout_s: float = 60) -> None:
    swarm.wait_ready(timeout_s=timeout_s)
    swarm.wait(lambda: all_managers_serve(swarm), "an answer of every manager", timeout_s)
    swarm.wait(lambda: healthy(swarm) and nothing_runs_twice(swarm), "ten tasks, each running once", timeout_s)


def history(swarm: Swarm, *filters: str) -> list[Document]:
    flags = [word for text in filters for word in ("--filter", text)]
    lines = swarm.cli("events", "--since", "1h", "--until", "0s", "--format", "json", *flags).stdout.splitlines()
    return [json.loads(line) for line in lines]


@pytest.fixture(autouse=True)
def whole(web: Swarm) -> Iterator[None]:
    """Every test leaves a whole cluster in which each task runs once."""
    yield
    settle(web)


def test_the_leading_manager_dies(web: Swarm) -> None:
    leader = web.leader()
    before, events = {t["id"] for t in wanted(web)}, history(web)
    leads = len(history(web, "event=lead"))
    leader.kill("swarm-manager")
    survivor = next(h for h in web.managers if h is not leader and h.name != leader.name)
    web.cli("service", "create", "--detach", "--name", "after-leader", "--replicas", "0", IMAGE, host=survivor)
    assert {t["id"] for t in wanted(web)} == before
    web.cli("service", "rm", "after-leader", host=survivor)
    web.wait(
        lambda: len([m for m in web.ask("info")["managers"] if m["reachability"] == "reachable"]) == 3, "its return", 60
    )
    web.wait(lambda: len(history(web, "event=lead")) > leads, "the event of a new leader", 60)
    after = history(web)
    assert after[: len(events)] == events
    assert [event["position"] for event in after] == list(range(1, len(after) + 1))


def test_out_of_memory_is_reported_with_what_follows_from_it(swarm: Swarm) -> None:
    command = ("--name", "hungry", "--limit-memory", "16m", "--restart-delay", "1s", "--detach", IMAGE)
    swarm.cli("service", "create", *command, "sh", "-c", HUNGRY)
    swarm.wait(lambda: bool(history(swarm, "service=hungry", "event=oom")), "an event of its end", 60)
    ended = history(swarm, "service=hungry", "event=oom")[0]
    assert (ended["exit_code"], ended["severity"]) == (137, "error")
    assert ended["message"] == f"task hungry.1 on {ended['node']} failed: out of memory (exit code 137)"

    def replacements() -> list[Document]:
        return [one for one in history(swarm, "event=replace") if one["replaces"] == ended["id"]]

    swarm.wait(lambda: bool(replacements()), "its replacement", 60)
    (next_one,) = replacements()
    assert next_one["reason"] == "failed: out of memory (exit code 137)"
    (task,) = (one for one in swarm.ask("service", "ps", "hungry")["tasks"] if one["id"] == ended["id"])
    assert task["status"]["err"] == ended["reason"], "service ps tells the same"
    swarm.cli("service", "rm", "hungry")


def test_a_crashed_replica_has_its_files_and_other_nodes_reach_it(swarm: Swarm) -> None:
    n1, n2 = swarm.hosts[:2]
    program = "echo x >> /runs; echo run $(wc -l < /runs); exec httpd -f -h /"
    place = ("--constraint", f"node.hostname == {n2.name}", "--publish", "8099:80", "--restart-delay", "0s", "--init")
    swarm.cli("service", "create", "--name", "kept", *place, IMAGE, "sh", "-c", program)
    (container,) = n2.engine.containers(label="swarm.service.name=kept")
    n2.run(["docker", "kill", container["Id"]])
    fetch = ["curl", "-sm", "2", "http://127.0.0.1:8099/runs"]
    swarm.wait(lambda: n1.run(fetch, check=False).stdout == "x\nx\n", "its second run", 60)
    logged = swarm.cli("service", "logs", "kept").stdout.splitlines()
    assert [line.partition("| ")[2] for line in logged] == ["run 1", "run 2"]
    swarm.cli("service", "rm", "kept")


def test_a_machine_loses_power_and_comes_back(web: Swarm, testbed: Testbed) -> None:
    lost, nodes = web.hosts[-1], {node["id"] for node in web.nodes()}
    lost.power_off()
    web.wait(lambda: healthy(web) and not _on(web, lost), "ten tasks elsewhere", 60)
    testbed.power_on(lost)
    web.wait_ready()
    assert {node["id"] for node in web.nodes()} == nodes


def test_the_leaders_machine_loses_power(web: Swarm, testbed: Testbed) -> None:
    lost = web.leader()
    lost.power_off()
    web.wait(lambda: healthy(web) and not _on(web, lost), "ten tasks elsewhere", 60)
    testbed.power_on(lost)


def test_a_cable_is_pulled_and_put_back(web: Swarm, testbed: Testbed) -> None:
    cut = web.hosts[-1]
    held = containers(cut)
    testbed.switch.set_port(cut.name, up=False)
    web.wait(lambda: healthy(web) and not _on(web, cut), "ten tasks elsewhere", 60)
    assert sorted(containers(cut)) == sorted(held)  # cut off, its containers keep running ...
    testbed.switch.set_port(cut.name, up=True)
    # ... and once it is back they go, because they run elsewhere (settle: nothing runs twice)


def test_a_machine_frozen_for_two_seconds_loses_nothing(web: Swarm) -> None:
    frozen = web.hosts[-1]
    before = {t["id"] for t in wanted(web)}
    frozen.cgroup.freeze()
    time.sleep(2)  # the fault itself, not a wait for something
    frozen.cgroup.thaw()
    settle(web)
    assert {t["id"] for t in wanted(web)} == before


def test_an_engine_crashes_and_its_containers_live_on(web: Swarm, testbed: Testbed) -> None:
    host = web.hosts[-1]
    before = {t["id"] for t in wanted(web)}
    host.engine.crash()
    node = next(n for n in web.nodes() if n["description"]["hostname"] == host.name)
    web.wait(lambda: bool(_node(web, node["id"])["description"].get("engine_error")), "the node to say so", 60)
    assert "Docker" in _node(web, node["id"])["description"]["engine_error"]
    host.engine.start(testbed.engine_options())
    web.wait(lambda: not _node(web, node["id"])["description"].get("engine_error"), "the node to be well", 60)
    settle(web)
    assert {t["id"] for t in wanted(web)} == before


def test_a_worker_is_killed_and_adopts_its_containers(web: Swarm) -> None:
    host = web.hosts[-1]
    before = {t["id"] for t in wanted(web)}
    pids = {c["Id"] for c in host.engine.containers()}
    web.cli("cluster", "update", "--node-down-after", "60s")  # a busy machine starts it late
    host.kill("swarm-worker")
    web.wait(lambda: all(process.name != "swarm-worker" for process in host.processes()), "the daemon's end", 60)
    web.start_daemon(host)
    web.wait(lambda: not web.cli("node", "logs", "--tail", "1", host.name, check=False).returncode, "its session", 60)
    web.cli("cluster", "update", "--node-down-after", f"{NODE_DOWN_AFTER_S:g}s")
    settle(web)
    assert {t["id"] for t in wanted(web)} == before
    assert {c["Id"] for c in host.engine.containers()} == pids


def node_notes(swarm: Swarm, host: Host) -> str:
    return " ".join(swarm.cli("node", "ls", "--wide", host=host).stdout.split())


def test_the_leader_s_daemon_restarts_slowly_and_keeps_its_tasks(web: Swarm) -> None:
    host, before = web.leader(), {t["id"] for t in wanted(web)}
    other = next(manager for manager in web.managers if manager is not host)
    host.kill("swarm-worker", signal.SIGTERM)
    web.wait(lambda: all(process.name != "swarm-worker" for process in host.processes()), "the daemon's end", 60)
    time.sleep(2 * NODE_DOWN_AFTER_S)
    assert "Its daemon is stopped; it keeps its tasks" in node_notes(web, other)
    web.start_daemon(host)
    web.wait(lambda: "daemon is stopped" not in node_notes(web, other), "the daemon's return", 60)
    settle(web)
    assert {t["id"] for t in wanted(web)} == before


@pytest.mark.soak
def test_a_node_in_maintenance_has_its_tasks_after_a_reboot(web: Swarm, testbed: Testbed) -> None:
    host = max(web.hosts[1:], key=lambda one: len(containers(one)))
    before = {t["slot"]: t["node_id"] for t in wanted(web)}
    web.cli("node", "update", "--availability", "maintenance", host.name)
    host.power_off()
    web.wait(lambda: "Down for maintenance" in node_notes(web, web.hosts[0]), "the node to be down", 60)
    testbed.power_on(host)
    settle(web)
    assert {t["slot"]: t["node_id"] for t in wanted(web)} == before
    web.cli("node", "activate", host.name)


def test_a_partition_of_the_managers(web: Swarm, testbed: Testbed) -> None:
    """The leader alone on its side: the others choose another, and what it held runs once afterwards."""
    leader = web.leader()
    others = [h for h in web.hosts if h.name != leader.name]
    faults.partition(testbed.switch, [[leader], others])
    survivor = next(h for h in web.managers if h.name != leader.name)
    try:
        web.cli("service", "create", "--detach", "--name", "beyond", "--replicas", "0", IMAGE, host=survivor)
    finally:
        faults.heal(testbed.switch)
    settle(web)
    assert "beyond" in web.cli("service", "ls", host=leader).stdout
    web.cli("service", "rm", "beyond")


def test_without_a_quorum_nothing_is_promised_and_containers_run_on(web: Swarm, testbed: Testbed) -> None:
    """Neither by the manager on this machine, nor over the network, where two of three addresses are silent."""
    down = web.managers[1:]
    web.cli("context", "create", "all", host=web.hosts[0])
    for host in down:
        host.power_off()
    running = containers(web.hosts[0])
    words = ("service", "create", "--detach", "--name", "nobody", IMAGE)
    try:
        # What the last leader still takes in its last half second is not acknowledged, but may be done later.
        web.wait(lambda: web.cli("node", "ls", host=web.hosts[0], check=False).returncode == 3, "the loss", 60)
        for by in ((), ("--context", "all")):
            done = web.cli(*by, *words, host=web.hosts[0], check=False)
            assert done.returncode == 3, done.stdout + done.stderr
            assert len(done.stderr.strip().splitlines()) == 1 and "quorum" in done.stderr, done.stderr
        assert containers(web.hosts[0]) == running
    finally:
        for host in down:
            testbed.power_on(host)
    settle(web)
    assert "nobody" not in web.cli("service", "ls").stdout


def test_all_machines_lose_power_at_once(web: Swarm, testbed: Testbed) -> None:
    web.cli("service", "update", "--label-add", "kept=yes", "--detach", "web")
    nodes = {node["id"] for node in web.nodes()}
    for host in web.hosts:
        host.power_off()
    for host in web.hosts:
        testbed.power_on(host)
    settle(web, 90)
    assert {node["id"] for node in web.nodes()} == nodes
    assert sum(bool((node.get("manager_status") or {}).get("leader")) for node in web.nodes()) == 1
    (service,) = web.ask("service", "ls", "--filter", "name=web")["services"]
    assert service["spec"]["annotations"]["labels"]["kept"] == "yes"


def _on(swarm: Swarm, host: Host) -> list[str]:
    ids = {n["id"] for n in swarm.nodes() if n["description"]["hostname"] == host.name}
    return [t["id"] for t in wanted(swarm) if t["node_id"] in ids]


def _node(swarm: Swarm, node_id: str) -> Document:
    return next(n for n in swarm.nodes() if n["id"] == node_id)
