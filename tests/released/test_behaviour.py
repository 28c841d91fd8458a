"""The records of behaviour are complete, and the manual names each difference between them.

tests/e2e/test_released_behaviour.py runs the lines.
"""

import pytest
from swarm_api.releases import Release

from testbed.layout import CHECKOUT
from tests.released.behaviour.outcomes import Difference, differences, promised, recorded
from tests.released.behaviour.stories import read_stories
from tests.released.records import releases_with

LAST_RELEASE_WITH_BREAKS = "0.4.0"


def is_justified(difference: Difference) -> bool:
    """Say whether the entry names a wrong result, or the records show that its break was released already."""
    if difference.corrected.strip():
        return True
    shipped = recorded(LAST_RELEASE_WITH_BREAKS)
    return bool(difference.lines) and all(
        Release.of(release) < Release.of(LAST_RELEASE_WITH_BREAKS) and recorded(release)[name] != shipped[name]
        for release in difference.releases
        for name in difference.lines
    )


@pytest.mark.parametrize("release", releases_with("surface.txt"))
def test_a_release_has_recorded_each_line_of_its_time(release):
    stories = [story for story in read_stories() if Release.of(story.since) <= Release.of(release)]
    assert sorted(recorded(release)) == sorted(line.name for story in stories for line in story.lines)


def test_the_releases_agree_except_for_the_listed_differences():
    disputed = {name: outcomes for name, outcomes in promised().items() if len(set(outcomes.values())) != 1}
    assert not disputed


def test_each_listed_difference_is_one():
    outcomes = promised()
    for difference in differences():
        for release in difference.releases:
            for name in difference.lines:
                assert recorded(release)[name] not in outcomes[name].values(), (release, name)


def test_a_difference_without_lines_names_a_test_that_exists():
    for difference in differences():
        if not difference.lines:
            file, _, name = difference.test.partition("::")
            assert f"\ndef {name}(" in (CHECKOUT / file).read_text(), difference.manual


def test_a_break_without_lines_is_not_a_released_one():
    assert not is_justified(Difference(["0.6.0"], "`node ls` has changed", []))


def test_each_new_difference_names_the_wrong_result_that_it_corrects():
    unjustified = [difference.manual for difference in differences() if not is_justified(difference)]
    assert not unjustified, "keep the released behaviour, or say in `corrected` what was wrong with it"


@pytest.mark.parametrize("release", ["0.3.0", LAST_RELEASE_WITH_BREAKS])
@pytest.mark.parametrize("corrected", ["", "The list lacked a node."])
def test_a_new_break_cannot_join_the_released_ones(release, corrected):
    difference = Difference([release], "`node ls` has changed", ["cluster: swarm-cli node ls"], corrected)
    assert is_justified(difference) == bool(corrected)


def test_the_manual_names_each_difference_once():
    pages = [(CHECKOUT / "docs" / name).read_text() for name in ("upgrading.md", "upgrading-older.md")]
    headings = ("\n## Incompatible changes\n", "\n## From 0.6\n")
    sections = [page.partition(heading)[2].partition("\n## ")[0] for page in pages for heading in headings]
    text = " ".join(" ".join(sections).split())
    assert [difference.manual for difference in differences() if text.count(difference.manual) != 1] == []
