"""Who may read kept logs, and which nodes are asked for them."""

import asyncio

import pytest
from swarm_api.containers_pb2 import LogSelection
from swarm_api.node_kept_logs_pb2 import KeptLogsPart, ListedLog, ListKeptLogsRequest
from swarm_api.objects_pb2 import Task
from swarm_manager.relay.kept_logs import KeptLogFinder
from swarm_manager.relay.service import ContainerRpcs

from tests.unit.manager.test_log_access import first_answer
from tests.unit.manager.test_permitted import door_to, node, person, role, store  # noqa: F401 - a fixture


class Nodes:
    """Workers of which w0 keeps a log of the removed stack shop_old, and lists it whatever it is asked."""

    def __init__(self, state, count):
        self.asked = []
        state.put(*(node(f"w{number}") for number in range(count)))

    async def call(self, node_id, *_):
        self.asked.append(node_id)
        if node_id == "w0":
            log = ListedLog(task_id="abcdefgh", service_id="db", service="shop_old_db", stack="shop_old")
            yield KeptLogsPart(logs=[log], owners=[log.service, log.stack]).SerializeToString()


@pytest.mark.parametrize("named", [{"services": ["shop_old_db"]}, {"tasks": ["abcdef"]}, {"stack": "shop_old"}])
async def test_roles_apply_to_the_stored_name_and_a_read_is_audited(store, named):  # noqa: F811
    records = []

    async def record(texts):
        records.extend(texts)

    store.put(role("looks", "get service,task,stack *"), person("carl", "looks"), person("dora", "deployer@blog"))
    door = door_to({"/swarm.v1.Containers/ReadLogs": ContainerRpcs(store, Nodes(store, 1), record, None).ReadLogs})
    wanted = LogSelection(history={}, **named)
    assert await first_answer(door, "dora", wanted) == "not found"
    assert await first_answer(door, "carl", wanted) != "may"
    assert await first_answer(door, "vera", wanted) == "may"
    assert b"shop_old_db" in records[0]


async def test_of_500_nodes_only_those_that_had_the_service_are_asked_again(store, monkeypatch):  # noqa: F811
    monkeypatch.setattr("swarm_manager.relay.kept_logs._PATIENCE_S", 60)
    nodes = Nodes(store, 500)
    finder = KeptLogFinder(store, nodes)

    async def asked():
        nodes.asked.clear()
        await asyncio.sleep(0)
        found = await finder.find(ListKeptLogsRequest(owners=["shop_old_db"]), has_other_logs=False)
        assert (len(found.logs), found.unasked) == (1, [])
        return set(nodes.asked)

    following = asyncio.create_task(finder.follow())
    assert len(await asked()) >= 500
    assert await asked() == {"w0"}
    store.put(Task(id="later", node_id="w7", service_annotations={"name": "shop_old_db"}))
    async with asyncio.timeout(60):
        while await asked() != {"w0", "w7"}:
            pass
    following.cancel()
