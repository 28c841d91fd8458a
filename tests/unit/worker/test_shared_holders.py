"""Two volumes of one container are deleted at once, as after a move, so each deletion may find the container gone."""

import pytest
from swarm_api.naming import TASK_ID_LABEL
from swarm_api.node_volumes_pb2 import EraseVolumeRequest, VolumeCopy

from tests.unit.nodes_with_volumes import Node


@pytest.mark.parametrize(
    ("method", "asked"), [("DiscardVolume", VolumeCopy(volume="db")), ("EraseVolume", EraseVolumeRequest(volume="db"))]
)
async def test_a_volume_is_deleted_although_its_container_has_just_gone(tmp_path_factory, method, asked):
    node = Node("n1", tmp_path_factory.mktemp("n"))
    node.create("db")
    node.containers.append({"Id": "ended", "Labels": {TASK_ID_LABEL: "task"}, "State": "exited", "Names": ["/db"]})
    node.after_listing.append(node.containers.clear)
    await node.start()
    try:
        await getattr(node.service, method)(asked)
    finally:
        await node.stop()
    assert not node.volumes
