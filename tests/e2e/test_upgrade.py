"""From the previous release to this one, on three managers and a worker. `scripts/soak upgrade` is the long form."""

from collections.abc import Callable, Iterator
from subprocess import CompletedProcess

import pytest
from swarm_api.client import PreconditionError
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.releases import VERSION
from swarm_api.specs_pb2 import ServiceSpec

from testbed import releases
from testbed.host import Host
from testbed.process import checked
from testbed.releases import Build
from testbed.swarm import Swarm
from tests.e2e.path_forms import PathForms
from tests.e2e.upgrading import UNKNOWN_SCHEMA, Upgrading

pytestmark = [
    pytest.mark.timeout(600),
    pytest.mark.skipif(not releases.has_previous(), reason="this checkout lacks the previous release's commit"),
]

COMPOSE = """
x-idle: &idle {image: "busybox:local", command: sleep 9999, init: true}
services:
  db: {<<: *idle, volumes: ["named:/named", "./data:/relative", "./data/logs:/nested"]}
  migrate: {<<: *idle, command: "true", restart: "no", depends_on: [db]}
  app: {<<: *idle, depends_on: {migrate: {condition: service_completed_successfully}}}
volumes: {named: {}}
"""
#: A request that was new in the previous release, and the latest setting that a release has added to a spec.
PREVIOUS_REQUEST = DeployStackRequest(name="new", as_compose=True, dry_run=True)
PREVIOUS_REQUEST.services.add(
    annotations={"name": "new_web"},
    replicated={},
    task={"container": {"image": "busybox:local", "pull_policy": "PULL_POLICY_NEVER"}},
)
#: A request with one of `NEW_FEATURES`.
NEW_REQUEST = DeployStackRequest(keep_finished=["new_web"])
NEW_REQUEST.MergeFrom(PREVIOUS_REQUEST)
PREVIOUS_SETTING = ServiceSpec(update={"parallelism": 1, "listen_timeout": {"seconds": 600}})
FILES = "/named/a /relative/b /nested/c"
EVERYDAY = ("up -d --wait", "scale app=2", "stop", "start", "restart app", "ps", "logs", "down -v")


def compose(cluster: Upgrading, cli: Callable[..., CompletedProcess[str]], project: str, *lines: str) -> None:
    """Run commands on a project of the file above."""
    (folder := cluster.swarm.hosts[0].folder / project).mkdir(exist_ok=True)
    (file := folder / "compose.yaml").write_text(COMPOSE)
    for line in lines:
        checked(cli("-f", str(file), *line.split()), line)


@pytest.fixture(scope="module")
def cluster(hosts: list[Host], old: Build) -> Iterator[Upgrading]:
    formed = Upgrading(hosts[:4], old)
    with formed.client:
        formed.new_cli("cluster", "update", "--node-down-after", "1m").check_returncode()
        compose(formed, formed.old_cli, "kept", "up -d --wait", f"exec db touch {FILES}")
        PathForms(formed).begin()
        create = ("service", "create", "--name", "unnamed", "--init", "--mount", "target=/d", "busybox:local")
        formed.old_cli(*create, "sh", "-c", "mktemp -p /d; exec sleep 9999").check_returncode()
        yield formed


@pytest.fixture
def swarm(cluster: Upgrading) -> Swarm:
    return cluster.swarm


def test_a_new_client_asks_old_managers_for_nothing_that_they_would_ignore(cluster: Upgrading, swarm: Swarm) -> None:
    assert swarm.ask("version")["manager"] == releases.PREVIOUS_VERSION
    with pytest.raises(PreconditionError, match="needs cluster version"):
        cluster.client.stacks.deploy(NEW_REQUEST)


@pytest.mark.soak
@pytest.mark.usefixtures("swarm")
def test_a_new_client_does_its_everyday_work_with_old_managers(cluster: Upgrading) -> None:
    compose(cluster, cluster.new_cli, "early", *EVERYDAY)
    assert not cluster.containers("early")
    volumes = cluster.old_cli("volume", "ls").stdout
    assert ("early_named" in volumes, "early_data" in volumes) == (False, True), "compose keeps folders too"


@pytest.mark.soak
def test_managers_go_up_and_back_unnoticed(cluster: Upgrading, swarm: Swarm, old: Build, new: Build) -> None:
    before = cluster.containers()
    with cluster.load(budget_s=25, requests_a_second=5):
        cluster.roll(new, count=3)
        assert swarm.ask("version")["manager"] == VERSION
        assert "upgrade n4" in cluster.new_cli("cluster", "finalize", "--yes").stderr
        leader = swarm.leader()
        cluster.move(leader, old)
        swarm.wait(lambda: bool(swarm.ask("service", "ls", "--stale", host=leader)["services"]), "its state", 60)
    assert cluster.containers() == before


@pytest.mark.usefixtures("swarm")
def test_a_service_update_continues_through_the_upgrade(cluster: Upgrading, new: Build) -> None:
    with cluster.service_update(delay="0s"):
        cluster.roll(new)


@pytest.mark.usefixtures("swarm")
def test_only_new_features_wait_for_finalize(cluster: Upgrading) -> None:
    cluster.client.services.edit("web", lambda spec: spec.MergeFrom(PREVIOUS_SETTING))
    cluster.client.stacks.deploy(PREVIOUS_REQUEST)
    with pytest.raises(PreconditionError, match="needs cluster version"):
        cluster.client.stacks.deploy(NEW_REQUEST)


def test_an_unchanged_file_keeps_its_tasks_and_data(cluster: Upgrading, swarm: Swarm) -> None:
    def tasks() -> set[str]:
        return {task["id"] for task in swarm.ask("stack", "ps", "kept")["tasks"]}

    before = tasks()
    compose(cluster, cluster.new_cli, "kept", "up -d --wait")
    PathForms(cluster).up(cluster.new_cli)
    swarm.cli("cluster", "finalize", "--yes")
    for cli in (cluster.new_cli, cluster.old_cli):
        compose(cluster, cli, "kept", "up -d --wait", f"exec db ls {FILES}")
        assert tasks() == before
    swarm.wait(lambda: bool(cluster.client.volumes.get("kept_named").data[0].id), "the volume to get an id", 60)


def test_each_form_of_a_path_keeps_its_container_and_files(cluster: Upgrading, swarm: Swarm) -> None:
    swarm.cli("cluster", "finalize", "--yes")
    forms = PathForms(cluster)
    for cli in (cluster.new_cli, cluster.old_cli, cluster.new_cli):
        forms.up(cli)
        assert forms.seen() == forms.seen_at_first()


def test_an_old_container_hands_on_its_anonymous_volume(swarm: Swarm) -> None:
    swarm.cli("cluster", "finalize", "--yes")
    assert len(swarm.ask("service", "ps", "unnamed")["tasks"]) == 1
    [written] = swarm.cli("exec", "unnamed", "ls", "/d").stdout.split()
    swarm.cli("service", "stop", "unnamed")
    swarm.cli("service", "start", "unnamed")
    assert written in swarm.cli("exec", "unnamed", "ls", "/d").stdout


@pytest.mark.soak
def test_an_old_client_does_its_everyday_work_with_new_managers(cluster: Upgrading, swarm: Swarm) -> None:
    swarm.cli("cluster", "finalize", "--yes")
    compose(cluster, cluster.old_cli, "late", *EVERYDAY)
    cluster.client.stacks.deploy(NEW_REQUEST)
    cluster.old_cli("service", "update", "-d", "--label-add", "a=b", "web").check_returncode()
    listen_timeout = cluster.client.services.get("web").spec.update.listen_timeout
    assert listen_timeout == PREVIOUS_SETTING.update.listen_timeout, "an old client keeps what a new one has set"


def test_root_on_a_manager_names_another_one(swarm: Swarm) -> None:
    for line in ("service scale web=4", "service logs web", "exec web true", "events --since 1h --until 0s"):
        swarm.cli("--manager", f"{swarm.managers[1].address}:2377", *line.split())


def test_after_finalize_there_is_no_way_back(cluster: Upgrading, swarm: Swarm, old: Build) -> None:
    swarm.cli("cluster", "finalize", "--yes")
    assert "n4" in cluster.old_cli("node", "ls").stdout
    manager, worker = swarm.hosts[2:]
    for host in (manager, worker):
        cluster.restart(host, old)
    cluster.wait_for_log(manager, UNKNOWN_SCHEMA)
    swarm.wait(lambda: f"{old.version} is too old" in swarm.ask("info", host=worker)["last_error"], "the refusal", 60)
