"""After a failed deploy the old release goes on, and the way back leads to one that worked."""

import json
from pathlib import Path

import pytest
from swarm_api.defaults import SERVICE_HISTORY_LIMIT
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_FAILED
from swarm_manager.core.backups.policies import covered_copies
from swarm_manager.core.releases import admitted_spec

from tests.unit.served_cluster import on_loop

pytestmark = [pytest.mark.long, pytest.mark.rest]

FILE = """name: shop
services:
  migrate: {image: 'migrate:MIGRATION', restart: 'no'}
  web:
    image: 'web:WEB'
    restart: on-failure
    secrets: [SECRET]
    deploy: {replicas: 2}
    depends_on: {migrate: {condition: service_completed_successfully}}
secrets: {SECRET: {file: key}}
"""
DEPLOY = "stack deploy -d -c compose.yaml shop"


class Shop:
    def __init__(self, cluster, swarm):
        self.cluster = cluster
        self.swarm = swarm

    def up(self, web, migration="1", secret="key"):
        self.cluster.end_image(f"migrate:{migration}", TASK_STATE_FAILED if "bad" in migration else TASK_STATE_COMPLETE)
        if "bad" in web:
            self.cluster.end_image(f"web:{web}", TASK_STATE_FAILED)
        Path("key").write_text(f"key of {web}")
        Path("compose.yaml").write_text(
            FILE.replace("MIGRATION", migration).replace("WEB", web).replace("SECRET", secret)
        )
        self.do(DEPLOY)

    def do(self, command):
        result = self.swarm(*command.split())
        assert result.code == 0, result
        self.cluster.run(20)
        return result

    def crash(self):
        for task in self.cluster.running("shop_web"):
            on_loop(self.cluster.core.end_task, task)
        self.cluster.run(20)

    def serving(self):
        return [task.spec.container.image for task in self.cluster.running("shop_web")]

    def outcomes(self):
        history = json.loads(self.swarm("stack", "history", "--format", "json").out)
        return [revision["outcome"] for revision in reversed(history["revisions"])]


@pytest.fixture
def shop(cluster, swarm, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    made = Shop(cluster, swarm)
    made.up("1")
    return made


def test_the_old_release_outlives_more_failed_deploys_than_the_history_holds(shop):
    for attempt in range(SERVICE_HISTORY_LIMIT + 2):
        shop.up(f"bad{attempt}")
    shop.crash()
    assert shop.serving() == ["web:1"] * 2
    for task in shop.cluster.running("shop_web"):
        secret = shop.cluster.core.snapshot.secrets[task.spec.container.secrets[0].secret_id]
        assert secret.spec.data == b"key of 1"
    shop.do("stack rollback -d")
    assert shop.serving() == ["web:1"] * 2


def test_a_secret_that_only_the_old_release_needs_stays(shop):
    shop.up("2", "bad", secret="other")
    assert "in use by shop_web" in shop.swarm("secret", "rm", "shop_key").err
    shop.up("2", "2", secret="other")
    assert shop.swarm("secret", "rm", "shop_key").code == 0


def test_a_failed_migration_alone_does_not_keep_the_site_from_healing(shop):
    shop.up("1", "bad")
    shop.crash()
    assert shop.serving() == ["web:1"] * 2


@pytest.mark.parametrize(
    "commands",
    [
        "service rollback -d shop_migrate",
        "service rollback -d shop_migrate; service update -d --env-add A=b shop_web",
        "service rollback -d shop_migrate; service update -d --env-add A=b shop_migrate",
        "service update -d --image migrate:1 shop_migrate",
        "scale -d migrate=0",
        "scale -d web=0; scale -d web=2",
        "stack rollback -d; service rollback -d shop_web",
    ],
)
def test_no_command_ships_a_release_without_its_migration(shop, commands):
    shop.up("2", "bad")
    for command in commands.split("; "):
        shop.do(command)
    shop.crash()
    assert shop.serving() == ["web:1"] * 2


@pytest.mark.parametrize("rollback", ["service rollback -d shop_migrate", "stack rollback -d"])
def test_a_file_may_pair_the_new_release_with_the_old_migration(shop, rollback):
    shop.up("2", "bad")
    shop.do(rollback)
    shop.up("2", "1")
    assert shop.serving() == ["web:2"] * 2


def test_a_rollback_passes_over_the_failed_revision(shop):
    shop.up("bad")
    shop.up("3")
    assert shop.outcomes() == ["succeeded", "failed", "succeeded"]
    assert "Revision 2 failed" in shop.swarm("stack", "rollback", "--to", "2", "--dry-run").err
    assert "goes back to 1" in shop.do("stack rollback -d").err
    assert shop.serving() == ["web:1"] * 2


def test_a_service_rollback_after_two_failures_returns_to_what_serves(shop):
    shop.up("bad1")
    shop.up("bad2")
    shop.do("service rollback -d shop_web")
    assert shop.serving() == ["web:1"] * 2


def test_a_rollback_repairs_the_site_although_the_old_migration_refuses_the_new_schema(shop):
    shop.up("bad", "2")
    shop.cluster.end_image("migrate:1", TASK_STATE_FAILED)
    shop.do("stack rollback -d")
    assert shop.serving() == ["web:1"] * 2


def test_a_release_that_returns_needs_its_migration_again(shop):
    shop.up("2", "2")
    shop.do("service update -d --image web:1 shop_web")
    shop.do("service update -d --image migrate:1 shop_migrate")
    shop.cluster.end_image("migrate:2", TASK_STATE_FAILED)
    shop.do(DEPLOY)
    shop.do("service rollback -d shop_migrate")
    assert shop.serving() == ["web:1"] * 2


@pytest.mark.parametrize("change", ["--constraint-add node.labels.typo==yes", "--restart-condition none"])
def test_the_old_release_keeps_its_placement_and_restart_policy(shop, change):
    shop.up("2", "bad")
    shop.do(f"service update -d {change} shop_web")
    shop.crash()
    assert shop.serving() == ["web:1"] * 2


def test_a_published_port_leads_to_where_the_old_release_listens(shop):
    def targets():
        sent = (item for worker in shop.cluster.core.workers.values() for item in worker.assignments.values())
        return {item.port.port.target_port for item in sent if item.HasField("port")}

    shop.do("service update -d --publish-add 8080:80 shop_web")
    shop.cluster.end_image("migrate:2", TASK_STATE_FAILED)
    shop.do("service update -d --image migrate:2 shop_migrate")
    shop.do("service update -d --image web:2 --publish-rm 80 --publish-add 8080:90 shop_web")
    assert targets() == {80}
    shop.cluster.end_image("migrate:3", TASK_STATE_COMPLETE)
    shop.do("service update -d --image migrate:3 shop_migrate")
    assert targets() == {90}


def test_a_deploy_that_times_out_names_the_way_back(shop):
    Path("compose.yaml").write_text(Path("compose.yaml").read_text().replace("migrate:1", "migrate:endless"))
    Path("key").write_text("another key")
    result = shop.swarm("up", "--timeout", "1")
    assert result.code == 4
    assert "'swarm-cli stack rollback shop'" in result.err


def test_a_changed_mode_is_not_dropped_in_silence(shop):
    Path("compose.yaml").write_text(Path("compose.yaml").read_text().replace("replicas: 2", "mode: global"))
    assert "mode" in shop.swarm("up", "-d").err


def test_backups_and_the_way_back_follow_the_release_that_runs(shop):
    def deploy(migration, path):
        mount = f"volumes: ['data:{path}']\n    deploy: {{replicas: 1}}"
        text = plain.replace("deploy: {replicas: 2}", mount).replace("migrate:1", f"migrate:{migration}")
        backup = f"{{dump: 'cat {path}/rows', load: 'tee {path}/rows'}}"
        Path("compose.yaml").write_text(f"{text}volumes: {{data: {{x-backup: {backup}}}}}\n")
        shop.do(f"{DEPLOY} --allow-mount-changes")

    plain = Path("compose.yaml").read_text()
    deploy("1", "/old")
    shop.cluster.end_image("migrate:bad", TASK_STATE_FAILED)
    deploy("bad", "/new")
    (covered,) = covered_copies(shop.cluster.core.snapshot)
    assert "/old/rows" in str(covered.policy)
    shop.do("stack rollback -d")


@pytest.mark.parametrize("replicas", [0, 2])
def test_run_gets_the_old_release_also_of_a_service_without_tasks(shop, replicas):
    shop.do(f"scale -d web={replicas}")
    shop.up("2", "bad")
    assert admitted_spec(shop.cluster.core.service("shop_web")).task.container.image == "web:1"


def test_a_move_does_not_part_the_volumes_of_the_old_release(shop):
    shop.do("service update -d --replicas 1 --mount-add src=a,dst=/a --mount-add src=b,dst=/b shop_web")
    shop.do("service update -d --image migrate:endless shop_migrate")
    shop.do("service update -d --mount-rm /b --allow-mount-changes shop_web")
    shop.cluster.add_node("n2")
    assert "also mounts b" in shop.swarm("volume", "move", "-d", "a", "n2").err


def test_a_restart_warns_that_it_starts_the_release_whose_migration_was_rolled_back(shop):
    shop.cluster.end_image("migrate:bad", TASK_STATE_FAILED)
    file = Path("compose.yaml")
    rolling_back = "'migrate:bad', deploy: {update_config: {failure_action: rollback}}"
    file.write_text(file.read_text().replace("'migrate:1'", rolling_back).replace("web:1", "web:2"))
    shop.do(DEPLOY)
    assert shop.serving() == ["web:1"] * 2
    assert "service shop_web will start with the earlier version" in shop.do("service restart -d shop_migrate").err
    assert shop.serving() == ["web:2"] * 2
    assert "will start" not in shop.do("service restart -d shop_migrate").err


@pytest.mark.parametrize("is_removed", [False, True])
def test_a_rollback_warns_of_a_volume_that_has_gone(shop, is_removed):
    file = Path("compose.yaml")
    plain = file.read_text()
    shop.do("volume create files")
    with_volume = plain.replace("    secrets:", "    volumes: ['files:/files']\n    secrets:")
    file.write_text(with_volume + "volumes: {files: {external: true}}\n")
    shop.do(DEPLOY)
    file.write_text(plain)
    shop.do(f"{DEPLOY} --allow-mount-changes")
    if is_removed:
        shop.do("volume rm files")
    assert ("no longer knows the volume files" in shop.do("stack rollback -d").err) == is_removed
