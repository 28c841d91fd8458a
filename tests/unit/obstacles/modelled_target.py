"""A target whose reads fail at random, behind a model of restic. The product reads the model's messages.

Real restic retries each failure for a minute or more. The model does at once what 0.14 and 0.18 do in the end: it calls
a repository damaged that it could not read, and succeeds without the snapshots and packs that it could not read.
"""

import json
import random
from contextlib import asynccontextmanager
from itertools import count

from swarm_api.restic.errors import Cause, explained
from swarm_api.restic.repository import Restic

FAILURES = (
    "Please reduce your request rate.",
    "429 Too Many Requests",
    "We encountered an internal error, please try again.",
    "504 Gateway Timeout",
    "Access Denied.",
    "unexpected EOF",
    "context deadline exceeded",
    "read tcp 10.0.0.1:4711->10.0.0.2:443: read: connection reset by peer",
    'sftp: "Failure" (SSH_FX_FAILURE)',
    "read /nas/data/ab/ab12: input/output error",
    "open /nas/data/ab/ab12: stale NFS file handle",
)


class _FatalError(Exception):
    """restic ends with this message."""


class Target:
    """Each snapshot has one pack, of the same id."""

    def __init__(self, chance: random.Random) -> None:
        self.chance = chance
        self.failure_rate = 0.0
        self.blinks = 0  # so many reads will find nothing, as if the share were unmounted for that moment
        self.snapshots: set[str] = set()
        self.packs: set[str] = set()
        self.index: set[str] = set()
        self.changed: set[str] = set()  # packs
        self._numbers = count(1)

    def store(self) -> str:
        name = f"{next(self._numbers):08x}"
        for names in (self.snapshots, self.packs, self.index):
            names.add(name)
        return name

    def whole(self) -> set[str]:
        return (self.snapshots & self.packs) - self.changed

    def restic(self, repository, _patience_s) -> Restic:
        restic = Restic(repository)
        restic._running = lambda *arguments: _running(self, arguments)
        return restic


@asynccontextmanager
async def _running(target, arguments):
    yield _Run(target, arguments)


class _Run:
    """Stands in for `Process`."""

    def __init__(self, target: Target, arguments: tuple[str, ...]) -> None:
        self._target, self._arguments = target, arguments
        self._ids = [word for word in arguments[1:] if word.isalnum()]
        self._lines: list[str] = []
        self._failure = target.chance.choice(FAILURES)

    def printed(self) -> str:
        return "\n".join(self._lines)

    async def on_thread(self, work):
        return work()

    async def finish(self) -> bytes:
        return self.read()

    def read(self) -> bytes:
        try:
            if self._fails("Stat(<config/0000000000>)"):
                raise _FatalError(f"unable to open config file: Stat: {self._failure}")
            output = getattr(self, "_" + self._arguments[0].replace("-", "_"))()
        except _FatalError as error:
            self._lines.append(f"Fatal: {error}")
            raise explained(self.printed(), Cause.OTHER, "exit code 1") from None
        if isinstance(output, bytes):
            return output
        return b"" if output is None else json.dumps(output).encode()

    def _cat(self):
        return {"id": "state"}

    def _unlock(self):
        pass

    def _snapshots(self):
        return [{"id": name, "time": "2026-01-01T00:00:00Z"} for name in self._readable(self._target.snapshots)]

    def _list(self):
        return "\n".join(self._target.snapshots).encode()

    def _ls(self):
        return {"type": "file", "path": "/dump"} if list(self._readable(self._ids)) else None

    def _forget(self):
        self._target.snapshots -= set(self._readable(self._ids))

    def _stats(self):
        if unknown := set(self._readable(self._ids)) - self._target.index:
            raise _FatalError(f"blob <data/{min(unknown)}> not found")

    def _dump(self):
        (name,) = self._ids
        if name not in self._target.index:
            raise _FatalError(f"cannot dump file: id {name} not found in repository")
        if why := self._why_unreadable(name):
            raise _FatalError(f"cannot dump file: ReadFull(<data/{name}>): {why}")

    def _check(self):
        target = self._target
        errors = [f"pack {name}: does not exist" for name in sorted(target.index - self._listed(target.packs))]
        errors += [f'file "dump" blob {name} not found in index' for name in sorted(target.snapshots - target.index)]
        if self._fails("Load(<index/0000000000>, 0, 0)"):
            raise _FatalError("LoadIndex returned errors")
        if any(word.startswith("--read-data") for word in self._arguments):
            errors += filter(None, map(self._why_unreadable, sorted(target.index)))
        self._lines += errors
        if errors:
            raise _FatalError("repository contains errors")

    def _rebuild_index(self):
        target = self._target
        if self._fails("Load(<index/0000000000>, 0, 0)"):
            self._lines.append(f"removing invalid index 0000000000: {self._failure}")
            target.index.clear()
        packs = self._listed(target.packs)
        target.index &= packs
        for name in sorted(packs - target.index):
            self._lines.append(f"adding pack file to index {name}")
            if not self._fails(f"Load(<data/{name}00>, 591, 0)"):
                target.index.add(name)

    def _prune(self):
        target = self._target
        if self._fails("Load(<snapshot/0000000000>, 0, 0)"):
            raise _FatalError(f"failed loading snapshot: {self._failure}")
        if unknown := target.snapshots - target.index:
            raise _FatalError(f"<data/{min(unknown)}> not found in the index")
        target.packs &= target.snapshots
        target.index &= target.snapshots

    def _readable(self, ids):
        if self._fails("List(snapshot)"):
            self._lines.append(f"could not load snapshots: {self._failure}")
            return
        listed = self._listed(self._target.snapshots)
        for name in sorted(ids):
            if name not in listed:
                self._lines.append(f'Ignoring "{name}": no matching ID found for prefix "{name}"')
            elif self._fails(f"Load(<snapshot/{name}00>, 0, 0)"):
                self._lines.append(f'Ignoring "{name}", could not load snapshot: {self._failure}')
            else:
                yield name

    def _why_unreadable(self, pack: str) -> str:
        request = f"Load(<data/{pack}00>, 100, 0)"
        if self._fails(request):
            return self._failure
        if pack not in self._listed(self._target.packs):
            self._lines.append(f"{request} failed: open /nas/data/00/{pack}: no such file or directory")
            return "no such file or directory"
        return "ciphertext verification failed" if pack in self._target.changed else ""

    def _listed(self, names: set[str]) -> set[str]:
        if self._target.blinks and self._target.chance.random() < 0.2:
            self._target.blinks -= 1
            return set()
        return set(names)

    def _fails(self, request: str) -> bool:
        if self._target.chance.random() >= self._target.failure_rate:
            return False
        how = self._target.chance.choice(["returned error, retrying after 720ms", "failed"])
        self._lines.append(f"{request} {how}: {self._failure}")
        return True
