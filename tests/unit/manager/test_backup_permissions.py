"""Backups stay within their namespace, and their commands within its policy."""

import pytest
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.backups_pb2 import AcceptBackupRequest, ListBackupsRequest, RunBackupsRequest
from swarm_api.kinds import name_of
from swarm_api.types_pb2 import TASK_STATE_RUNNING, Mount
from swarm_manager.control.backups import BackupsRpcs
from swarm_manager.control.checks.service_checks import refuse_privileges
from swarm_manager.core.backups.store_request import takes_commands
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import DeniedError, NotFoundError, RefusedError
from swarm_manager.rpc.auth import USER, Caller, set_caller

from tests.unit.manager.stores import cluster, furnished, node
from tests.unit.manager.test_permitted import person, stack_of


@pytest.fixture
def store():
    people = person("alice", "admin"), person("bob", "deployer@shop"), person("vera", "viewer@shop")
    target = BackupTarget(id="t1", spec={"annotations": {"name": "offsite"}})
    made = furnished(cluster(), node("n1"), target, *people, *stack_of("shop"), *stack_of("blog"))
    for volume in map(copy_of, made.snapshot.volumes.values()):
        volume.data.add(node_id="n1", users=["db/1"])
        made.put(volume)
    return made


async def test_users_list_and_start_only_their_own_backups(store):
    rpcs = BackupsRpcs(store)

    async def run(user, volume):
        set_caller(Caller(USER, user))
        await rpcs.RunBackups(RunBackupsRequest(volumes=[volume]))

    await run("alice", "blog_volume")
    await run("bob", "shop_volume")
    with pytest.raises(NotFoundError):
        await run("bob", "blog_volume")
    with pytest.raises(DeniedError):
        await run("vera", "shop_volume")
    listed = await rpcs.ListBackups(ListBackupsRequest())
    assert [name_of(status.series) for status in listed.backups] == ["shop_volume"]


async def test_only_who_may_update_a_volume_accepts_its_backup(store):
    for name in ("shop_volume", "blog_volume"):
        spec = {"annotations": {"name": name}, "owner": name}
        store.put(BackupSeries(id=name, spec=spec, records=[{"snapshot_id": "a", "doubts": ["It is empty."]}]))

    async def accept(user, volume):
        set_caller(Caller(USER, user))
        await BackupsRpcs(store).AcceptBackup(AcceptBackupRequest(volume=volume))

    with pytest.raises(NotFoundError):
        await accept("bob", "blog_volume")
    with pytest.raises(DeniedError):
        await accept("vera", "shop_volume")
    await accept("bob", "shop_volume")
    assert [key for key, series in store.snapshot.backup_series.items() if series.records[0].doubts] == ["blog_volume"]


async def test_a_deployer_gets_no_command_into_a_privileged_container(store):
    set_caller(Caller(USER, "bob"))
    view = store.snapshot
    service, task = copy_of(view.services["service-shop"]), copy_of(view.tasks["task-shop"])
    service.spec.task.container.privileged = True
    service.spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source="shop_volume", target="/data")
    spec = copy_of(service.spec)
    refuse_privileges(view, spec, service)
    spec.backups.add(path="/data").policy.before.command.append("id")
    with pytest.raises(RefusedError, match="privileged"):
        refuse_privileges(view, spec, service)

    task.desired_state = TASK_STATE_RUNNING
    assert takes_commands(view, task)
    task.spec.container.privileged = True  # of a spec that the service no longer has
    assert not takes_commands(view, task)
