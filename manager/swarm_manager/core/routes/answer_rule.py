"""Whether the new tasks of an update fail a route's requests where the old ones did not.

The rule
    An *error* is an answer of 5xx that a task has given itself. The new release has failed if all of this holds:

    1. Its errors have lasted. Only answers count that came 10 s after the first error and after the task was proven.
       For 502, 503 and 504, which programs also give while they start, it is 30 s. Five good answers in a row begin
       the count again. Nor do the 10 s begin before the rest of the deploy has settled, such as a migration.
    2. At least 10 of the answers that count are errors, and more than half. Requests that are still open count as
       good answers: a WebSocket is logged only when it closes, but its refusal at once.
    3. The old tasks have given at least 10 answers, at most a quarter of them errors, and did not fail at the end.
    4. Two equal releases would differ so much less than once in a million times (Fisher's exact test, one-sided).

    While old tasks serve, or once the new release has worked, only old answers from between the first and the last
    error are compared. Otherwise the last old answers stand in, as with a single replica. Errors from a time when the
    old tasks failed too never count. So an outage that hits both is no difference, also when it is over.

    Requests are not independent, so one client must not decide. A URL that also failed before is left out. A client's
    errors count as one, except on the URLs that the old tasks have served to that same client.

    The release is *in doubt* while its errors could still come to that. Its update then waits.
"""

from collections import Counter
from collections.abc import Sequence
from enum import IntEnum
from math import comb
from typing import NamedTuple

from swarm_manager.core.state.times import SECOND_NS

_GRACE_NS, _GRACE_OF_STARTS_NS = 10 * SECOND_NS, 30 * SECOND_NS
_OF_STARTS = (502, 503, 504)
_GOOD_RUN = 5
_ENOUGH = 10
_MAX_OLD_SHARE = 0.25
_MAX_CHANCE = 1e-6
_BASELINE = 100  # of the last old answers
_ERRORS_FOR_DOUBT = 2
_DOUBT_NS = 10 * SECOND_NS  # after the last error


class Answer(NamedTuple):
    """What a task has answered to one request."""

    at_ns: int
    task_age_ns: int  #: since the task was proven
    client: int  #: a hash, as is the URL
    url: int
    status: int

    @property
    def is_error(self) -> bool:
        """Whether it is a 5xx."""
        return self.status >= 500


class Tally(NamedTuple):
    """Some answers, and how many of them were errors."""

    errors: int = 0
    answers: int = 0


class Standing(IntEnum):
    """What the answers say about the new release. The worst is the greatest."""

    CLEAR = 0  #: also if they say nothing
    IN_DOUBT = 1
    FAILED = 2


class Ruling(NamedTuple):
    """The standing, with the answers that a failure rests on."""

    standing: Standing
    worked_ns: int  #: when the new release last worked or had an excuse; 0 if it never did
    new: Tally = Tally()
    old: Tally = Tally()


def rule_on(
    old: Sequence[Answer],
    new: Sequence[Answer],
    now_ns: int,
    *,
    worked_ns: int,
    old_serves: bool,
    settled_ns: int = 0,
    still_open: int = 0,
) -> Ruling:
    """Compare the answers of both releases, each in the order of time. New ones until `worked_ns` say nothing."""
    broken = _broken_urls(old)
    old = _with_each_once(old, broken)
    new = [answer for answer in new if answer.url not in broken]
    worked_ns = max(worked_ns, _end_of_last_good_run(new))
    new = [answer for answer in new if answer.at_ns > worked_ns]
    errors_ns = [answer.at_ns for answer in new if answer.is_error]
    if not (errors_ns and old):
        return Ruling(Standing.CLEAR, worked_ns)
    if _fails_often(_tally(old[-_BASELINE:])):
        return Ruling(Standing.CLEAR, now_ns)  # for good: the old tasks may be the first to recover

    served = {(answer.client, answer.url) for answer in old if not answer.is_error}
    grace_began_ns = max(errors_ns[0], settled_ns)
    lasting = _tally_by_client([answer for answer in new if _is_past_grace(answer, grace_began_ns)], served, still_open)
    since_ns = errors_ns[0] if old_serves or worked_ns else 0
    baseline = _tally([answer for answer in old if since_ns <= answer.at_ns <= errors_ns[-1]][-_BASELINE:])
    if _is_worse(lasting, baseline) and not _fails_at_end(old):
        return Ruling(Standing.FAILED, worked_ns, lasting, baseline)
    is_recent = now_ns - errors_ns[-1] < _DOUBT_NS
    is_in_doubt = is_recent and _mostly_fails(_tally_by_client(new, served, still_open), _ERRORS_FOR_DOUBT)
    return Ruling(Standing.IN_DOUBT if is_in_doubt else Standing.CLEAR, worked_ns)


def chance_of(new: Tally, old: Tally) -> float:
    """Return how likely the new answers would get at least their number of the errors, if those fell at random."""
    errors, answers = new.errors + old.errors, new.answers + old.answers
    as_bad = range(new.errors, min(errors, new.answers) + 1)
    ways = sum(comb(errors, count) * comb(answers - errors, new.answers - count) for count in as_bad)
    return ways / comb(answers, new.answers)


def _is_worse(new: Tally, old: Tally) -> bool:
    has_baseline = old.answers >= _ENOUGH and not _fails_often(old)
    return has_baseline and _mostly_fails(new, _ENOUGH) and chance_of(new, old) < _MAX_CHANCE


def _mostly_fails(tally: Tally, min_errors: int) -> bool:
    return tally.errors >= min_errors and 2 * tally.errors > tally.answers


def _fails_often(tally: Tally) -> bool:
    return tally.errors > _MAX_OLD_SHARE * tally.answers


def _fails_at_end(old: Sequence[Answer]) -> bool:
    """Say whether an outage may have begun just before the end. A last error tells so if there was no other."""
    is_first_error = old[-1].is_error and _tally(old[-_BASELINE:]).errors == 1
    return is_first_error or all(answer.is_error for answer in old[-2:]) or _fails_often(_tally(old[-_ENOUGH:]))


def _broken_urls(old: Sequence[Answer]) -> set[int]:
    answers = Counter(answer.url for answer in old)
    errors = Counter(answer.url for answer in old if answer.is_error)
    return {url for url, count in errors.items() if _fails_often(Tally(count, answers[url]))}


def _with_each_once(old: Sequence[Answer], urls: set[int]) -> list[Answer]:
    """Keep the last answer for each of these URLs. Without any, an outage on ever new URLs would not show."""
    last = {answer.url: answer for answer in old if answer.url in urls}
    return [answer for answer in old if last.get(answer.url, answer) is answer]


def _end_of_last_good_run(new: Sequence[Answer]) -> int:
    end_ns = length = 0
    for answer in new:
        length = 0 if answer.is_error else length + 1
        if length >= _GOOD_RUN:
            end_ns = answer.at_ns
    return end_ns


def _is_past_grace(answer: Answer, began_ns: int) -> bool:
    grace_ns = _GRACE_OF_STARTS_NS if answer.status in _OF_STARTS else _GRACE_NS
    return min(answer.task_age_ns, answer.at_ns - began_ns) >= grace_ns


def _tally(answers: Sequence[Answer]) -> Tally:
    return Tally(sum(answer.is_error for answer in answers), len(answers))


def _tally_by_client(answers: Sequence[Answer], served: set[tuple[int, int]], still_open: int) -> Tally:
    """Count all errors of a client as one, except on the URLs that were `served` to it."""
    errors = [answer for answer in answers if answer.is_error]
    strangers = [answer.client for answer in errors if (answer.client, answer.url) not in served]
    repeats = len(strangers) - len(set(strangers))
    return Tally(len(errors) - repeats, len(answers) - repeats + still_open)
