"""A deploy changes no service while the new image of one of them is nowhere."""

from pathlib import Path

import pytest
from swarm_api.images.image_names import digest_of
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_REJECTED

from tests.unit.cli.image_nodes import Nodes

pytestmark = pytest.mark.long


@pytest.fixture(autouse=True)
def nodes(cluster, tmp_path, monkeypatch):
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path / "shop")
    cluster.end_image("app:typo", TASK_STATE_REJECTED)
    fake = Nodes()
    fake.registry |= {name: digest_of(name.encode()) for name in ("app:1", "app:2", "db:1")}
    monkeypatch.setattr(cluster.nodes, "call", fake.call)
    return fake


def up(swarm, image, password, database="db", policy="missing"):
    web = f"web: {{image: '{image}', pull_policy: {policy}, depends_on: [{database}]}}"
    db = f"{database}: {{image: 'db:1', command: [{password}], volumes: ['data:/data']}}"
    Path("compose.yaml").write_text(f"{{services: {{{web}, {db}}}, volumes: {{data: {{}}}}}}")
    return swarm("up", "--remove-orphans")


def running(cluster):
    tasks = (task for task in cluster.snapshot.tasks.values() if is_wanted(task))
    return {task.id: task.spec.container for task in tasks if task.desired_state == task.status.state}


@pytest.mark.parametrize("policy", ["missing", "never"])
def test_the_database_keeps_its_password_until_the_tag_is_corrected(cluster, swarm, policy):
    assert up(swarm, "app:1", "old").code == 0
    before = running(cluster)
    for _ in range(2):
        done = up(swarm, "app:typo", "new", policy=policy)
        assert done.code == 1
        assert "no node has or can pull the image app:typo of shop_web" in done.err
        assert running(cluster) == before
    assert up(swarm, "app:2", "new").code == 0
    assert running(cluster).keys().isdisjoint(before)


def test_another_up_goes_through_once_the_image_is_there(cluster, swarm, nodes):
    assert up(swarm, "app:1", "old").code == 0
    assert up(swarm, "app:3", "new").code == 1
    nodes.registry["app:3"] = digest_of(b"3")
    assert up(swarm, "app:3", "new").code == 0


def test_a_renamed_database_keeps_its_data_and_its_name(cluster, swarm):
    assert up(swarm, "app:1", "old").code == 0
    before = running(cluster)
    assert up(swarm, "app:typo", "old", database="store").code == 1
    assert swarm("stack", "rollback", "shop").code == 0
    assert before.items() <= running(cluster).items()


def test_a_service_that_the_managers_never_could_pin_is_tried(swarm):
    assert up(swarm, "private:1", "old").code == 0
    assert up(swarm, "private:2", "new").code == 0


def test_a_front_stays_as_it_is_while_its_renamed_backend_has_no_image(cluster, swarm):
    def deploy(backend, image):
        services = f"web: {{image: 'app:1', command: [{backend}]}}, {backend}: {{image: '{image}'}}"
        Path("compose.yaml").write_text(f"services: {{{services}}}")
        return swarm("up", "--remove-orphans").code

    assert deploy("api", "app:1") == 0
    before = running(cluster)
    for _ in range(2):
        assert deploy("backend", "app:typo") == 1
        assert before.items() <= running(cluster).items()
    assert deploy("backend", "app:2") == 0


@pytest.mark.parametrize("mode", ["replicated", "replicated-job"])
def test_so_does_the_database_while_the_migration_has_none(cluster, swarm, mode):
    def deploy(image, password):
        migrate = f"migrate: {{image: '{image}', restart: 'no', deploy: {{mode: {mode}}}}}"
        Path("compose.yaml").write_text(f"services: {{{migrate}, db: {{image: 'db:1', command: [{password}]}}}}")
        return swarm("up")

    cluster.end_image("app:1", TASK_STATE_COMPLETE)
    assert deploy("app:1", "old").code == 0
    before = running(cluster)
    for _ in range(2):
        done = deploy("app:typo", "new")
        assert done.code == 1
        assert "No task serves" not in done.err
        assert running(cluster) == before
    assert deploy("app:1", "new").code == 0
