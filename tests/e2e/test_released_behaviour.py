"""Everyday command lines exit and act as they did in each release (tests/released/behaviour)."""

from collections.abc import Iterator

import pytest

from testbed.cluster import Testbed
from testbed.swarm import Swarm
from tests.released.behaviour.outcomes import Outcome, promised
from tests.released.behaviour.stories import (
    Story,
    Terminal,
    awaited_effect,
    new_host,
    open_terminal,
    read_stories,
    start_cluster,
)


@pytest.fixture(scope="module")
def swarm(testbed: Testbed) -> Swarm:
    return start_cluster(new_host(testbed))


@pytest.fixture
def terminal(testbed: Testbed, story: Story) -> Iterator[Terminal]:
    with open_terminal(testbed, story) as opened:
        yield opened


@pytest.mark.usefixtures("swarm")
@pytest.mark.parametrize("story", read_stories(), ids=lambda story: story.name)
def test_a_story_goes_as_recorded(terminal: Terminal, story: Story) -> None:
    outcomes = promised()
    changed = []
    for line in story.lines:
        done = terminal.run(line)
        by_release = outcomes[line.name]
        (wanted,) = set(by_release.values())
        found = Outcome(done.returncode, awaited_effect(terminal, line, wanted.effect))
        if found != wanted:
            changed.append(f"{line.name}\n  in {', '.join(by_release)}: {wanted}\n  now: {found}\n  {done.stderr}")
    assert not changed, "\n".join(changed)
