"""Streams of events and audit records that begin with the latest few."""

import json

from swarm_api.audit_pb2 import ReadAuditRequest
from swarm_api.control_pb2 import CreateGroupRequest
from swarm_api.events_pb2 import ClusterEvent, ReadEventsRequest
from swarm_manager.control.audit import AuditRpcs
from swarm_manager.control.events import EventRpcs
from swarm_manager.rpc.auth import LOCAL_ADMIN, set_caller

from tests.unit.manager.in_process_manager import InProcessManager
from tests.unit.manager.test_events import read, write
from tests.unit.manager.test_watch import Log, Manager


async def test_the_latest_events_that_match_come_first_and_then_the_news() -> None:
    set_caller(LOCAL_ADMIN, "ReadEvents")
    log = Log()
    manager = Manager(log)
    write(log, *"abcde")
    manager.apply()
    request = ReadEventsRequest(tail=2)
    request.filter.names.extend("abdf")
    stream = EventRpcs(manager.store).ReadEvents(request)
    assert [event.name for event in (await anext(stream)).events] == ["b", "d"]
    write(log, "f")
    manager.apply()
    assert await read(stream, 1) == (6, ["f"])

    request.filter.min_severity = ClusterEvent.SEVERITY_WARNING
    assert not (await anext(EventRpcs(manager.store).ReadEvents(request))).events


async def test_the_tail_of_the_audit_log_is_sent_once() -> None:
    manager = InProcessManager()
    for name in "abc":
        request = CreateGroupRequest()
        request.spec.annotations.name = name
        await manager.call("/swarm.v1.Control/CreateGroup", LOCAL_ADMIN, request.SerializeToString())
    (answer,) = [answer async for answer in AuditRpcs(manager.store).ReadAudit(ReadAuditRequest(tail=2))]
    assert [json.loads(line)["objects"][0]["name"] for line in answer.lines] == ["b", "c"]
