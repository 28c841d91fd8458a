"""Everyday command lines exit and act as outcomes.json says."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from testbed.cluster import Testbed
from testbed.swarm import Swarm
from tests.e2e.stories.stories import (
    Story,
    Terminal,
    awaited_effect,
    new_host,
    open_terminal,
    read_stories,
    start_cluster,
)

OUTCOMES = json.loads(Path(__file__).with_name("outcomes.json").read_text())
#: CI has the stories about compose files and their data. `scripts/soak slow` has the others.
IN_CI = ("project", "renames", "orphans", "consent", "with-git", "no-git", "set-aside")


@pytest.fixture(scope="module")
def swarm(testbed: Testbed) -> Swarm:
    return start_cluster(new_host(testbed))


@pytest.fixture
def terminal(testbed: Testbed, story: Story) -> Iterator[Terminal]:
    with open_terminal(testbed, story) as opened:
        yield opened


@pytest.mark.usefixtures("swarm")
@pytest.mark.parametrize(
    "story",
    [
        pytest.param(story, id=story.name, marks=() if story.name in IN_CI else pytest.mark.soak)
        for story in read_stories()
    ],
)
def test_a_story_goes_as_recorded(terminal: Terminal, story: Story) -> None:
    changed = []
    for line in story.lines:
        done = terminal.run(line)
        wanted = OUTCOMES[line.name]
        found = {"exit_code": done.returncode, "effect": awaited_effect(terminal, line, wanted["effect"])}
        if found != wanted:
            changed.append(f"{line.name}\n  wanted: {wanted}\n  found: {found}\n  {done.stderr}")
    assert not changed, "\n".join(changed)
