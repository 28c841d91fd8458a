"""The manager says whether a move is over, and the command follows that."""

import pytest
from swarm_api.client import Client
from swarm_api.control_pb2 import GetRequest, GetVolumeResponse
from swarm_api.objects_pb2 import Volume, VolumeMove
from swarm_cli.actions import volumes
from swarm_cli.errors import CliError


def put_volume(cluster, phase, leftover_on=()):
    move = VolumeMove(id="move", phase=phase, source_node_id="from", target_node_id="to", message="The disk is full.")
    leftovers = [Volume.Leftover(node_id=node_id) for node_id in leftover_on]
    cluster.put(Volume(id="v", spec={"annotations": {"name": "data"}}, move=move, leftovers=leftovers))


@pytest.fixture
def client(cluster):
    with Client.connect() as connected:
        yield connected


@pytest.mark.parametrize(
    ("phase", "leftover_on", "verdict"),
    [
        (VolumeMove.PHASE_COPYING, [], GetVolumeResponse.MOVE_VERDICT_MOVING),
        (VolumeMove.PHASE_DONE, ["from"], GetVolumeResponse.MOVE_VERDICT_CLEANING_UP),
        (VolumeMove.PHASE_FAILED, ["to"], GetVolumeResponse.MOVE_VERDICT_CLEANING_UP),
        (VolumeMove.PHASE_DONE, ["of an earlier move"], GetVolumeResponse.MOVE_VERDICT_AT_REST),
    ],
)
def test_the_manager_judges_a_move(cluster, client, phase, leftover_on, verdict):
    put_volume(cluster, phase, leftover_on)
    assert client.connection.call(lambda stub: stub.GetVolume, GetRequest(id="data")).move_verdict == verdict


@pytest.mark.parametrize("leftover_on", [[], ["from"]])
def test_a_move_that_is_done_warns_only_of_a_copy_that_stays(cluster, client, monkeypatch, capsys, leftover_on):
    monkeypatch.setattr(volumes, "_LEFTOVER_TIMEOUT_S", 0)
    put_volume(cluster, VolumeMove.PHASE_DONE, leftover_on)
    assert [volume.id for volume in volumes.follow_move(client, ["data"], "move", 0, quiet=True)] == ["v"]
    assert ("is not deleted yet" in capsys.readouterr().err) == bool(leftover_on)


def test_a_move_that_failed_is_no_success_while_its_partial_copy_stays(cluster, client, monkeypatch):
    monkeypatch.setattr(volumes, "_LEFTOVER_TIMEOUT_S", 0)
    put_volume(cluster, VolumeMove.PHASE_FAILED, ["to"])
    with pytest.raises(CliError, match=r"Nothing was moved\. The disk is full"):
        volumes.follow_move(client, ["data"], "move", 0, quiet=True)
