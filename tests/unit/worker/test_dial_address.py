"""Where a node connects to its own manager."""

import pytest
from swarm_api.naming import ROLE_MANAGER
from swarm_api.node_file import NodeFile
from swarm_worker.node.addresses import dial_address


@pytest.mark.parametrize(
    ("advertised", "listens_at", "dialled"),
    [
        ("203.0.113.1:3377", "0.0.0.0:2377", "127.0.0.1:2377"),
        ("203.0.113.1:2377", "[::]:2377", "[::1]:2377"),
        ("203.0.113.1:2377", "10.0.0.1:2377", "10.0.0.1:2377"),
        ("203.0.113.1:2377", "", "203.0.113.1:2377"),
        ("127.0.0.2:2377", "0.0.0.0:2377", "127.0.0.2:2377"),
    ],
)
def test_only_its_own_forwarded_address_is_replaced(advertised: str, listens_at: str, dialled: str) -> None:
    node = NodeFile("n1", "cluster", ROLE_MANAGER, advertised, listens_at)
    assert dial_address(node, advertised) == dialled
    assert dial_address(node, "203.0.113.2:2377") == "203.0.113.2:2377"
