"""Backups and checks share a target's connections, and leave some for the state, the images and the tests."""

import random

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_manager.core.backups.turns import backups_to_run
from swarm_manager.core.state.objects import copy_of
from swarm_manager.leader.repository_upkeep import RepositoryUpkeep

from tests.unit.manager.stores import furnished

NOW_S = 86400


def asked(name, target):
    spec = {"annotations": {"name": name}, "node_id": name}
    records = [{"snapshot_id": name, "target_id": target}]
    return BackupSeries(id=name, spec=spec, records=records, run={"id": name, "policy": {"target": target}})


def test_each_target_has_one_limit_and_all_work_gets_done():
    targets = [BackupTarget(id=name, spec={"annotations": {"name": name}}) for name in "ab"]
    store = furnished(*targets, *(asked(f"{name}{number}", name) for name in "ab" for number in range(20)))
    upkeep, chance = RepositoryUpkeep(store, None, lambda: NOW_S, 1), random.Random(1)
    backups, checks, most = {}, {}, {"a": 0, "b": 0}
    for _ in range(80):  # a backup and a check of each series
        backups = backups_to_run(store.snapshot, backups, checks)
        checks = upkeep.jobs(checks, backups.values())
        for name in most:
            most[name] = max(most[name], sum(key.startswith(name) for key in (*backups, *checks)))
        series = copy_of(store.snapshot.backup_series[chance.choice([*backups, *checks])])
        if checks.pop(series.id, None):
            series.check.snapshot_id, series.check.ended_s = series.id, NOW_S
        series.ClearField("run")
        store.put(series)
    assert most == {"a": 5, "b": 5}
    assert not backups_to_run(store.snapshot, (), ())
    assert not upkeep.jobs(())
