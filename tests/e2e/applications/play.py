"""Plays one seed's days on both sides at once, and compares the sides after each day."""

import contextlib
import http.client
import random
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import TypeVar

from testbed.errors import NotReached, TestbedError
from testbed.images.installed import InstalledImage
from tests.e2e.applications.figures import Figures
from tests.e2e.applications.judges import Application, Datum
from tests.e2e.applications.outside import Refused
from tests.e2e.applications.sides import Cluster, Project, Side

DEADLINE_S = 180
NOT_WORKING = (Refused, TestbedError, OSError, http.client.HTTPException, ValueError)

T = TypeVar("T")


@dataclass(eq=False)
class Copy:
    """An application on one side."""

    application: Application
    project: Project
    data: set[Datum] = field(default_factory=set)  # as it last showed them
    is_broken: bool = False


class Play:
    """A finding ends nothing. Only an application that no longer works leaves the play, on both sides."""

    def __init__(
        self,
        sides: Sequence[Side],
        applications: Iterable[Application],
        images: Mapping[str, InstalledImage],
        seed: int,
        figures: Figures,
    ) -> None:
        self.sides = sides
        self.cluster = next((side for side in sides if isinstance(side, Cluster)), None)
        self.outside = sides[0].outside
        self.seed = seed
        self.chance = random.Random(seed)
        self.figures = figures
        self.day = ""
        self._repository = f"seed-{seed}"  # no engine has an earlier seed's image under the same name
        variables = {
            "REGISTRY": f"{self.outside.registry.address}/{self._repository}",
            "EXPORTER": self.outside.host.address,
        }
        self._all = [
            Copy(application, side.project(application.source, f"{application.name}{seed}", variables))
            for application in applications
            for side in sides
        ]
        self._images = {name: images[name] for copy in self._all for name in copy.application.images}
        self._other_images: set[str] = set()
        self.copies = list(self._all)

    def run(self, days: Sequence[Callable[["Play"], None]]) -> None:
        """After each day, compare what both sides still have, and then write more."""
        for day in days:
            began = time.monotonic()
            self.day = day.__name__
            day(self)
            self.each(self._read)
            self._compare()
            self.each(self._visit_as_stranger)
            self._write()
            print(f"seed {self.seed}, {self.day}: {time.monotonic() - began:.0f} s", flush=True)
        self._clear()

    def each(self, work: Callable[[Copy], object], copies: Sequence[Copy] | None = None) -> None:
        """Do the work for all copies at once. A failure is a finding."""

        def attempt(copy: Copy) -> None:
            with self.noting(f"{copy.application.name} on {copy.project.side.name}"):
                work(copy)

        at_once(attempt, self.copies if copies is None else copies)

    @contextlib.contextmanager
    def noting(self, subject: str) -> Iterator[None]:
        """Make a finding of a failure."""
        try:
            yield
        except NOT_WORKING as error:
            self.note(f"{subject}: {error}")

    def note(self, finding: str) -> None:
        self.figures.findings.append(f"seed {self.seed}, {self.day}: {finding}")
        print(self.figures.findings[-1], flush=True)

    def release(self) -> int:
        """Move all tags in the registry to a new release, and return its number."""
        return self.outside.release({f"{self._repository}/{name}": image for name, image in self._images.items()})

    def pairs(self) -> list[list[Copy]]:
        """Return the copies of each application that still plays, the oracle's first."""
        return [self.copies[first : first + len(self.sides)] for first in range(0, len(self.copies), len(self.sides))]

    def insist(self, copy: Copy, work: Callable[[Project], T]) -> T:
        """Repeat the work until the application does it. If it never does, the copy is broken."""
        deadline = time.monotonic() + DEADLINE_S
        while True:
            try:
                return work(copy.project)
            except NOT_WORKING as error:
                if copy.is_broken or time.monotonic() > deadline:
                    copy.is_broken = True
                    raise NotReached(f"it does not work: {error}") from error
            time.sleep(1)

    def _clear(self) -> None:
        """Leave the hosts to the next seed."""
        self.day = "the end"
        self.each(lambda copy: copy.project.command("down", "--volumes", "--timeout", "0"), self._all)
        if self.cluster:
            with self.noting("the remaining volumes"):
                self.cluster.remove_volumes()

    def _read(self, copy: Copy) -> None:
        copy.data = set()
        copy.data = self.insist(copy, copy.application.read)

    def _visit_as_stranger(self, copy: Copy) -> None:
        page = self.seed, copy.application.name, copy.project.side.name
        if page not in self.figures.opened and self.insist(copy, copy.application.admits_strangers):
            self.figures.opened.add(page)
            raise Refused("its private page answers without a login")

    def _write(self) -> None:
        mark = f"{self.day.replace('_', '')}{self.chance.randrange(10**6)}"

        def write(copy: Copy) -> None:
            def check(project: Project) -> None:
                copy.data = copy.application.read(project)
                if lacking := [kind for kind in copy.application.kinds if Datum(kind, mark) not in copy.data]:
                    raise Refused(f"it does not show its new {' and '.join(lacking)}")

            self.insist(copy, lambda project: copy.application.write(project, mark))
            self.insist(copy, check)

        self.outside.exported_mark = mark
        self.each(write)
        self.outside.exported_mark = ""
        self._drop_broken()

    def _compare(self) -> None:
        for oracle, *others in self.pairs():
            name = oracle.application.name
            self.figures.kept_by_compose |= {(self.seed, name, datum) for datum in oracle.data}
            for ours in others:
                self._compare_data(name, oracle.data, ours.data)
                if not (oracle.is_broken or ours.is_broken):
                    with self.noting(name):
                        self._compare_images(name, oracle.project.releases(), ours.project.releases())
        self._drop_broken()

    def _compare_data(self, name: str, owed: set[Datum], shown: set[Datum]) -> None:
        missing = {(self.seed, name, datum) for datum in owed - shown} - self.figures.lost
        self.figures.lost |= missing
        for kind in sorted({datum.kind for *_, datum in missing}):
            marks = sorted(datum.mark for *_, datum in missing if datum.kind == kind)
            self.note(f"{name} lacks {len(marks)} of the kind '{kind}' that compose has: {' '.join(marks[:5])}")

    def _compare_images(self, name: str, owed: Mapping[str, int], running: Mapping[str, int]) -> None:
        difference = f"{name} runs the releases {sorted(running.items())}, and under compose {sorted(owed.items())}"
        if running != owed and difference not in self._other_images:
            self._other_images.add(difference)
            self.note(difference)

    def _drop_broken(self) -> None:
        self.copies = [copy for pair in self.pairs() if not any(copy.is_broken for copy in pair) for copy in pair]


def at_once(work: Callable[[T], object], items: Sequence[T]) -> None:
    with ThreadPoolExecutor(max(len(items), 1)) as pool:
        list(pool.map(work, items))
