"""The operator's copy of examples/shop, and his notes of what must be running."""

import itertools
import shutil
import subprocess
import time
from dataclasses import dataclass, replace
from pathlib import Path

from testbed.layout import CHECKOUT
from testbed.process import run
from tests.e2e.week.premises import DEADLINE_S, RECEIPTS, Premises

EXAMPLE = CHECKOUT / "examples" / "shop"
GOOD, CRASHING, UNMIGRATED = "good", "crashing", "unmigrated"
#: The database itself tells whose migration has been committed.
_NOTE_MIGRATION = """
create table if not exists migrations (release text primary key, at timestamptz default clock_timestamp());
insert into migrations values ('{release}') on conflict do nothing;
"""


@dataclass(frozen=True)
class Setup:
    """What a deploy or a command determines. The name of a release ends with its kind."""

    release: str = f"0-{GOOD}"
    signing_key: str = "key-0"
    password: str = "password-0"
    replicas: int = 2


class Shop:
    """Runs the operator's commands."""

    def __init__(self, premises: Premises) -> None:
        self.premises = premises
        self.folder = premises.folder / "shop"
        self.live = Setup()
        self.recent = {self.live}  # what was live since the last judgement
        self.worked: dict[int, Setup] = {}  # by revision
        self.failed: set[int] = set()
        self.error = ""  # of the latest deploy that failed
        self.is_web_held_up = False  # its spec is that of a failed release
        self.transcript: list[str] = []
        self._numbers = itertools.count(1)
        self._quiet_hour = (time.gmtime().tm_hour - 1) % 24

    def cli(self, *words: str | Path, check: bool = True) -> subprocess.CompletedProcess[str]:
        is_of_project = words[0] in ("up", "scale", "restart")
        project = ("-f", self.folder / "compose.yaml") if is_of_project else ()
        self.transcript.append(f"{time.strftime('%X')} $ swarm-cli {' '.join(map(str, words))}")
        done = self.premises.swarm.cli(*project, *words, check=False, timeout_s=2 * DEADLINE_S)
        self.transcript.append(f"{done.stdout}{done.stderr[-1500:]}exit code {done.returncode}")
        assert "Traceback" not in done.stderr.replace("| Traceback", "")  # a failed task's own is quoted
        assert "internal error" not in done.stderr.lower()
        assert done.returncode == 0 or not check, f"{words} failed: {done.stderr[-1500:]}"
        return done

    def unique(self, word: str) -> str:
        return f"{next(self._numbers)}-{word}"

    def next_release(self, kind: str) -> Setup:
        """Each release has a key of its own, so a receipt shows whether a task got another release's secret."""
        return replace(self.live, release=self.unique(kind), signing_key=self.unique("key"), replicas=2)

    def up(self, setup: Setup, check: bool = True) -> subprocess.CompletedProcess[str]:
        self._write(setup)
        return self.cli("up", "--build", "--timeout", str(DEADLINE_S), check=check)

    def revision(self) -> int:
        return max(entry["number"] for entry in self.premises.swarm.ask("stack", "history", "shop")["revisions"])

    def note_live(self, setup: Setup) -> None:
        """Note what a command has just reported as done, after asking the engines whether it is."""
        releases = [container.release for container in self.premises.ready("web")]
        assert releases.count(setup.release) >= setup.replicas, f"exit code 0 for {setup}, but {releases} are ready"
        self.live = setup
        self.recent.add(setup)
        self._write(setup)

    def note_deployed(self, setup: Setup) -> None:
        self.note_live(setup)
        self.worked[self.revision()] = setup
        self.is_web_held_up = False

    def note_rotated(self, setup: Setup) -> None:
        """A rollback leaves the secrets that were changed by hand."""
        self.note_live(setup)
        self.worked[max(self.worked)] = replace(
            self.last_deployed(), signing_key=setup.signing_key, password=setup.password
        )

    def note_failed(self, error: str) -> None:
        self.failed.add(self.revision())
        self.error = error
        self.is_web_held_up = True

    def last_deployed(self) -> Setup:
        return self.worked[max(self.worked)]

    def _write(self, setup: Setup) -> None:
        shutil.copytree(EXAMPLE, self.folder, dirs_exist_ok=True)
        (self.folder / ".env").write_text(
            f"RECEIPTS={RECEIPTS}\nDB_PASSWORD=hush\nSIGNING_KEY={setup.signing_key}\nSTAFF='{login(setup.password)}'\n"
        )
        self._edit("compose.yaml", "@daily", "* * * * *")
        self._edit("compose.yaml", "@hourly", f"0 {self._quiet_hour} * * *")  # restores must know the latest backup
        self._edit("app/shop.py", 'VERSION = "1"', f'VERSION = "{setup.release}"')
        self._append("app/Dockerfile", f"LABEL release={setup.release}\n")
        self._append("app/schema.sql", _NOTE_MIGRATION.format(release=setup.release))
        if setup.release.endswith(UNMIGRATED):
            self._append("app/schema.sql", "alter table ordres add column price integer;\n")
        if setup.release.endswith(CRASHING):
            self._edit("app/shop.py", "server.serve_forever()", "sys.exit('This release does not start.')")
        self.premises.share(self.folder)

    def _edit(self, name: str, old: str, new: str) -> None:
        text = (self.folder / name).read_text()
        assert old in text
        (self.folder / name).write_text(text.replace(old, new))

    def _append(self, name: str, text: str) -> None:
        with (self.folder / name).open("a") as file:
            file.write(text)


def login(password: str) -> str:
    """Return the line of the secret `staff`, which is the same for the same password."""
    return "ann:" + run(["openssl", "passwd", "-6", "-salt", "week", password]).stdout.strip()
