"""Images on their way to nodes, and from one node to others, through a manager."""

import json
from collections.abc import AsyncGenerator, AsyncIterator

import pytest
from swarm_api.images_pb2 import (
    CopyImageRequest,
    ImageOnNode,
    LoadImageRequest,
    LoadImageResponse,
    SaveImageRequest,
    SaveImageResponse,
)
from swarm_api.types_pb2 import NodeState
from swarm_manager.containers.images import ImageRpcs
from swarm_manager.errors import RefusedError, UnavailableError
from swarm_manager.rpc.auth import LOCAL_ADMIN, set_caller

from tests.unit.manager.stores import MemoryStore, cluster, furnished, node

PARTS = [b"layer", b"config"]


class Engines:
    """`NodeCalls` to nodes with these images; those in `broken` cannot be reached."""

    def __init__(self, **images: bytes) -> None:
        self.images = images
        self.broken: set[str] = set()
        self.saved = 0
        self.audited: list[bytes] = []

    async def call(
        self, node_id: str, method: str, requests: AsyncIterator[bytes], over: object = None
    ) -> AsyncGenerator[bytes, None]:
        if node_id in self.broken:
            raise UnavailableError(f"Node {node_id} does not answer.")
        if method == "SaveImage":
            self.saved += 1
            assert SaveImageRequest.FromString(await anext(requests)).image.name == "web:1"
            for part in PARTS:
                yield SaveImageResponse(data=part).SerializeToString()
            return
        assert LoadImageRequest.FromString(await anext(requests)).image.node_id == node_id
        if node_id not in self.images:
            yield LoadImageResponse(is_lacking=True).SerializeToString()
            self.images[node_id] = b"".join([LoadImageRequest.FromString(one).data async for one in requests])
        yield LoadImageResponse(is_there=True).SerializeToString()


def rpcs(engines: Engines) -> ImageRpcs:
    down = node("w4")
    down.status.state = NodeState.NODE_STATE_DOWN
    store: MemoryStore = furnished(cluster(), node("w1"), node("w2"), node("w3"), down)
    set_caller(LOCAL_ADMIN, "CopyImage")

    async def record(records: list[bytes]) -> None:
        engines.audited += records

    return ImageRpcs(store, engines, record)


async def _all(*requests: LoadImageRequest) -> AsyncIterator[LoadImageRequest]:
    for request in requests:
        yield request


async def test_an_image_reaches_all_ready_nodes_that_lack_it() -> None:
    engines = Engines(w1=b"here", w2=b"here")
    request = CopyImageRequest(image=ImageOnNode(node_id="w1", name="web:1", id="sha256:1"))
    answers = {answer.node_id: answer.error async for answer in rpcs(engines).CopyImage(request)}
    assert answers == {"w2": "", "w3": ""}
    assert (engines.images["w3"], engines.saved) == (b"layerconfig", 1)


async def test_a_node_that_fails_does_not_keep_the_image_from_others() -> None:
    engines = Engines(w1=b"here")
    engines.broken.add("w2")
    request = CopyImageRequest(image=ImageOnNode(node_id="w1", name="web:1"))
    answers = {answer.node_id: answer.error async for answer in rpcs(engines).CopyImage(request)}
    assert answers == {"w2": "Node w2 does not answer.", "w3": ""}


async def test_a_client_loads_an_image_into_one_node() -> None:
    engines = Engines()
    requests = _all(
        LoadImageRequest(image=ImageOnNode(node_id="w1", name="web:1")),
        *(LoadImageRequest(data=part) for part in PARTS),
    )
    answers = [LoadImageResponse.FromString(one) async for one in rpcs(engines).LoadImage(requests)]
    assert [(one.is_lacking, one.is_there) for one in answers] == [(True, False), (False, True)]
    assert engines.images["w1"] == b"layerconfig"


async def test_a_node_that_is_down_takes_no_image() -> None:
    with pytest.raises(RefusedError, match="host-w4 is not ready"):
        requests = _all(LoadImageRequest(image=ImageOnNode(node_id="w4", name="web:1")))
        [one async for one in rpcs(Engines()).LoadImage(requests)]


async def test_the_audit_log_says_which_image_was_read() -> None:
    engines = Engines(w1=b"here")
    [one async for one in rpcs(engines).SaveImage(SaveImageRequest(image=ImageOnNode(node_id="w1", name="web:1")))]
    record = json.loads(b"{%s}" % engines.audited[0])
    assert (record["objects"][0]["verb"], record["program"]) == ("save image from", "web:1")
