"""`WatchUsage` on a manager: which nodes are asked, and what the caller gets to see of their answers."""

from collections.abc import AsyncGenerator, AsyncIterator

import grpc
import pytest
from swarm_api.containers_pb2 import ContainerUsage, NodeUsage, WatchUsageRequest
from swarm_api.types_pb2 import NodeState, TaskState
from swarm_manager.relay.service import ContainerRpcs
from swarm_manager.rpc.auth import USER, Caller
from swarm_manager.rpc.status import StatusError
from swarm_worker.manager_link import tunnels as node_side

from tests.unit.manager.in_process_manager import door_to
from tests.unit.manager.stores import node
from tests.unit.manager.test_containers import task
from tests.unit.manager.test_permitted import person
from tests.unit.test_tunnels import Link, linked

USAGE = "/swarm.v1.Containers/WatchUsage"


class Cluster:
    """A node with the containers of two teams, and who looks at them."""

    def __init__(self, link: Link) -> None:
        self.link = link
        link.worker = node_side.Tunnels(grpc.aio.insecure_channel, self._answer)
        link.store.put(task("shop_web"), task("shop_web", 2), task("blog_web"))
        link.store.put(person("bob", "viewer@shop"), person("alice", "admin"))
        rpcs = ContainerRpcs(link.store, link.tunnels, None, None)  # type: ignore[arg-type]  # records nothing
        self.door = door_to({USAGE: rpcs.WatchUsage})

    async def _answer(self, rpc: str, requests: AsyncIterator[bytes]) -> AsyncGenerator[bytes, None]:
        assert rpc == "WatchUsage"
        request = WatchUsageRequest.FromString(await anext(requests))
        ids = [*self.link.store.snapshot.tasks, "a-task-that-the-manager-forgot"]
        while True:
            yield NodeUsage(containers=[ContainerUsage(task_id=one) for one in ids]).SerializeToString()
            if not request.HasField("period"):
                return

    async def watch(self, who: str, *names: str, period_s: float = 0) -> AsyncGenerator[NodeUsage, None]:
        request = WatchUsageRequest(names=names)
        if period_s:
            request.period.FromMilliseconds(int(period_s * 1000))
        caller = Caller(USER, who, fingerprint=f"of {who}", proof=b"a certificate")

        async for answer in self.door.stream(caller, USAGE, request.SerializeToString()):
            yield NodeUsage.FromString(answer)

    async def once(self, who: str, *names: str) -> list[set[str]]:
        return [{one.task_id for one in answer.containers} async for answer in self.watch(who, *names)]


async def test_each_sees_the_tasks_that_were_asked_for_and_may_be_seen() -> None:
    async with linked() as link:
        cluster = Cluster(link)
        web = {"shop_web1w1", "shop_web2w1"}
        assert await cluster.once("alice") == [web | {"blog_web1w1"}]
        assert await cluster.once("bob") == [web]
        assert await cluster.once("alice", "shop_web2w1", "blog_web1w1") == [{"shop_web2w1", "blog_web1w1"}]
        assert await cluster.once("bob", "w1") == [web]
        with pytest.raises(StatusError, match="There is no service, node or task 'blog_web1w1'"):
            await cluster.once("bob", "blog_web1w1")


@pytest.mark.long
async def test_a_node_that_cannot_be_asked_is_named_while_others_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("swarm_manager.dispatcher.tunnels.OPEN_TIMEOUT_S", 0.1)
    async with linked() as link:
        cluster = Cluster(link)
        link.store.put(node("w2"), task("shop_web", 3, node_id="w2"))  # its tunnels never come: the link is that of w1
        answers = {answer.node_id: answer async for answer in cluster.watch("alice", "shop_web1w1", "shop_web3w2")}
        assert [one.task_id for one in answers["w1"].containers] == ["shop_web1w1"]
        assert answers["w2"].node == "host-w2"
        assert answers["w2"].problem.endswith(".")


@pytest.mark.long
async def test_with_a_period_a_node_that_gets_a_task_later_is_asked_too(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("swarm_manager.dispatcher.tunnels.OPEN_TIMEOUT_S", 0.1)
    monkeypatch.setattr("swarm_manager.relay.usage.POLL_INTERVAL_S", 0.01)
    async with linked() as link:
        answers = Cluster(link).watch("alice", period_s=0.5)
        assert (await anext(answers)).node_id == "w1"
        link.store.put(node("w2"), task("blog_web", 2, node_id="w2"))
        async for answer in answers:
            if answer.node_id == "w2":
                break
        await answers.aclose()


async def test_a_period_that_would_keep_nodes_busy_is_refused() -> None:
    async with linked() as link:
        with pytest.raises(StatusError, match=r"period must be from 0\.5 to 3600 s, not 0\.1 s"):
            await anext(Cluster(link).watch("alice", period_s=0.1))


async def test_nodes_answer_together_and_one_that_is_down_says_so_at_once() -> None:
    async with linked() as link:
        cluster = Cluster(link)
        down = node("w2")
        down.status.state, down.status.message = NodeState.NODE_STATE_DOWN, "no heartbeat"
        link.store.put(down, task("shop_web", 3, node_id="w2"))
        answers = {answer.node_id: answer async for answer in cluster.watch("alice")}
        assert answers["w2"].problem == "The node is down: no heartbeat."
        assert len(answers["w1"].containers) == 3
        replaced = task("shop_web", 3, node_id="w2")
        replaced.desired_state = TaskState.TASK_STATE_SHUTDOWN
        link.store.put(replaced)
        assert [answer.node_id async for answer in cluster.watch("alice")] == ["w1"]
