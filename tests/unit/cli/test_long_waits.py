"""What a command waits for goes on while the managers restart, so the command does too."""

from contextlib import suppress

import click
import grpc
import pytest
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.client import Client
from swarm_api.client.errors import NoManagerError, NotConvergedError, NotFoundError
from swarm_cli.actions import rebalance
from swarm_cli.actions.stored_images import wait_for_images
from swarm_cli.actions.volumes import follow_move
from swarm_cli.actions.wait import Wait
from swarm_cli.commands import backup_target, ca
from swarm_cli.session import Session
from swarm_manager.rpc.status import StatusError

TARGET = BackupTarget(id="target", spec={"annotations": {"name": "offsite"}})
WAITS = {
    "ca": lambda session: ca._follow(session, Wait(timeout_s=1e-9)),
    "check": lambda _: backup_target._wait_for_checks(TARGET),
    "drain": lambda session: session.client.node_changes.wait_drained("gone"),
    "images": lambda _: wait_for_images(),
    "move": lambda session: follow_move(session.client, ["gone"], "move", 0, quiet=True),
    "rebalance": lambda session: rebalance._wait_until_rebalanced(session.client, ["gone"], Wait()),
    "removal": lambda session: session.client.removals.wait_for_volume("gone"),
    "sync": lambda _: backup_target._wait_for_state(TARGET),
}


@pytest.mark.parametrize("name", WAITS)
def test_a_wait_outlasts_a_failover_that_ends_other_calls(cluster, name):
    cluster.put(TARGET)
    no_leader = StatusError(grpc.StatusCode.UNAVAILABLE, "no leader is known")
    with Client.connect(budget_s=0.001) as hasty:
        hasty.connection.first_budget_s = 30
        hasty.connection.cluster_version()  # a command has asked before it waits
        session = Session(_client=hasty)
        cluster.fails_next = [no_leader] * 2
        with click.Context(click.Command("wait"), obj=session), suppress(NotConvergedError, NotFoundError):
            WAITS[name](session)
        assert cluster.fails_next == []
        cluster.fails_next = [no_leader] * 100
        with pytest.raises(NoManagerError):
            hasty.nodes.list()


@pytest.mark.parametrize("name", WAITS)
def test_a_wait_that_gives_up_says_that_the_work_is_not_cancelled(cluster, name, monkeypatch):
    monkeypatch.setattr("swarm_api.client.channel.WAIT_BUDGET_S", 0.001)
    with Client.connect(budget_s=0.001) as hasty:
        hasty.connection.first_budget_s = 30
        hasty.connection.cluster_version()
        session = Session(_client=hasty)
        cluster.fails_next = [StatusError(grpc.StatusCode.UNAVAILABLE, "no leader is known")] * 100
        with click.Context(click.Command("wait"), obj=session), pytest.raises(NoManagerError, match="not cancelled"):
            WAITS[name](session)
