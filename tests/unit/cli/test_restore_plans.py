"""What clients are shown before a restore, and that just this happens."""

import grpc
import pytest
import yaml
from swarm_api.backup_restores_pb2 import RestoreBackupsRequest
from swarm_api.client import Client, ClientError
from swarm_api.overview_pb2 import Repair
from swarm_api.specs_pb2 import Permission, RoleBinding
from swarm_manager.core.access.grants import Grants
from swarm_manager.core.backups.policies import covered_copies
from swarm_manager.core.backups.unprotected import unprotected_data
from swarm_manager.rpc.status import StatusError

from tests.unit.cli.test_backup_restores import shop as shop
from tests.unit.served_cluster import on_loop


@pytest.fixture
def client(cluster):
    with Client.connect() as connected:
        yield connected


@pytest.mark.parametrize("is_lost", [False, True])
def test_a_plan_in_a_second_tab_does_not_overwrite_what_was_restored(shop, cluster, client, is_lost):
    shop.start()
    if is_lost:
        cluster.lose_node("n2")
    request = RestoreBackupsRequest(volume="shop_data")
    request.confirmed_plan = client.restores.plan(request).plan_id
    [(_, ended)] = client.restores.wait(client.restores.start(request).restores)
    assert (ended.phase, ended.plan_id) == (ended.PHASE_DONE, request.confirmed_plan)
    with pytest.raises(ClientError, match="changed since you confirmed"):
        client.restores.start(request)
    assert len(shop.writes) == 1


def test_a_plan_is_void_once_the_node_is_back(shop, cluster, client):
    shop.start()
    cluster.lose_node("n2")
    request = RestoreBackupsRequest(volume="shop_data")
    request.confirmed_plan = client.restores.plan(request).plan_id
    on_loop(shop.core.connect, shop.old)
    with pytest.raises(ClientError, match="changed since you confirmed"):
        client.restores.start(request)


def test_a_plan_names_the_old_copy_that_is_in_its_way(shop, cluster, client):
    shop.start()
    cluster.lose_node("n2")
    assert "still have" not in shop.restore("--from-node", "n2").err
    shop.runs_on(shop.new)
    on_loop(shop.core.connect, shop.old)
    cluster.lose_node("n3")
    for force, outcome in ((False, "fails unless you choose to overwrite it"), (True, "overwrites it")):
        plan = client.restores.plan(RestoreBackupsRequest(from_node="n3", force=force))
        assert f"Node n2 may still have an old copy of shop_data. The restore then {outcome}." in plan.warnings


def test_only_a_new_volume_needs_no_consent(shop, swarm):
    shop.start()
    assert swarm("backups", "restore", "shop_data", "--as", "shop_look", "--force").code == 1
    assert swarm("backups", "restore", "shop_data", "--as", "shop_look").code == 0


def test_data_without_a_backup_are_listed_for_those_who_may_see_them(shop, cluster, swarm):
    shop.start()
    shop.path.write_text("""
        services:
          app: {image: app, volumes: ['a:/a', 'b:/b', 'c:/c'], deploy: {placement: {constraints: [node.hostname==n3]}}}
        volumes: {a: {}, b: {x-backup: false}, c: {x-backup: true}}
    """)
    assert swarm("stack", "deploy", "-d", "-c", str(shop.path), "wiki").code == 0
    assert "No backup of wiki_a on n3: scheduled." in swarm("backups", "ls").err
    assert swarm("backups", "default", "--off").code == 0
    assert swarm("backups", "ls").err.splitlines() == [
        "No backup of wiki_a on n3: not scheduled.",
        "No backup of wiki_b on n3: opted out.",
        "No backup of wiki_c on n3: scheduled.",
    ]
    view, roles = cluster.snapshot, {"reader": [Permission(verbs=["get"], kinds=["volume"])]}
    for namespace, actions in (
        ("shop", []),
        ("wiki", [Repair.ACTION_BACK_UP, Repair.ACTION_NONE, Repair.ACTION_BACK_UP]),
    ):
        allowed = Grants([RoleBinding(role="reader", namespace=namespace)], roles)
        assert [copy.repair.action for copy in unprotected_data(view, covered_copies(view), allowed)] == actions
    cluster.lose_node("n3")
    assert "wiki_c on n3: out of reach" in swarm("backups", "ls").err


@pytest.mark.parametrize(("replicas", "said"), [(1, "Its tasks wait until it is back"), (0, "No task waits for it.")])
def test_lost_data_without_a_backup_are_given_up_only_for_a_task(shop, cluster, swarm, replicas, said):
    shop.start()
    shop.path.write_text("""
        services:
          app: {image: app, volumes: ['a:/a'], deploy: {placement: {constraints: [node.hostname==n3]}}}
        volumes: {a: {}}
    """)
    assert swarm("stack", "deploy", "-d", "-c", str(shop.path), "wiki").code == 0
    assert swarm("service", "scale", "-d", f"wiki_app={replicas}").code == 0
    cluster.lose_node("n3")
    assert f"_a on n3 has no backup. {said}" in shop.restore("--from-node", "n3").err


def test_the_command_that_gives_up_a_lost_folder_names_only_that_folder(shop, cluster, swarm):
    shop.start()
    shop.path.write_text("""
        services:
          app: {image: app, volumes: ['/srv/my data:/a'], deploy: {placement: {constraints: [node.hostname==n3]}}}
    """)
    assert swarm("stack", "deploy", "-d", "-c", str(shop.path), "wiki").code == 0
    cluster.lose_node("n3")
    assert "volume rm --force --node n3 /srv/my\\ data'" in shop.restore("--from-node", "n3").err


def test_a_restore_of_a_node_fails_while_a_task_waits_for_data_without_a_backup(shop, cluster, swarm):
    shop.start()
    file = yaml.safe_load(shop.path.read_text())
    for service in file["services"].values():
        service["volumes"].append("static:/static")
    file["volumes"]["static"] = {}
    shop.path.write_text(yaml.safe_dump(file))
    assert swarm("stack", "deploy", "-d", "-c", str(shop.path), "shop").code == 0
    cluster.lose_node("n2")
    restored = shop.restore("--from-node", "n2")
    assert "Restored shop_data" in restored.out
    assert restored.code == 1
    assert "swarm-cli volume rm --force --node n2 shop_static" in restored.err
    status = " ".join(swarm("status").out.split())
    assert "swarm-cli volume rm --force shop_static" in status


@pytest.mark.parametrize("work", ["restore", "backup"])
def test_a_wait_outlasts_a_failover_that_ends_other_calls(shop, cluster, client, work):
    shop.start()
    started = client.restores.start(RestoreBackupsRequest(volume="shop_data")).restores
    with Client.connect(budget_s=0.001) as hasty:
        waits = {"restore": hasty.restores.wait(started), "backup": hasty.backups.wait({"shop_data": "ended"})}
        cluster.fails_next = [StatusError(grpc.StatusCode.UNAVAILABLE, "no leader is known")] * 2
        assert len(list(waits[work])) == 1
