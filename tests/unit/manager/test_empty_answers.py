"""A stream that cannot have what its caller is after says so."""

from contextlib import aclosing

import pytest
from google.protobuf.message import Message
from swarm_api.audit_pb2 import ReadAuditRequest, ReadAuditResponse
from swarm_api.control_pb2 import WatchMessage, WatchRequest
from swarm_api.events_pb2 import ReadEventsRequest, ReadEventsResponse
from swarm_api.images_pb2 import ImportImageRequest, MeasureStorageRequest, NodeStorage, PruneBuildCacheRequest
from swarm_api.volumes_pb2 import RestoreVolumeRequest
from swarm_manager.dispatcher.sessions import Sessions
from swarm_manager.relay.first_request import split_first
from swarm_manager.rpc.auth import LOCAL_ADMIN

from tests.unit.manager.in_process_manager import RULES, InProcessManager, door_to, handlers_of

EARLY, LATE = {"seconds": 1}, {"seconds": 2}


async def first_warning(rpc: str, request: Message, answer_type: type) -> str:
    manager = InProcessManager()
    door = door_to(handlers_of(manager.store, Sessions(lambda: 0.0), manager.reports))
    (path,) = (path for path in RULES if path.startswith("/swarm.") and path.endswith(f"/{rpc}"))
    async with aclosing(door.stream(LOCAL_ADMIN, path, request.SerializeToString())) as answers:
        return answer_type.FromString(await anext(answers)).warning


@pytest.mark.parametrize(
    ("rpc", "answer_type", "wrong", "remedy", "right"),
    [
        ("ReadEvents", ReadEventsResponse, ReadEventsRequest(until=LATE), "set since", ReadEventsRequest()),
        (
            "ReadEvents",
            ReadEventsResponse,
            ReadEventsRequest(since=LATE, until=EARLY),
            "swap them",
            ReadEventsRequest(since=EARLY, until=LATE),
        ),
        (
            "ReadAudit",
            ReadAuditResponse,
            ReadAuditRequest(since=LATE, until=EARLY),
            "swap them",
            ReadAuditRequest(since=LATE),
        ),
        (
            "Watch",
            WatchMessage,
            WatchRequest(kinds=["OBJECT_KIND_ALERTING"]),
            "no events of OBJECT_KIND_ALERTING;",
            WatchRequest(kinds=["OBJECT_KIND_SERVICE"]),
        ),
        ("MeasureStorage", NodeStorage, MeasureStorageRequest(), "set images", MeasureStorageRequest(images=True)),
        (
            "PruneBuildCache",
            NodeStorage,
            PruneBuildCacheRequest(all=True),
            "set record_ids",
            PruneBuildCacheRequest(record_ids=["a"]),
        ),
    ],
)
async def test_a_request_that_selects_nothing_gets_a_warning(rpc, answer_type, wrong, remedy, right) -> None:
    assert remedy in await first_warning(rpc, wrong, answer_type)
    assert await first_warning(rpc, right, answer_type) == ""


@pytest.mark.parametrize(
    ("head", "payload"),
    [
        (ImportImageRequest(comment="mine"), ImportImageRequest(data=b"files", is_last=True)),
        (RestoreVolumeRequest(volume="db"), RestoreVolumeRequest(chunk={})),
    ],
)
async def test_a_payload_in_the_first_request_comes_before_the_later_ones(head, payload) -> None:
    whole, later = type(head)(), type(head)()
    whole.MergeFrom(head)
    whole.MergeFrom(payload)

    async def requests():
        yield whole
        yield later

    first, others = await split_first(requests(), "data", "is_last", "chunk")
    assert [first, *[request async for request in others]] == [head, payload, later]
