"""`scripts/soak applications` finds what the cluster alone loses, and goes on after it."""

from dataclasses import dataclass, field
from types import SimpleNamespace

from tests.e2e.applications.figures import Figures
from tests.e2e.applications.judges import Application, Datum
from tests.e2e.applications.mounted_files import Access, faults
from tests.e2e.applications.outside import Unauthorized
from tests.e2e.applications.play import Play


@dataclass
class Notebook:
    """A side, and its one project."""

    name: str
    marks: set[str] = field(default_factory=set)
    release: int = 1
    is_open: bool = False
    outside = SimpleNamespace(registry=SimpleNamespace(address=""), host=SimpleNamespace(address=""))

    @property
    def side(self):
        return self

    def project(self, *_):
        return self

    def command(self, *_):
        pass

    def http(self, *_):
        if not self.is_open:
            raise Unauthorized

    def releases(self):
        return {"web": self.release}


class Notes(Application):
    name, images, kinds = "notes", (), ("note",)
    private_page = (80, "/admin")

    def write(self, project, mark):
        project.marks.add(mark)

    def read(self, project):
        return {Datum("note", mark) for mark in project.marks}


def quiet(play: Play) -> None:
    pass


def played(day) -> Figures:
    figures = Figures()
    Play([Notebook("compose"), Notebook("cluster")], [Notes()], {}, 1, figures).run([quiet, quiet, day, quiet])
    return figures


def test_a_loss_is_counted_and_told_once():
    figures = played(lambda play: play.sides[1].marks.clear())
    assert len(figures.findings) == 1
    assert "data lost or hidden: 2 of the 3 that compose kept" in figures.report()


def test_what_compose_loses_too_is_no_finding():
    assert played(lambda play: [side.marks.clear() for side in play.sides]).findings == []


def test_another_image_than_under_compose_is_a_finding():
    (finding,) = played(lambda play: setattr(play.sides[1], "release", 2)).findings
    assert "runs the releases" in finding


def test_an_opened_page_is_one_finding():
    (finding,) = played(lambda play: setattr(play.sides[1], "is_open", True)).findings
    assert "notes on cluster: its private page answers without a login" in finding


def test_a_deploy_may_only_add_its_file_with_the_owner_of_the_folder():
    anns, bobs = Access("1000:1000", "755"), Access("1001:1001", "755")
    before = {"/app": anns, "/app/rules": anns}
    assert list(faults(before, before | {"/app/new": anns}, "/app/new")) == []
    assert list(faults(before, before, "/app/new")) == ["/app/new has not arrived"]
    assert list(faults(before, {"/app": bobs, "/app/new": bobs}, "/app/new")) == [
        "/app went from 1000:1000 755 to 1001:1001 755",
        "/app/rules has gone",
        "/app/new belongs to 1001:1001, not to 1000:1000",
    ]
