"""A follower answers every read as the leader does. The reads come from the descriptors, so new ones join."""

import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import grpc
import pytest
from google.protobuf.descriptor_pool import Default
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass
from swarm_api.control_pb2 import CreateServiceRequest, GetInfoRequest, GetInfoResponse
from swarm_api.dispatcher_pb2 import HeartbeatRequest
from swarm_api.overview_pb2 import OverviewChange
from swarm_manager.rpc.auth import USER
from swarm_manager.rpc.permissions import Rule, read_rules

from tests.integration.manager.processes import FakeWorker, ManagerProcess, service, wait_for

pytestmark = pytest.mark.integration

_ANSWER_S = 1.5  # a stream without news, and a question to the fake node, end then on both managers
_LIMIT_S = 60


def _is_read(rule: Rule) -> bool:
    writes = rule.has_request_id or rule.confidential  # the latter into the audit log
    return USER in rule.roles and rule.permission.startswith("get ") and not rule.request_streams and not writes


def _request(rule: Rule) -> Message:
    """Ask for the manager's own copy where that is possible, and for the thing that is called `web`."""
    fields = rule.request_type.DESCRIPTOR.fields_by_name
    return rule.request_type(**{name: value for name, value in (("stale", True), ("id", "web")) if name in fields})


def _answer(channel: grpc.Channel, rule: Rule) -> Message | grpc.StatusCode:
    """Return the answer, the first message of a stream, or the code of the error."""
    method = Default().FindMethodByName(rule.path[1:].replace("/", "."))
    parse = GetMessageClass(method.output_type).FromString
    call = channel.unary_stream(rule.path, None, parse)(_request(rule).SerializeToString(), timeout=_ANSWER_S)
    try:
        answer = next(call, grpc.StatusCode.OK)
    except grpc.RpcError as error:
        return error.code()
    finally:
        call.cancel()
    if isinstance(answer, GetInfoResponse):
        answer.ClearField("node_id")  # it names the manager that answers
    if isinstance(answer, OverviewChange):
        answer.cluster.ClearField("manager_id")
    return answer


def _difference(leader: grpc.Channel, follower: grpc.Channel, rule: Rule) -> str:
    """Ask until both agree, since the state may change between two calls. Return the last answers if they never do."""
    deadline = time.monotonic() + _LIMIT_S
    with ThreadPoolExecutor(2) as pool:
        while True:
            expected, found = pool.map(partial(_answer, rule=rule), (leader, follower))
            if found == expected:
                return ""
            if time.monotonic() > deadline:
                return f"{rule.path}\nleader: {expected}\nfollower: {found}"
            time.sleep(0.2)


def _report_a_wrong_clock(worker: FakeWorker) -> None:
    beat = HeartbeatRequest(session_id=worker.session_id)
    beat.sent_at.FromSeconds(int(time.time()) + 5400)
    next(worker.dispatcher.Heartbeat(iter([beat]), timeout=30))


def test_a_follower_answers_every_read_as_the_leader_does(managers: list[ManagerProcess]) -> None:
    leader, follower, _ = managers
    leader.control.CreateService(CreateServiceRequest(spec=service("web")), timeout=30)
    worker = FakeWorker(leader, leader.tokens()["worker"])
    worker.open(leader)
    _report_a_wrong_clock(worker)  # only the leader gets heartbeats
    worker.stream.cancel()
    wait_for("the warning", lambda: "Its clock is" in str(follower.control.GetInfo(GetInfoRequest(stale=True))))

    reads = list(filter(_is_read, read_rules().values()))
    compare = partial(_difference, leader.channel(leader.admin), follower.channel(leader.admin))
    with ThreadPoolExecutor(8) as pool:
        differences = list(filter(None, pool.map(compare, reads)))

    assert len(reads) > 40
    assert not differences, "\n".join(differences)
