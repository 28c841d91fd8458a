"""The commands of the manual run as they are written."""

import shlex

import pytest

from tests import manual
from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long


def commands(page: str) -> list[list[str]]:
    """The lines `swarm-cli ...` of a page's code blocks that name no language, without comments."""
    blocks = [block for block in manual.read(page).split("```")[1::2] if block.startswith("\n")]
    lines = [shlex.split(line, comments=True) for block in blocks for line in block.splitlines()]
    return [words[1:] for words in lines if words[:1] == ["swarm-cli"]]


@pytest.mark.parametrize(
    "page",
    [
        "secure/policies.md",
        "operate/nodes.md",
        "reference/command-line.md",
        "upgrading.md",
        "use/placement.md",
        "use/updates.md",
        "use/networks.md",
        "reference/networks.md",
        "operate/managers.md",
    ],
)
def test_documented_commands_run(page: str, cluster: ServedCluster, swarm: Run) -> None:
    cluster.add_node("n4")
    swarm("service", "create", "-d", "--name", "web", "-p", "80:80", "nginx")
    swarm("service", "update", "-d", "--env-add", "A=1", "web")
    found = commands(page)
    assert found
    for command in found:
        done = swarm(*command)
        assert done.code == 0 or "is up; run" in done.err, (command, done.err)  # `node rm` needs one that is down
