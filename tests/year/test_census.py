"""What the census counts as an entry of a table."""

from types import SimpleNamespace

from swarm_manager.core.state.snapshot import NodeLoad

from tests.year import census


def _entries(loads):
    figures = census.of_memory(SimpleNamespace(state=SimpleNamespace(loads=loads)))
    return figures["SimpleNamespace.loads"]


async def test_a_node_with_tasks_is_one_entry_however_many_fields_its_load_has():
    assert _entries({"n1": NodeLoad(tasks=1), "n2": NodeLoad(tasks=2)}) == 2


async def test_a_table_inside_a_record_is_counted():
    assert _entries({"n1": NodeLoad(generic=(("gpu", 1),))}) > _entries({"n1": NodeLoad()})
