"""The Readings service: what callers get of the nodes' loads and histories."""

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterator

import grpc
import pytest
from swarm_api.defaults import USAGE_STEP_S
from swarm_api.naming import STACK_LABEL
from swarm_api.node_readings_pb2 import FollowReadingsRequest, ReadingsPart
from swarm_api.objects_pb2 import Service
from swarm_api.readings_pb2 import NodeLoad, NodeLoads, UsageHistory, UsagePoints, WatchUsageHistoryRequest
from swarm_api.types_pb2 import NODE_STATE_DOWN
from swarm_manager.dispatcher.reports import Reports
from swarm_manager.dispatcher.sessions import Sessions
from swarm_manager.errors import LEADERSHIP_LOST, NotLeaderError
from swarm_manager.rpc.auth import USER, Caller
from swarm_manager.rpc.status import StatusError

from tests.unit.manager.in_process_manager import door_to, handlers_of
from tests.unit.manager.stores import MemoryStore, node
from tests.unit.manager.test_containers import task
from tests.unit.manager.test_permitted import person

MEMORY = {"id-of-shop_web": 1, "id-of-shop_db": 10, "id-of-blog_web": 100, "shop_web1w1": 1000, "w1": 10_000}


def service(name: str) -> Service:
    found = Service(id=f"id-of-{name}")
    found.spec.annotations.name = name
    found.spec.annotations.labels[STACK_LABEL] = "shop"
    return found


class Cluster:
    """A leader whose nodes all have the same history."""

    def __init__(self) -> None:
        self.now_s = 0.0
        self.store, self.sessions = MemoryStore(), Sessions(lambda: self.now_s)
        self.sessions.begin(1)
        self.store.put(node("w1"), node("w2"), person("bob", "viewer@shop"), person("alice", "admin"))
        self.store.put(service("shop_web"), service("blog_web"), task("blog_web"))
        for slot in (1, 2):
            limited = task("shop_web", slot)
            limited.spec.resources.limits.memory_bytes = 64
            self.store.put(limited)
        self._door = door_to(handlers_of(self.store, self.sessions, Reports(self.store), self))

    async def call(
        self, node_id: str, method: str, requests: AsyncIterator[bytes], over: asyncio.Event | None = None
    ) -> AsyncGenerator[bytes, None]:
        if node_id == "broken":
            raise StatusError(grpc.StatusCode.INTERNAL, f"{method} has failed.")
        if node_id != "frozen":
            ids, now_s = FollowReadingsRequest.FromString(await anext(requests)).ids, int(time.time())
            points = UsagePoints(millicpus=[0] * 9, memory_bytes=[sum(MEMORY[series_id] for series_id in ids)] * 9)
            yield ReadingsPart(last_step=now_s // USAGE_STEP_S, points=points, now_ms=now_s * 1000).SerializeToString()
        await asyncio.Event().wait()

    def watch(self, user: str, rpc: str, request: bytes = b"") -> AsyncIterator[bytes]:
        caller = Caller(USER, user, fingerprint=f"of {user}", proof=b"a certificate")
        return self._door.stream(caller, f"/swarm.v1.Readings/{rpc}", request)

    async def history(self, user: str, **subject: str) -> UsageHistory:
        request = WatchUsageHistoryRequest(**subject).SerializeToString()
        return UsageHistory.FromString(await anext(self.watch(user, "WatchUsageHistory", request)))

    async def loads(self) -> dict[str, NodeLoad]:
        return dict(NodeLoads.FromString(await anext(self.watch("bob", "WatchNodeLoads"))).loads)


async def test_a_history_has_what_the_caller_may_see_also_from_nodes_that_have_no_task_any_more() -> None:
    cluster = Cluster()
    answers = await asyncio.gather(
        cluster.history("alice", stack="shop"),
        cluster.history("bob", stack="shop"),
        cluster.history("bob", service="shop_web"),
        cluster.history("bob", task="shop_web1w1"),
        cluster.history("bob", node="w1"),
    )
    assert [max(answer.points.memory_bytes) for answer in answers] == [202, 2, 2, 1000, 10_000]
    assert [answer.memory_limit_bytes for answer in answers] == [0, 128, 128, 64, 0]


@pytest.mark.parametrize("subject", [{"service": "blog_web"}, {"task": "blog_web1w1"}, {"stack": "blog"}, {}])
async def test_what_the_caller_may_not_see_is_not_found(subject: dict[str, str]) -> None:
    with pytest.raises(StatusError) as refusal:
        await Cluster().history("bob", **subject)
    assert refusal.value.code is (grpc.StatusCode.NOT_FOUND if subject else grpc.StatusCode.INVALID_ARGUMENT)


async def test_nodes_that_cannot_answer_are_named_and_delay_nothing() -> None:
    cluster, down = Cluster(), node("down")
    down.status.state, down.status.message = NODE_STATE_DOWN, "no heartbeat"
    for absent in (down, node("broken"), node("frozen")):
        cluster.store.put(absent, task("shop_web", 3, node_id=absent.id))
    answer = await cluster.history("bob", service="shop_web")
    assert max(answer.points.memory_bytes) == 2
    assert {missing.name: missing.reason for missing in answer.missing} == {
        "host-down": "The node is down: no heartbeat.",
        "host-frozen": "It has not answered yet.",
        "host-broken": "FollowReadings has failed.",
    }


async def test_a_stack_that_gains_a_service_is_added_up_again() -> None:
    cluster = Cluster()
    cluster.store.put(node("broken"))
    answer = asyncio.create_task(cluster.history("bob", stack="shop"))
    await asyncio.sleep(0)
    cluster.store.put(service("shop_db"))
    assert max((await answer).points.memory_bytes) == 22
    assert not (await answer).missing, "the broken node has none of its tasks"


async def test_loads_vanish_when_they_are_stale_and_end_with_the_leadership() -> None:
    cluster, load = Cluster(), NodeLoad(cpus=4)
    cluster.sessions.note_load(cluster.sessions.open("w1", 1), load)
    cluster.sessions.open("w2", 1)
    assert await cluster.loads() == {"w1": load}
    cluster.now_s = 60
    assert await cluster.loads() == {}
    cluster.sessions.end(NotLeaderError(LEADERSHIP_LOST))
    with pytest.raises(StatusError) as refusal:
        await cluster.loads()
    assert refusal.value.code is grpc.StatusCode.UNAVAILABLE
