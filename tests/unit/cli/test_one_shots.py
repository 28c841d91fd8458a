"""A one-shot runs again when it failed or changed, and its dependents wait for that run."""

from dataclasses import dataclass
from pathlib import Path

import pytest
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_FAILED, TaskState

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster, on_loop

pytestmark = pytest.mark.long

KINDS = {"service": "restart: 'no'", "job": "deploy: {mode: replicated-job, restart_policy: {condition: none}}"}
FILE = """name: shop
services:
  migrate: {image: 'migrate:VERSION', KIND}
  app: {image: 'app:VERSION', depends_on: {migrate: {condition: service_completed_successfully}}}
"""


@dataclass
class Shop:
    cluster: ServedCluster
    swarm: Run
    kind: str

    def up(self, version: int, *flags: str) -> int:
        Path("compose.yaml").write_text(FILE.replace("VERSION", str(version)).replace("KIND", self.kind))
        if "-d" in flags:  # `up -d` would wait for the migration
            return self.swarm("stack", "deploy", "-d", "-c", "compose.yaml", "shop").code
        return self.swarm("up", "--timeout", "20").code

    def images(self) -> list[str]:
        return [
            task.spec.container.image for name in ("shop_migrate", "shop_app") for task in self.cluster.running(name)
        ]

    def finish(self, state: TaskState.ValueType = TASK_STATE_COMPLETE) -> None:
        (task,) = self.cluster.running("shop_migrate")
        on_loop(self.cluster.core.end_task, task, state)
        self.cluster.run(30)


@pytest.fixture(params=KINDS)
def shop(
    request: pytest.FixtureRequest, cluster: ServedCluster, swarm: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Shop:
    """The migration of version 1 is running."""
    monkeypatch.chdir(tmp_path)
    made = Shop(cluster, swarm, KINDS[request.param])
    assert made.up(1, "-d") == 0
    return made


def test_up_repeats_a_failure_but_not_a_success(shop: Shop) -> None:
    for _ in range(3):
        shop.finish(TASK_STATE_FAILED)
        assert (shop.up(1, "-d"), shop.images()) == (0, ["migrate:1"])
    shop.finish()
    assert (shop.up(1), shop.images()) == (0, ["app:1"])


def test_up_repeats_a_failure_that_paused_the_update(shop: Shop) -> None:
    shop.finish()
    shop.cluster.end_image("migrate:2", TASK_STATE_FAILED)
    assert (shop.up(2), shop.up(2), shop.images()) == (1, 1, ["app:1"])
    shop.cluster.end_image("migrate:2", TASK_STATE_COMPLETE)
    assert (shop.up(2), shop.images()) == (0, ["app:2"])


def test_a_deploy_of_the_earlier_file_runs_it_again(shop: Shop) -> None:
    shop.finish()
    assert (shop.up(2, "-d"), shop.images()) == (0, ["migrate:2", "app:1"])
    shop.finish()
    assert shop.up(1, "-d") == 0
    assert shop.images() == ["migrate:1", "app:2"]
    shop.finish()
    assert (shop.up(1), shop.images()) == (0, ["app:1"])


def test_a_failed_one_shot_does_not_block_the_rollback_of_its_dependent_alone(shop: Shop) -> None:
    shop.finish()
    shop.up(2, "-d")
    shop.finish()
    shop.swarm("service", "restart", "-d", "shop_migrate")
    shop.finish(TASK_STATE_FAILED)
    assert (shop.swarm("service", "rollback", "-d", "shop_app").code, shop.images()) == (0, ["app:1"])
