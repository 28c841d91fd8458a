"""A task of a global service is named by its node's name wherever people read it, and never by the node's id."""

from pathlib import Path

import pytest

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long

FILE = """\
name: shop
services:
  agent: {image: "agent:1", deploy: {mode: global}, volumes: ["data:/data"]}
volumes:
  data: {}
"""


@pytest.mark.parametrize(
    "command",
    [
        "ps",
        "pause",
        "unpause",
        "kill -s HUP",
        "task inspect agent.alpha --format {{.Name}}",
        "task inspect shop_agent.alpah",
        "network inspect shop_default",
        "volume rm shop_data",
        "node drain alpha --wait --timeout 0.1",
    ],
)
def test_it_has_the_name_of_its_node(
    cluster: ServedCluster, swarm: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("compose.yaml").write_text(FILE)
    node = cluster.node("n1")
    node.spec.annotations.name = "alpha"  # its id stays n1
    cluster.put(node)
    assert swarm("up", "-d").code == 0
    cluster.freeze_node("n1")
    done = swarm(*command.split())
    assert "shop_agent.alpha" in done.out + done.err
    assert "shop_agent.n1" not in done.out + done.err
