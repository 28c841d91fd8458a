"""The people who have a checkout of a project, each with an account on one host."""

import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from testbed.host import Host

COMMAND_TIMEOUT_S = 420
#: Hosts share /home and /tmp with the machine, but each has its own /var/lib.
_HOMES = Path("/var/lib/home")
#: swarm-cli is installed in our checkout, which may lie in a folder that only its owner can enter.
_MAY_READ = ("--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search")

Done = subprocess.CompletedProcess[str]


@dataclass(frozen=True)
class User:
    """An ordinary user, whose home no other host has."""

    host: Host
    name: str
    uid: int

    @classmethod
    def create(cls, host: Host, name: str, uid: int) -> "User":
        user = cls(host, name, uid)
        host.run(["install", "-d", "-o", str(uid), "-g", str(uid), user.home])
        settings = f"[user]\nname = {name}\nemail = {name}@example.test\n[safe]\ndirectory = *\n"
        user.write(user.home / ".gitconfig", settings)
        return user

    @property
    def home(self) -> Path:
        return _HOMES / self.name

    def run(self, *words: str | Path, check: bool = True, stdin: str = "") -> Done:
        account = ("setpriv", f"--reuid={self.uid}", f"--regid={self.uid}", "--clear-groups", *_MAY_READ)
        login = ("env", "-C", str(self.home), f"HOME={self.home}", f"USER={self.name}")
        return self.host.run([*account, *login, *words], check=check, stdin=stdin, timeout_s=COMMAND_TIMEOUT_S)

    def write(self, file: Path, text: str) -> None:
        self.run("tee", file, stdin=text)

    def start_repository(self, source: Path, name: str, variables: Mapping[str, str]) -> Path:
        """Copy a project into the home, and commit what it does not ignore. Return its folder.

        The source's `gitignore` has no dot, so that our own repository keeps the files that it names.
        """
        folder = self.home / name
        self.run("cp", "-r", source, folder)
        self.run("mv", folder / "gitignore", folder / ".gitignore")
        self.write(folder / ".env", "".join(f"{key}={value}\n" for key, value in variables.items()))
        self.run("git", "init", "--template=", folder)
        self.commit(folder, ".")
        return folder

    def clone(self, origin: Path) -> Path:
        """Make a fresh clone, and return its folder. Of the ignored files, it gets only `.env`."""
        folder = self.home / "builds" / origin.name
        self.run("rm", "-rf", folder)
        self.run("git", "clone", "--no-local", "--template=", origin, folder)
        self.run("cp", origin / ".env", folder)
        return folder

    def commit(self, folder: Path, path: str | Path) -> None:
        self.run("git", "-C", folder, "add", path)
        self.run("git", "-C", folder, "commit", "--message", f"Add {path}")
