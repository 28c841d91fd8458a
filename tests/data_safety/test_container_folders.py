"""A path means the same files for every container, whatever its name."""

import pytest
from swarm_api.control_pb2 import CreateServiceRequest, DeleteVolumesRequest
from swarm_api.kinds import VOLUME, name_of
from swarm_api.specs_pb2 import PrivilegePolicy
from swarm_api.standalone_pb2 import CreateContainerRequest, SetContainerRunRequest, UpdateContainerRequest
from swarm_api.store_pb2 import Change
from swarm_manager.core.orchestrate.slot_data import claims
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import RefusedError

from tests.data_safety.container_run import OF_EACH_MACHINE, ContainerRun, binding
from tests.data_safety.run import parse, play, seeded_run

pytestmark = pytest.mark.rest


@pytest.fixture
def run():
    with seeded_run(0, ContainerRun) as started:
        cluster = copy_of(started.world.snapshot.cluster)
        cluster.spec.policy = PrivilegePolicy.PRIVILEGE_POLICY_PRIVILEGED
        started.world.put(cluster)
        yield started


def take(run, steps):
    for step in parse(steps):
        run.take(step)


def put_files(run, path, *hosts):
    for host in hosts:
        run.world.hosts[host].make(path).rows.add("the user's")


def start(run, name, *binds, constraint=""):
    """Return the container's node and the warnings."""
    created = run.request(CreateContainerRequest(spec=binding(name, *binds, constraint=constraint)))
    run.request(SetContainerRunRequest(container=name))
    run.world.settle()
    return node_of(run, name), " ".join(created.warnings)


def node_of(run, name):
    service = run.world.service(name)
    hosts = filter(run.world.is_connected, run.world.hosts.values())
    return " ".join(host.name for host in hosts for process in host.running() if process.task.service_id == service.id)


@pytest.mark.parametrize(
    "steps",
    [
        "compose-up db /app/data; recreate db; recreate db",
        "compose-up db /app/data; compose-down db; compose-up app /other; compose-up renamed /app/data/",
        "run-rm /app/data; cut n1; compose-up db /app/data",
        "compose-up db /app/data; leftover n2 /app/data; leftover n3 /app/data; run-rm /app; service-create /app",
        "compose-up db /app; cut n1; run-rm /app/data; heal n1; recreate db",
        "compose-up db /app/data; drain n1; recreate db",
        "compose-up db /app/data; node-rm n1; recreate db",
        "service-create /app/data; compose-up db /app/data",
        "compose-up db /app; drain n1; compose-up renamed /app/data/",
        "compose-up db /app; drain n1; run-rm /app/data/base; activate n1; run-rm /app/data",
    ],
)
def test_no_container_starts_without_the_data(steps):
    play(parse(steps), 0, ContainerRun)


@pytest.mark.parametrize("bind", ["/site/html:ro", "/site/html", "/run/raftswarm/docker.sock", "/dev/ttyUSB0"])
def test_containers_run_where_the_files_are(run, bind):
    path = bind.partition(":")[0]
    put_files(run, path, "n3")
    take(run, f"leftover n1 {path}")
    assert {start(run, f"web{number}", bind) for number in range(3)} == {("n3", "")}
    run.request(UpdateContainerRequest(container="web0", name="renamed"))
    take(run, "cut n3")
    assert not node_of(run, "renamed")


@pytest.mark.parametrize("bind", [*OF_EACH_MACHINE, "/opt/ca:ro"])
def test_paths_that_all_nodes_have_hold_nothing(run, bind):
    put_files(run, bind.partition(":")[0], "n1", "n2", "n3")
    assert {start(run, f"web{number}", bind) for number in range(3)} == {("n1", ""), ("n2", ""), ("n3", "")}
    assert not run.world.snapshot.volumes
    take(run, "cut n1")
    assert node_of(run, "web0") and start(run, "late", bind) in {("n2", ""), ("n3", "")}


def test_a_new_folder_begins_in_the_project_with_a_warning(run):
    put_files(run, "/site/conf", "n3")
    node, warnings = start(run, "db", "/site/data")
    assert node == "n3" and "No node has /site/data" in warnings
    assert start(run, "app", "/site/data", "/site/conf:ro") == ("n3", "")


def test_a_new_folder_leaves_the_drained_node_of_its_parent_only_with_a_warning(run):
    take(run, "compose-up db /app; drain n1")
    assert start(run, "files", "/app/data") == (
        "n2",
        "The container gets /app/data of n2, not that of n1; nothing is copied.",
    )
    with pytest.raises(AssertionError, match="db starts on n1 without the files of /app"):
        take(run, "activate n1")  # the judge has not read that warning


def test_a_reader_is_warned_until_a_node_has_the_files(run):
    assert "No node has /html" in start(run, "first", "/html:ro")[1]
    assert "No node has files in /html" in start(run, "second", "/html:ro")[1]
    put_files(run, "/html", "n3")
    assert start(run, "third", "/html:ro") == ("n3", "")


def test_paths_on_two_nodes_are_refused_until_the_user_moves_one(run):
    take(run, "compose-up db /a; compose-down db")
    put_files(run, "/b", "n2")
    with pytest.raises(RefusedError, match="/a is on n1; /b is on n2"):
        start(run, "both", "/a", "/b")
    run.world.hosts["n2"].make("/a").rows = run.world.hosts["n1"].disk.pop("/a").rows
    assert start(run, "both", "/a", "/b")[0] == "n2"
    take(run, "cut n1")
    assert start(run, "db", "/a") == ("n2", "")


@pytest.mark.parametrize("is_made_again", [False, True])
def test_a_user_may_delete_the_folder_to_start_over(run, is_made_again):
    take(run, "compose-up db /data; compose-down db")
    del run.world.hosts["n1"].disk["/data"], run.world.written["/data"]
    if is_made_again:
        take(run, "leftover n1 /data")
    node, warnings = start(run, "db", "/data")
    assert node == "n1" and "was deleted or replaced" in warnings


@pytest.mark.parametrize("loss", ["cut n1", "node-rm n1"])
def test_a_lost_folder_is_given_up_as_the_refusal_says(run, loss):
    take(run, f"compose-up db /data; {loss}")
    with pytest.raises(RefusedError, match=r"on node n1, .* 'swarm-cli volume rm --force /data'"):
        start(run, "next", "/data")
    run.world.written.clear()
    run.request(DeleteVolumesRequest(volumes=["/data"], force=True))
    run.world.settle()
    assert start(run, "next", "/data")[0] == node_of(run, "db") != ""


def test_a_constraint_chooses_another_folder_with_a_warning(run):
    take(run, "compose-up db /data")
    run.world.written.clear()
    node, warnings = start(run, "other", "/data:ro", constraint="node.hostname==n2")
    assert node == "n2" and "not that of n1" in warnings
    assert start(run, "third", "/data") == ("n1", "")


def test_a_service_follows_a_container_with_a_bind_that_makes_nothing(run):
    take(run, "compose-up db /data; leftover n2 /data; leftover n3 /data")
    spec = binding("backup", "/data")
    spec.replicated.replicas, spec.task.container.mounts[0].bind_create_source = 1, False
    run.request(CreateServiceRequest(spec=spec))
    run.world.settle()
    assert node_of(run, "backup") == "n1"


def forget_folders(run):
    """Leave the state as release 0.3 has stored it."""
    run.world.commit([Change(kind=VOLUME.number, id=key, delete=True) for key in run.world.snapshot.volumes])


def test_a_folder_without_a_record_gets_one_without_a_restart(run):
    take(run, "compose-up db /data")
    tasks = set(run.world.snapshot.tasks)
    forget_folders(run)
    run.world.settle()
    assert run.world.snapshot.volumes
    assert set(run.world.snapshot.tasks) == tasks
    take(run, "cut n1; recreate db")
    assert len(run.world.written["/data"]) == 1


def test_a_start_waits_for_a_folder_without_a_record(run):
    spec = binding("db", "/data")
    spec.task.ClearField("restart")
    run.request(CreateContainerRequest(spec=spec))
    run.request(SetContainerRunRequest(container="db"))
    run.world.settle()
    take(run, "cut n1")
    forget_folders(run)
    run.request(SetContainerRunRequest(container="db"))
    run.world.settle()
    assert not node_of(run, "db")
    take(run, "heal n1")
    assert node_of(run, "db") == "n1"


def test_the_records_stay_bounded(run, monkeypatch):
    monkeypatch.setattr(claims, "MAX_UNUSED_FOLDERS", 3)
    take(run, "compose-up db /kept")
    for number in range(12):
        take(run, f"run-rm /job{number}; run-rm /kept")
    view = run.world.snapshot
    assert set(map(name_of, view.volumes.values())) == {"/kept", "/job9", "/job10", "/job11"}
    assert len(view.named(VOLUME, "/kept").data[0].users) == 1 + claims.MAX_FORMER_USERS
    take(run, "run-rm /job0")
    assert len(run.world.written["/job0"]) == 2


def test_no_node_is_asked_without_a_bind(run, monkeypatch):
    monkeypatch.setattr(run._manager, "call", None)
    run.request(CreateContainerRequest(spec=binding("web", "/etc/localtime")))
    assert run.world.service("web")
