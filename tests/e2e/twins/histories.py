"""Draws a history from a seed. Pure.

A history is a first deploy, some episodes with the three outages between them, and `down`. An episode begins and ends
with a project that works on both sides, so episodes follow each other in any order. Add one to `EPISODES`.
"""

import random
from collections.abc import Callable
from dataclasses import dataclass, fields, replace
from enum import StrEnum
from typing import Any

from tests.e2e.twins.projects import APP, Flaw, Owner, Project

USUAL_EPISODES = 5
_ONCE = " ".join((*APP, "once"))
_DRAFT = " ".join((*APP, "draft"))
OVERWRITE_FLAGS = ("--overwrite-files", "--overwrite-files=/notes/draft.txt")  #: docker compose has and needs none
_STARTS_WEB = ("restart", "restart web", "start", "start web")


class Outage(StrEnum):
    """What strikes whole machines. Histories that run side by side meet these together, in this order."""

    DRAIN = "a node is drained"
    LEADER = "the leader is killed"
    REBOOT = "all machines reboot"


@dataclass(frozen=True)
class Step:
    """The checkout gets the files of `project`, and then the command runs or something breaks."""

    project: Project
    deployed: Project  #: what the last `up` was given, including this step's
    earlier: Project  #: the same before this step
    command: str = ""  #: the words after `compose`
    crash: str = ""  #: a service, of which one replica is killed
    outage: Outage | None = None  #: the command's one-shot runs throughout it
    loses_client: bool = False  #: the command is killed while its one-shot runs
    meets_conflict: bool = False  #: both sides have changed a file, and nothing says whose it is
    brings_edit: bool = False  #: the command gives `web` other files of the project
    unsent: tuple[tuple[str, str | None], ...] = ()  #: each path where the cluster lags, with its line there, if any

    @property
    def deploys(self) -> bool:
        return self.command.startswith("up") and not self.meets_conflict

    @property
    def sends_files(self) -> bool:
        """Whether the command sends the files of `web`."""
        return self.deploys or (self.command in _STARTS_WEB and not self.meets_conflict)

    @property
    def is_held(self) -> bool:
        """Whether the command's one-shot cannot end until the test lets it."""
        return bool(self.command) and (self.loses_client or self.outage is not None)


@dataclass(frozen=True)
class History:
    seed: int
    steps: tuple[Step, ...]
    first_write: int = 1  #: containers leave the mounts that begin with files alone until after this step

    def describe(self, count: int) -> str:
        """Return the project and the first steps, as lines for a person."""
        project = self.steps[0].project
        lines = [f"  project: {_changes(None, project)}"]
        for number, step in enumerate(self.steps[:count], start=1):
            parts = (
                step.project != project and f"edit {_changes(project, step.project)}",
                step.command and f"compose {step.command}",
                step.crash and f"{step.crash} crashes",
                step.outage,
                step.loses_client and "its client is killed",
                number == self.first_write > 1 and "then `web` first writes to the project's files",
            )
            lines.append(f"  {number:2}. {'; '.join(part for part in parts if part)}")
            project = step.project
        return "\n".join(lines)


def _changes(old: Project | None, new: Project) -> str:
    values = {field.name: getattr(new, field.name) for field in fields(new)}
    changed = {name: value for name, value in values.items() if (value != getattr(old, name) if old else value)}
    return " ".join(f"{name}={value}" for name, value in changed.items())


def _with_notes_of(project: Project, other: Project) -> Project:
    return replace(project, notes=other.notes, index=other.index, draft=other.draft)


class _Author:
    """Writes the steps, and remembers what is in the checkout and what is deployed."""

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.steps: list[Step] = []
        has_migration = self.chance.random() < 0.8
        has_uploads = self.chance.random() < 0.75
        has_tool = self.chance.random() < 0.6
        self.project = self.deployed = Project(
            web_restart=self.one_of("", "", "always", "unless-stopped", "on-failure"),
            db_restart=self.one_of("", "always", "unless-stopped"),
            migrate_restart=self.one_of("", "", "no"),
            has_migration=has_migration,
            awaits_migration=has_migration and self.chance.random() < 0.6,
            has_uploads=has_uploads,
            has_worker=has_uploads and self.chance.random() < 0.4,
            has_pictures=self.chance.random() < 0.4,
            has_notes=self.chance.random() < 0.6,
            has_state=self.chance.random() < 0.4,
            has_tool=has_tool,
            has_old_dump=has_tool and self.chance.random() < 0.5,
            has_check=self.chance.random() < 0.15,
            replicas=self.one_of(None, None, 2, 2, 3),
        )
        self.served = self.project  #: has the files that `web` sees in the cluster
        self._last_release = 1

    def one_of(self, *choices: Any) -> Any:
        return self.chance.choice(choices)

    def edit(self, **changes: Any) -> None:
        self.project = replace(self.project, **changes)

    def release(self, flaw: Flaw | None = None) -> None:
        self._last_release += 1
        self.edit(release=self._last_release, flaw=flaw)

    def step(self, command: str = "", **details: Any) -> None:
        step = Step(self.project, self.deployed, self.deployed, command.strip(), **details)
        if step.deploys:
            self.deployed = self.project
        before = self.served.mounted_files()
        if step.sends_files:
            keeps_notes = self.deployed.notes_owner is Owner.CLUSTER
            self.served = _with_notes_of(self.project, self.served) if keeps_notes else self.project
        served, checked_out = self.served.mounted_files(), self.project.mounted_files()
        unsent = [path for path in sorted(served | checked_out) if served.get(path) != checked_out.get(path)]
        self.steps.append(
            replace(
                step,
                deployed=self.deployed,
                brings_edit=served != before or self.deployed.notes_owner != step.earlier.notes_owner,
                unsent=tuple((path, served.get(path)) for path in unsent),
            )
        )

    def up(self, flags: str = "", **details: Any) -> None:
        # With a one-shot that nobody awaits, the result of docker compose's `--wait` is a race.
        may_wait = self.project.awaits_migration or not self.project.has_migration
        wait = " --wait" if may_wait and self.chance.random() < 0.35 else ""
        self.step(f"up -d{wait} {flags}", **details)

    def one_off(self, command: str, exit_code: int = 0, service: str = "web", **details: Any) -> None:
        self.step(f"{command} {service} {_ONCE} command-{len(self.steps) + 1} {exit_code}", **details)


def _good_release(author: _Author) -> None:
    author.release()
    author.up()


def _bad_release(author: _Author, meanwhile: Outage | None = None) -> None:
    project = author.project
    flaws = [Flaw.CRASHES] * 2 + [Flaw.CONVERTS] * project.has_uploads + [Flaw.MIGRATION] * 3 * project.has_migration
    flaw = author.one_of(*flaws)
    if flaw is Flaw.CONVERTS and project.replicas not in (None, 1):  # the update would not reach the other replicas
        author.edit(replicas=1)
        author.up()
    good = author.project
    author.release(flaw)
    author.up()
    if meanwhile:
        author.step(outage=meanwhile)
    if author.one_of(True, False):
        author.release()
    else:
        author.project = good
    author.up()


def _edit(author: _Author) -> None:
    project = author.project
    new_page = max(project.pages) + 1
    edits = (
        {"setting": project.setting + 1},
        {"conf": project.conf + 1},
        {"pages": (*project.pages, new_page)},
        {"pages": (*project.pages[1:], new_page)},
    )
    author.edit(**author.one_of(*edits))
    _bring_edit(author)


def _edit_notes(author: _Author) -> None:
    """Change, add or delete a file in the folder that containers write."""
    project = author.project
    new_note = max(project.notes) + 1
    edits = (
        {"index": project.index + 1},
        {"notes": (*project.notes, new_note)},
        {"notes": project.notes[1:] or (new_note,)},
        {"notes": (*project.notes[1:], new_note), "index": project.index + 1},
    )
    author.edit(**author.one_of(*edits))
    _bring_edit(author)


def _bring_edit(author: _Author) -> None:
    """The last `up` must change nothing if an earlier command has brought the edit."""
    ways = ([], [], ["restart web"], ["restart"], ["stop web", "start web"], ["stop", "start"], ["restart db"])
    for command in author.one_of(*ways):
        author.step(command)
    author.up()


def _conflict(author: _Author) -> None:
    """A container and the checkout change the same file."""
    text = f"by-web-{len(author.steps) + 1}"
    author.served = replace(author.served, draft=text)
    author.step(f"exec -T web {_DRAFT} {text}")
    author.edit(draft=f"by-author-{len(author.steps) + 1}")
    if author.project.notes_owner:
        author.up()
        return
    author.edit(conf=author.project.conf + 1)  # no part of a refused change may arrive
    if author.one_of(True, False, False):
        author.step("restart web", meets_conflict=True)
    else:
        author.release()
        author.up(meets_conflict=True)
    answer = author.one_of(*OVERWRITE_FLAGS, *Owner)
    if isinstance(answer, Owner):
        author.edit(notes_owner=answer)
        author.up()
    else:
        author.up(answer)


def _scale(author: _Author) -> None:
    counts = [count for count in (1, 2, 3) if count != (author.project.replicas or 1)]
    count = author.one_of(*counts)
    match author.one_of("file", "command", "flag"):
        case "file":
            author.edit(replicas=count)
            author.up()
            return
        case "command":
            author.step(f"scale web={count}")
        case "flag":
            author.up(f"--scale web={count}")
    # The file must name a number, or else the cluster keeps this one.
    author.edit(replicas=author.one_of(count, count, author.project.replicas or 1))
    author.up()


def _dump(author: _Author) -> None:
    for _ in range(author.one_of(1, 2)):  # the second overwrites a file that the first has brought
        author.one_off("run --rm", exit_code=author.one_of(0, 0, 0, 3), service="tool")


def _crash(author: _Author) -> None:
    service = author.one_of("web", "web", "db")
    author.step(crash=service)
    if not author.project.restart_of(service):
        author.up()


def _restart(author: _Author) -> None:
    author.step(f"restart {author.one_of('', '', 'web', 'db')}")


def _stop(author: _Author) -> None:
    author.step(f"{author.one_of('stop', 'stop', 'kill')} {author.one_of('', 'web', 'db')}")
    if author.one_of(True, False):
        author.step("start")
    else:
        author.up()


def _down(author: _Author) -> None:
    author.step(author.one_of("down", "down", "down --volumes"))
    author.up()


def _recreate(author: _Author) -> None:
    author.up(author.one_of("", "--force-recreate", "--force-recreate web", "--force-recreate --no-deps web"))


def _one_off(author: _Author) -> None:
    command = author.one_of("run --rm", "run --rm --no-deps", "exec -T")
    author.one_off(command, exit_code=author.one_of(0, 0, 3))


def _lost_client(author: _Author) -> None:
    author.one_off(author.one_of("run --rm --no-deps", "exec -T"), loses_client=True)


def _put_file(author: _Author) -> None:
    author.step(author.one_of("cp site.conf web:/own/copied", "exec -T web cp /site.conf /own/written"))


EPISODES: dict[Callable[[_Author], None], int] = {
    _good_release: 2,
    _bad_release: 4,
    _edit: 3,
    _edit_notes: 4,
    _conflict: 6,
    _scale: 5,
    _dump: 3,
    _crash: 4,
    _restart: 2,
    _stop: 3,
    _down: 1,
    _recreate: 2,
    _one_off: 2,
    _lost_client: 1,
    _put_file: 2,
}


def _meet(author: _Author, outage: Outage) -> None:
    """Meet an outage at rest, after a bad release, or in the middle of a one-shot."""
    project = author.project
    moment = author.one_of("rest", "rest", "bad release", "migration", "migration", "run")
    if moment == "bad release":
        _bad_release(author, outage)
    elif outage is Outage.REBOOT:
        author.step(outage=outage)
        if not (project.web_restart and project.db_restart):
            author.up()
    elif moment == "migration" and project.has_migration:
        author.release()
        author.up(outage=outage)
    elif moment == "run":
        author.one_off(author.one_of("run --rm --no-deps", "run -d --rm --no-deps"), outage=outage)
    else:
        author.step(outage=outage)


def draw(seed: int, episodes: int = USUAL_EPISODES) -> History:
    author = _Author(seed)
    project = author.project
    is_possible = {_edit_notes: project.has_notes, _conflict: project.has_notes, _dump: project.has_tool}
    weights = [weight if is_possible.get(episode, True) else 0 for episode, weight in EPISODES.items()]
    chosen = author.chance.choices(list(EPISODES), weights, k=episodes)
    author.up()
    stretches = len(Outage) + 1
    for index, outage in enumerate([*Outage, None]):
        for episode in chosen[index::stretches]:  # evenly, because all wait for the last to reach an outage
            episode(author)
        if outage:
            _meet(author, outage)
    author.step("down --volumes")
    return History(seed, tuple(author.steps), first_write=author.one_of(1, 1, 3, 5))
