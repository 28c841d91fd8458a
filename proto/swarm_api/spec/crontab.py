"""Cron schedules: five fields as in crontab(5), or a name such as @daily, evaluated in a time zone.

No clock is read. Changes of the clocks count as in Debian's cron: a fixed time that is skipped comes when the gap ends,
and one that is repeated comes once. A schedule whose minute or hour begins with `*` follows the clock as it is.
"""

import re
from bisect import bisect_right
from datetime import UTC, datetime, tzinfo
from typing import NewType

from cronsim import CronSim, CronSimError

_NAMED = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}
_FIELDS = {"minute": "0 to 59", "hour": "0 to 23", "day": "1 to 31", "month": "1 to 12", "weekday": "0 to 7"}
_WORD = re.compile(r"\*|[0-9]{1,4}|[a-z]{3}")  # cronsim also knows `L` and `#`, which crontab(5) does not
_QUARTER_S = 15 * 60

#: The five fields of a valid schedule.
Crontab = NewType("Crontab", str)


class CrontabError(ValueError):
    """The expression cannot be parsed, or never matches; the text says why."""


class _Matches(CronSim):
    """Seeks the hour in quarters, for zones whose clocks do not change on the hour, or not by an hour.

    In whole hours, cronsim misses times on Lord Howe Island, and never ends on the Chatham Islands.
    """

    def advance_hour(self) -> bool:
        if self.dt.hour in self.hours:
            return False
        self.tick(seconds=_QUARTER_S - (self.dt.minute * 60 + self.dt.second) % _QUARTER_S)
        return True


def parse_crontab(expression: str) -> Crontab:
    """Parse an expression; CrontabError when it is invalid or never matches."""
    text = _NAMED.get(expression.strip().lower(), expression)
    words = text.lower().split()
    if len(words) != len(_FIELDS):
        raise CrontabError(
            f"{expression!r} is not a cron schedule: write minute, hour, day, month and weekday, such as '*/5 * * * *'."
        )
    fields = dict(zip(_FIELDS, words, strict=True))
    for field, parts in fields.items():
        for part in dict.fromkeys(parts.split(",")):
            _check_part(field, part)
    if not _is_valid(fields):
        raise CrontabError(f"{expression!r} never matches: none of its months has a day {fields['day']}.")
    return Crontab(" ".join(words))


def _check_part(field: str, part: str) -> None:
    """Say what is wrong in one item of a field's list, because cronsim names only the field."""
    for word in re.split("[-/]", part):
        if not _WORD.fullmatch(word) or not _is_valid({field: word}):
            raise CrontabError(f"The {field} field has {word or part!r}; it takes numbers from {_FIELDS[field]}.")
    if not _is_valid({field: part}):
        raise CrontabError(
            f"The {field} field has {part!r}; write a range that does not end before it begins, such as 1-5, or a "
            "step of at least 1, such as */2."
        )


def _is_valid(fields: dict[str, str]) -> bool:
    """Return whether cronsim takes these fields, with `*` for the others."""
    try:
        CronSim(" ".join(fields.get(field, "*") for field in _FIELDS), datetime.fromtimestamp(0, UTC))
    except CronSimError:
        return False
    return True


def next_after(table: Crontab, after_s: int, zone: tzinfo) -> int | None:
    """Return the first match after `after_s`, in Unix seconds, or None if there is none within 50 years."""
    matches_s = (int(match.timestamp()) for match in _Matches(table, datetime.fromtimestamp(after_s, zone)))
    # In the second pass of a repeated hour, cronsim begins with the fixed times of the first.
    return next((match_s for match_s in matches_s if match_s > after_s), None)


def last_until(table: Crontab, until_s: int, after_s: int, zone: tzinfo) -> int | None:
    """Return the last match after `after_s` and up to `until_s`, in Unix seconds, or None if there is none."""

    def is_last_reached(moment_s: int) -> bool:
        next_s = next_after(table, moment_s, zone)
        return next_s is None or next_s > until_s

    # Searching backwards, cronsim would miss those same times.
    passed_s = bisect_right(range(after_s, until_s), False, key=is_last_reached)
    return after_s + passed_s if passed_s else None
