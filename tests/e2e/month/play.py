"""What the steps of a month share: releases, the windows in which requests may fail, and the judgement."""

import contextlib
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from tests.e2e.month.premises import SITE, Premises
from tests.e2e.month.visitors import Answer, Failure, Visitors, Write


@dataclass(frozen=True)
class Announcement:
    """A time in which the page says that requests fail, and the answers that it allows."""

    began_at: float
    ended_at: float
    allows: Callable[[Answer], bool]

    def excuses(self, failure: Failure) -> bool:
        overlaps = failure.began_at <= self.ended_at and failure.ended_at >= self.began_at
        return overlaps and self.allows(failure.answer)


class Month:
    def __init__(self, premises: Premises) -> None:
        self.premises = premises
        self.visitors = Visitors(premises.browser, SITE)
        self.releases = 0
        self.serving = 0  # the latest release that worked
        self.request_ids: dict[str, str] = {}  # of the first day's slow and failed requests
        self.report: list[str] = []
        self._announcements: list[Announcement] = []

    def play(self, step: Callable[["Month"], None]) -> None:
        """Do a step under traffic, and judge it."""
        print(f"\n=== {time.strftime('%X')} {step.__name__}", flush=True)
        visitors = self.visitors
        began, earlier_requests, earlier_failures = time.monotonic(), visitors.requests, len(visitors.failures)
        step(self)
        self.let_visitors_come()
        failures = visitors.failures[earlier_failures:]
        statuses = dict(Counter(failure.answer.status for failure in failures))
        requests = visitors.requests - earlier_requests
        self.report.append(
            f"{step.__name__}: {time.monotonic() - began:.0f} s, {requests} requests, failed: {statuses}"
        )
        print(self.report[-1], flush=True)
        self.assert_nothing_lost()
        self.assert_announced(failures)

    def commit(self, fault: str = "", branch: str = "main") -> int:
        """Push a new release, and return its number."""
        self.releases += 1
        git = self.premises.git
        (git.work / "notes/release.py").write_text(f"NUMBER = {self.releases}\nFAULT = {fault!r}\n")
        git.git("add", "--all")
        git.git("commit", "--quiet", "--message", f"Release {self.releases}")
        git.git("push", "--quiet", git.repository, f"HEAD:refs/heads/{branch}")
        return self.releases

    def release(self) -> None:
        """Deploy a good release by the script."""
        self.serving = self.commit()
        self.premises.run("sh -e deploy.sh")
        self.assert_serving()

    def assert_serving(self) -> None:
        answers = [self.premises.browser.ask(SITE) for _ in range(12)]
        assert [answer for answer in answers if answer.status != 200] == []
        assert {answer.field("release") for answer in answers} == {self.serving}

    def let_visitors_come(self, requests: int = 20) -> None:
        wanted = self.visitors.requests + requests
        self.premises.wait(lambda: self.visitors.requests >= wanted, f"{requests} requests")

    @contextlib.contextmanager
    def announced(self, allows: Callable[[Answer], bool]) -> Iterator[None]:
        began = time.time()
        yield
        self._announcements.append(Announcement(began, time.time(), allows))

    def is_maintenance_page(self, answer: Answer) -> bool:
        return answer.status == 503 and answer.body == (self.premises.git.work / "maintenance.html").read_bytes()

    def missing(self, writes: list[Write], stack: str = "notes") -> tuple[list[Write], list[Write]]:
        """Return the writes whose row PostgreSQL lacks, and those whose bytes the volume lacks."""
        rows, uploads = self.premises.rows(stack), self.premises.uploads(stack)
        names = {write: write.url.removeprefix("/media/") for write in writes}
        without_row = [write for write in writes if rows.get(write.text) != names[write]]
        without_file = [write for write in writes if write.url and uploads.get(names[write]) != write.digest]
        return without_row, without_file

    def assert_nothing_lost(self) -> None:
        assert self.missing(list(self.visitors.writes)) == ([], [])

    def assert_announced(self, failures: list[Failure]) -> None:
        announcements = self._announcements
        surprises = [failure for failure in failures if not any(known.excuses(failure) for known in announcements)]
        assert not surprises, "requests failed unannounced:\n" + "\n".join(map(str, surprises))
