"""A deploy changes no service while the new image of one of them is nowhere."""

from pathlib import Path

import pytest
from swarm_api.images.image_names import digest_of
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_REJECTED

from tests.unit.cli.image_nodes import Nodes

pytestmark = [pytest.mark.long, pytest.mark.rest]

DEPLOY = ("stack", "deploy", "--prune", "-c", "compose.yaml", "shop")  # `up` refuses such an image at once


@pytest.fixture(autouse=True)
def nodes(cluster, tmp_path, monkeypatch):
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path / "shop")
    for image in ("app:typo", "app:tpyo"):
        cluster.end_image(image, TASK_STATE_REJECTED)
    fake = Nodes()
    fake.registry |= {name: digest_of(name.encode()) for name in ("app:1", "app:2", "db:1", "once:1")}
    monkeypatch.setattr(cluster.nodes, "call", fake.call)
    return fake


def up(swarm, image, password, database="db", policy="missing"):
    web = f"web: {{image: '{image}', pull_policy: {policy}, depends_on: [{database}]}}"
    db = f"{database}: {{image: 'db:1', command: [{password}], volumes: ['data:/data']}}"
    Path("compose.yaml").write_text(f"{{services: {{{web}, {db}}}, volumes: {{data: {{}}}}}}")
    return swarm(*DEPLOY)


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
        assert "no node has or can pull the image app:typo" in done.err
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


def test_a_correction_of_the_one_service_lets_the_others_go_on(cluster, swarm):
    assert up(swarm, "app:1", "old").code == 0
    before = running(cluster)
    assert up(swarm, "app:typo", "new").code == 1
    assert swarm("service", "update", "--image", "app:2", "shop_web").code == 0
    assert running(cluster).keys().isdisjoint(before)


def test_its_rollback_does_not(cluster, swarm):
    assert up(swarm, "app:1", "old").code == 0
    before = running(cluster)
    assert up(swarm, "app:typo", "new").code == 1
    assert swarm("service", "rollback", "shop_web").code == 0
    assert running(cluster) == before
    assert up(swarm, "app:1", "new").code == 0


MIGRATION = "restart: 'no', depends_on: [db]"
#: The other services before and after, if the mistyped one is no server that runs under the same name.
OTHERS = {
    "renamed": ("api: {image: 'app:1'}", "backend: {image: IMAGE}"),
    "new dependency": ("web: {image: 'app:1'}", "web: {image: 'app:2', depends_on: [cache]}, cache: {image: IMAGE}"),
    "renamed client": ("api: {image: 'app:1', depends_on: [db]}", "backend: {image: IMAGE, depends_on: [db]}"),
    "new and unrelated": ("web: {image: 'app:1'}", "web: {image: 'app:2'}, cache: {image: IMAGE}"),
    "job on the database": tuple(
        f"job: {{image: {image}, depends_on: [db], deploy: {{mode: replicated-job}}}}"
        for image in ("'once:1'", "IMAGE")
    ),
    "migration": (f"migrate: {{image: 'once:1', {MIGRATION}}}", f"migrate: {{image: IMAGE, {MIGRATION}}}"),
    "job": tuple(f"job: {{image: {image}, deploy: {{mode: replicated-job}}}}" for image in ("'once:1'", "IMAGE")),
}


@pytest.mark.parametrize("kind", OTHERS)
def test_the_database_also_waits_for_other_kinds_of_service(cluster, swarm, kind):
    def deploy(others, password, *flags):
        Path("compose.yaml").write_text(f"services: {{{others}, db: {{image: 'db:1', command: [{password}]}}}}")
        return swarm(*DEPLOY, *flags).code

    first, second = OTHERS[kind]
    cluster.end_image("once:1", TASK_STATE_COMPLETE)
    assert deploy(first, "old") == 0
    before = running(cluster)
    for image in ("'app:typo'", "'app:typo'", "'app:tpyo'"):
        assert deploy(second.replace("IMAGE", image), "new", "--detach") == 0
        assert before.items() <= running(cluster).items()
    assert deploy(second.replace("IMAGE", "'once:1'" if "once" in first else "'app:2'"), "new") == 0
    assert running(cluster).keys().isdisjoint(before)


@pytest.mark.parametrize("keys", ["deploy: {replicas: 0}", "deploy: {mode: replicated-job, x-schedule: '@daily'}"])
def test_a_service_that_does_not_start_now_holds_up_nothing(swarm, keys):
    for image, password in (("app:1", "old"), ("app:typo", "new")):
        services = f"later{password}: {{image: '{image}', {keys}}}, db: {{image: 'db:1', command: [{password}]}}"
        Path("compose.yaml").write_text(f"services: {{{services}}}")
        assert swarm(*DEPLOY).code == 0
