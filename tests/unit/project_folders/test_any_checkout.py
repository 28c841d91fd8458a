"""Three checkouts deploy in turn while containers write, with rollbacks and `down`. A model of the rule judges."""

import random
import re
from contextlib import closing, suppress

import pytest
from swarm_api.client.errors import ClientError

from tests.sampling import sampled
from tests.unit.project_folders.world import DATABASE, World, bind, files_in, make_large

pytestmark = pytest.mark.long

CODE = ("main", "page", "lib/util")
IGNORED = ("local", "db", "data/rows", "data/index", "data/conf/rules")
UPLOADS = ("upload", "lib/upload", "data/upload")
PARTS = sorted({part for path in (*CODE, *IGNORED, *UPLOADS) for part in path.split("/")})
#: Names that look like code, settings, data and caches.
NAMES = (
    "a.py",
    "b.html",
    "c.conf",
    "d.yaml",
    "e.txt",
    "f.pdf",
    "g.db",
    "h.pid",
    "i.pyc",
    "j.log",
    ".cache",
    ".vite",
    "k",
)


class Model:
    """The table of docs/reference/project-files.md, as far as it says what a file must be."""

    def __init__(self, *, has_git):
        self.has_git = has_git
        self.written = {}  # None: a container has deleted it
        self.overwritten = {}  # what the latest overwrite has set aside, until a container writes one of these paths

    def note_write(self, change):
        self.written |= change
        if change.keys() & self.overwritten.keys():
            self.overwritten = {}

    def note_rollback(self, before, after):
        """The release from before an overwrite brings back all that was set aside."""
        if all(before.get(path) != text == after.get(path) for path, text in self.overwritten.items()):
            self.written |= self.overwritten
            self.overwritten = {}

    def check_written(self, files):
        if self.has_git and "db" in files:
            self.written.setdefault("db", files["db"])
        assert {path: files.get(path) for path in self.written} == self.written

    def check_refusal(self, checkout, before, refusal):
        """A refusal names only what both sides may have changed."""
        named = named_in(refusal)
        assert named
        assert named <= self.written.keys()
        assert all(checkout.get(path) != before.get(path) for path in named)

    def check_deploy(self, checkout, before, after, deleted):
        """`deleted` has the ignored files that the only checkout has sent, and lacks now."""
        is_data_written = any(path.startswith("data/") for path in self.written)
        has_data = any(path.startswith("data/") for path in checkout)
        for path in {*checkout, *before} - self.written.keys():
            if path in checkout:
                assert after.get(path) == checkout[path], path
            elif self.has_git and path in deleted and (has_data or not path.startswith("data/")):
                assert path not in after, path
            elif path.startswith("data/") and is_data_written and (self.has_git or not has_data):
                assert after.get(path) == before[path] or not self._has_written_files(), path
            elif self.has_git and (path in CODE or (path.startswith("data/") and has_data)):
                assert path not in after, path
            elif self.has_git:
                assert after.get(path) == before[path], path

    def _has_written_files(self):
        return self.has_git or any(text for path, text in self.written.items() if path.startswith("data/"))


class Story:
    """What happens depends on the seed alone. Only the disks have the files under their `names`."""

    def __init__(self, world, seed, names):
        self.world, self.chance = world, random.Random(seed)
        self.names, self.roles = names, {name: role for role, name in names.items()}
        self.model = Model(has_git=seed % 3 > 0)
        ignored = [f"/site/{names[part]}" for part in ("local", "db", "data")] if self.model.has_git else None
        self.checkouts = [world.checkout(name, {}, ignored, "./site:/app") for name in ("ann", "bob", "ci")]
        self.code = {path: self.text(path) for path in CODE}
        self.edit(self.checkouts[0], {path: self.text(path) for path in IGNORED if self.chance.random() < 0.7})
        self.outcomes = []
        self.sent = {}  # the paths that each checkout has sent since the stack was created

    def text(self, path):
        return f"{DATABASE if path == 'db' else ''}{self.chance.random()}"

    def some_change(self, paths):
        path = self.chance.choice(paths)
        return {path: self.text(path) if path == "main" or self.chance.random() < 0.7 else None}

    def edit(self, checkout, files):
        """Unchanged files keep their times. A checkout in which all have new ones counts as a new clone."""
        present = files_in(checkout.folder / "site")
        wanted = renamed(files, self.names)
        checkout.edit({f"site/{path}": text for path, text in wanted.items() if text != present.get(path)})

    def files(self):
        return renamed(self.world.files(), self.roles)

    def run(self, steps):
        self.deploy(self.checkouts[0], {})
        actions = [self.commit, self.run_locally, self.write, self.copy_back, self.roll_back, self.down_and_up]
        for action in self.chance.choices(actions, [3, 4, 3, 1, 1, 1], k=steps):
            action()
            self.model.check_written(self.files())
            self.outcomes.append((action.__name__, self.files()))
        return self.outcomes

    def deploy(self, checkout, before):
        self.edit(checkout, self.code)
        own = renamed(files_in(checkout.folder / "site"), self.roles)
        try:
            self.world.up(checkout)
        except ClientError as error:
            refusal = re.sub(r"(?<=/)[\w.]+", lambda name: self.roles.get(name[0], name[0]), str(error))
            self.model.check_refusal(own, before, refusal)
            is_down = not self.world.cluster.snapshot.services
            assert is_down or not self.world.cluster.running("shop_web") or self.files() == before
            self.outcomes.append("refused")
            self.settle(checkout, refusal)
        self.sent.setdefault(checkout, set()).update(own)
        deleted = self.sent[checkout] - own.keys() if len(self.sent) == 1 else ()
        self.model.check_deploy(own, before, self.files(), deleted)
        self.model.check_written(self.files())

    def settle(self, checkout, refusal):
        """Take the way out that the refusal shows for one deploy. What it overwrites must be set aside."""
        self.world.up(checkout, overwrite_files="*")
        aside = files_in(self.world.folder().with_name("removed")).values()
        self.model.overwritten = {path: self.model.written.pop(path) for path in named_in(refusal)}
        for text in self.model.overwritten.values():
            assert text is None or text in aside

    def commit(self):
        self.code |= self.some_change(CODE)
        self.deploy(self.chance.choice(self.checkouts), self.files())

    def run_locally(self):
        checkout = self.chance.choice(self.checkouts[:2])
        self.edit(checkout, self.some_change(IGNORED) | self.some_change(IGNORED))
        self.deploy(checkout, self.files())

    def write(self):
        present = self.files()
        change = self.some_change((*CODE[1:], *IGNORED, *UPLOADS))
        # A file that comes and goes between two deploys leaves no trace.
        change = {path: text for path, text in change.items() if text or path in present.keys() - self.model.written}
        self.world.write(renamed(change, self.names))
        self.model.note_write(change)

    def copy_back(self):
        files = self.files()
        self.edit(self.checkouts[0], {path: files.get(path) for path in (*IGNORED, "data/upload")})
        self.deploy(self.checkouts[0], files)

    def roll_back(self):
        before = self.files()
        with suppress(ClientError):  # there may be no earlier revision
            self.world.rollback()
        self.model.note_rollback(before, self.files())

    def down_and_up(self):
        before = self.files()
        self.world.down()
        self.sent.clear()
        self.deploy(self.chance.choice(self.checkouts), before)


class StoryWithKey(Story):
    """The mount's `x-files` comes, changes and goes, and in some stories the data outgrow a deploy and shrink."""

    def __init__(self, world, seed):
        super().__init__(world, seed, {part: part for part in PARTS})
        self.whose = ("checkout", "cluster")[seed % 2]
        self.may_grow = seed % 4 >= 2
        self.written = {}  # what containers have written, and the volume still has to have
        self.of_user = set()  # the texts that the user has copied back
        self.sent_uploads = set()  # and their paths, if only containers had made them

    def files(self):
        return self.world.files()

    def run(self, steps):
        self.deploy(self.checkouts[0], None)
        actions = [self.commit, self.run_locally, self.write, self.copy_back, self.roll_back, self.down_and_up]
        actions += [self.change_key, self.change_size]
        for action in self.chance.choices(actions, [2, 4, 5, 1, 2, 1, 2, 2 * self.may_grow], k=steps):
            action()

    def deploy(self, checkout, before):
        checkout.compose({"web": {"volumes": [bind("./site", "/app", self.whose)]}})
        self.edit(checkout, self.code)
        try:
            response = self.world.up(checkout, allow_mount_changes=True)
        except ClientError as error:
            if self.whose or "'x-files: checkout'" not in str(error):
                raise
            self.whose = self.chance.choice(["checkout", "cluster"])
            self.deploy(checkout, before)
            return
        after, own = self.files(), files_in(checkout.folder / "site")
        if self.whose == "cluster" and before is not None:
            assert after == before
            assert not response.warnings
        if self.whose == "checkout":
            untouched = (after.keys() | own.keys()) - self.model.written.keys()
            assert {path: after.get(path) for path in untouched} == {path: own.get(path) for path in untouched}
        gone = self.check_nothing_is_lost(may_set_aside=self.whose == "checkout")
        assert not gone or "Containers have changed" in " ".join(response.warnings)

    def check_nothing_is_lost(self, *, may_set_aside):
        """Return the containers' files that have left the volume, other than those that the user has copied back."""
        files = self.files()
        left = {path: text for path, text in self.written.items() if files.get(path) != text}
        gone = {path: text for path, text in left.items() if text not in self.of_user}
        assert may_set_aside or not gone
        assert "db" not in gone
        assert gone.keys() & UPLOADS <= self.sent_uploads
        assert set(gone.values()) <= set(files_in(self.world.folder().with_name("removed")).values())
        self.written = {path: text for path, text in self.written.items() if path not in left}
        return gone

    def write(self):
        change = self.some_change((*CODE[1:], *IGNORED, *UPLOADS))
        self.world.write(change)
        self.model.written |= change
        self.written = {path: text for path, text in (self.written | change).items() if text}

    def copy_back(self):
        files = self.files()
        self.of_user.update(files.get(path) for path in (*IGNORED, "data/upload"))
        self.sent_uploads |= files.keys() & {"data/upload"}
        super().copy_back()

    def roll_back(self):
        super().roll_back()
        self.check_nothing_is_lost(may_set_aside=True)

    def change_key(self):
        self.whose = self.chance.choice([other for other in ("checkout", "cluster", None) if other != self.whose])
        self.deploy(self.chance.choice(self.checkouts), self.files())

    def change_size(self):
        video = self.checkouts[0].folder / "site/data/video"
        if video.exists():
            video.unlink()
        else:
            make_large(video)
        self.deploy(self.checkouts[0], self.files())


def named_in(refusal):
    return set(re.findall(r"/app/([\w/]+)", refusal.partition(";")[0]))


def renamed(files, names):
    return {"/".join(names[part] for part in path.split("/")): text for path, text in files.items()}


@pytest.mark.parametrize(
    "seed", [*sampled(range(8), short=2), *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(8, 100))]
)
def test_nothing_written_is_lost_and_no_name_changes_an_outcome(seed, tmp_path_factory):
    outcomes = []
    for naming in ("one", "other"):
        names = dict(zip(PARTS, random.Random(f"{naming}{seed}").sample(NAMES, len(PARTS)), strict=True))
        with closing(World(tmp_path_factory.mktemp(naming))) as world:
            outcomes.append(Story(world, seed, names).run(steps=16))
    assert outcomes[0] == outcomes[1]


@pytest.mark.parametrize(
    "seed", [*sampled(range(4), short=2), *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(4, 100))]
)
def test_nothing_written_is_lost_with_any_value_of_the_key(seed, world):
    StoryWithKey(world, seed).run(steps=16)
