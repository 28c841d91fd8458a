"""A unified diff of two texts, with a bound on its work: difflib alone takes seconds for lines that repeat."""

from collections.abc import Iterator
from difflib import Match, SequenceMatcher

_MAX_LINES = 10_000
_MAX_STEPS = 200_000


class _BoundedMatcher(SequenceMatcher[str]):
    """Finds no more common lines once its steps are used up.  The diff is then longer, but still right."""

    b2j: dict[str, list[int]]

    def __init__(self, before: list[str], after: list[str]) -> None:
        super().__init__(None, before, after)
        self._before, self._steps_left = before, _MAX_STEPS

    def find_longest_match(self, alo: int = 0, ahi: int | None = None, blo: int = 0, bhi: int | None = None) -> Match:
        self._steps_left -= sum(1 + len(self.b2j.get(line, ())) for line in self._before[alo:ahi])
        return Match(alo, blo, 0) if self._steps_left < 0 else super().find_longest_match(alo, ahi, blo, bhi)


def line_diff(old: str, new: str) -> Iterator[str]:
    """Yield the lines of the diff, without its header."""
    before, after = old.splitlines(), new.splitlines()
    if before == after:
        return
    if max(len(before), len(after)) > _MAX_LINES:
        yield f"@@ Files of more than {_MAX_LINES} lines are not compared. @@"
        return
    for hunk in _BoundedMatcher(before, after).get_grouped_opcodes():
        yield f"@@ line {hunk[0][3] + 1} @@"
        for action, old_start, old_end, new_start, new_end in hunk:
            if action == "equal":
                yield from (f" {line}" for line in before[old_start:old_end])
            else:
                yield from (f"-{line}" for line in before[old_start:old_end])
                yield from (f"+{line}" for line in after[new_start:new_end])
