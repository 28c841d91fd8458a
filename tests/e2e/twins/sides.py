"""One project on one side: runs its commands, and asks the engines and programs for the witnesses."""

import contextlib
import os
import shlex
import shutil
import signal
import subprocess
import time
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from testbed.engine import EngineError
from testbed.host import Host
from testbed.process import wait_until
from tests.e2e.twins import recorder
from tests.e2e.twins.projects import APP, LABEL, Project
from tests.e2e.twins.witnesses import NOTHING, Server, Witnesses

TIMEOUT_S = 240  # it only ends a hang
TRIES = 4
_PROMPT = "$ compose "
_BUSY = ("Error: The managers cannot serve the request within", "Error: No manager answers in time")


def is_turned_away(output: str) -> bool:
    """Return whether a command gave up at its first request, for which a busy machine has only two seconds."""
    return output.startswith(_BUSY) and "outcome of this request is unknown" not in output


@dataclass(frozen=True)
class Side:
    """Where projects run: on these hosts, with this in place of `docker compose` on the first."""

    name: str
    hosts: Sequence[Host]
    compose: Sequence[str | Path]
    unknown_flags: Collection[str] = ()  #: left out of commands


@dataclass(frozen=True)
class Container:
    """One that runs, or that its engine is about to restart."""

    host: Host
    pid: int
    service: str  #: empty for a one-shot
    is_doomed: bool  #: its release crashes

    def app(self, *words: str) -> list[str]:
        """Return what app.sh prints in it. This costs far less than `docker exec`."""
        enter = ["nsenter", "--target", str(self.pid), "--mount", "--net", "--uts", "/bin/env", "PATH=/bin"]
        return self.host.run([*enter, *APP, *words], check=False).stdout.splitlines()

    def as_server(self) -> Server | None:
        lines = self.app("look") if self.service and self.pid else []
        if not lines:
            return None
        release, files = lines[0], sorted(lines[1:])
        own = tuple(file for file in files if file.startswith("/own/"))
        in_volume = tuple(file for file in files if file.startswith("/data/"))
        of_project = tuple(file for file in files if file not in own + in_volume)
        return Server(self.service, release, own, in_volume, of_project, self.host.name)


def containers(hosts: Sequence[Host], label: str = LABEL) -> Iterator[Container]:
    for host in hosts:
        for listed in host.engine.containers(label=label):
            with contextlib.suppress(EngineError):  # it is gone
                details = host.engine.request("GET", f"/containers/{listed['Id']}/json")
                verb, name, *_ = details["Config"]["Cmd"][len(APP) :]
                is_doomed = any(variable.startswith("FAULT=") for variable in details["Config"]["Env"])
                yield Container(host, details["State"]["Pid"], name if verb == "serve" else "", is_doomed)


class Twin:
    """A project on one side. Its commands and their output go to the file `transcript`."""

    def __init__(self, name: str, side: Side, recording_host: Host, folder: Path) -> None:
        self._name, self._side = name, side
        key = f"{name}-{side.name}"
        self._recorder = f"http://{recording_host.address}:{recorder.PORT}/{key}"
        self._record, self._hold = folder / key, folder / f"{key}.held"
        self._checkout = folder / side.name / name
        self.transcript = folder / f"{key}.log"
        self._client: subprocess.Popen[bytes] | None = None
        self._failed = False
        self._earlier_events = self._seen_events = 0
        self._files: dict[str, str] = {}
        for empty in ("pictures", "dumps"):
            (self._checkout / empty).mkdir(parents=True)
        shutil.copy(Path(__file__).with_name("app.sh"), self._checkout)
        self._record.touch()

    def check_out(self, project: Project) -> None:
        """Make the author's edits since the last call, and leave alone what containers have written.

        Files are written in place, because a mount of a single file does not follow a rename.
        """
        files = project.files(self._name, self._recorder)
        for path in self._files.keys() - files.keys():
            (self._checkout / path).unlink()
        for path, text in files.items():
            if self._files.get(path) != text:
                (self._checkout / path).parent.mkdir(exist_ok=True)
                (self._checkout / path).write_text(text)
        self._files = files

    def begin(self, command: str, *, is_held: bool = False) -> None:
        """Run a step's command. If it is held, return when its one-shot has begun, which then waits for `finish`."""
        self._earlier_events = self._seen_events  # so an event that comes late counts for this step
        self._failed = False
        if not command:
            return
        if is_held:
            self._hold.touch()
        for _ in range(TRIES):
            self._start_client(command)
            wait_until(lambda: self._has_arrived(is_held), f"{self._side.name}: `{command}`", TIMEOUT_S, period_s=0.1)
            if not is_turned_away(self.last_output()):
                break

    def last_output(self) -> str:
        return self.transcript.read_text().rpartition(_PROMPT)[2].partition("\n")[2]

    def kill_client(self) -> None:
        if self._client and self._client.poll() is None:
            os.killpg(self._client.pid, signal.SIGKILL)
            self._client.wait()

    def finish(self) -> None:
        """Let the one-shot end, and wait for the command."""
        self._hold.unlink(missing_ok=True)
        if self._client:
            self._failed = self._client.wait(TIMEOUT_S) != 0
            self._client = None

    def crash(self, service: str) -> None:
        victim = next(one for one in self._containers() if one.service == service)
        victim.host.run(["sh", "-c", f"kill -KILL {victim.pid}"])
        wait_until(lambda: victim not in self._containers(), f"the end of {service}", TIMEOUT_S, period_s=0.1)

    def mark(self, services: Collection[str], number: int, mounts: Sequence[str]) -> None:
        """Leave the marks of a step in these services.

        Every replica gets one in place of all its files outside mounts. Only one replica, which changes from step to
        step, writes to the mounts, so the others have that mark only if they share them.
        """
        running = self._containers()
        for service in services:
            replicas = [container for container in running if container.service == service]
            for replica in replicas:
                replica.app("mark", f"step-{number}")
            if replicas:
                replicas[number % len(replicas)].app("share", f"step-{number}-{service}", *mounts)

    def look(self) -> tuple[Witnesses, bool]:
        """Return the witnesses, and whether nothing is under way: no one-shot runs, and each server answers."""
        running = {container: container.as_server() for container in self._containers()}
        servers = {container: server for container, server in running.items() if server}
        asker = min(servers, key=lambda container: container.service, default=None)
        answers = asker.app("ask", str(len(servers))) if asker else [NOTHING]
        events = self._events()
        self._seen_events = len(events)
        recent = sorted(events[self._earlier_events :])
        dumps = tuple(sorted(f"{file.name}:{file.read_text().strip()}" for file in self._checkout.glob("dumps/*")))
        seen = Witnesses(self._failed, tuple(recent), tuple(sorted(servers.values())), frozenset(answers), dumps)
        have_ended = 2 * sum(event.startswith("ended/") for event in recent) == len(recent)
        have_started = all(one in servers or (one.service and one.is_doomed) for one in running)
        return seen, have_ended and have_started and seen.answers == seen.due_answers()

    def _start_client(self, command: str) -> None:
        host = self._side.hosts[0]
        words = [word for word in shlex.split(command) if word not in self._side.unknown_flags]
        argv = host.exec_argv(["env", "-C", self._checkout, *self._side.compose, *words])
        with self.transcript.open("a") as log:
            print(f"{_PROMPT}{command}  # {time.strftime('%X')}", file=log, flush=True)
            self._client = subprocess.Popen(
                argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=host.environment(), start_new_session=True
            )

    def _has_arrived(self, is_held: bool) -> bool:
        exit_code = self._client.poll()
        if is_held:  # a detached command may succeed before its one-shot begins
            return bool(exit_code) or len(self._events()) > self._earlier_events
        return exit_code is not None

    def _events(self) -> list[str]:
        unique = dict.fromkeys(self._record.read_text().splitlines())
        return [line.partition("/")[2] for line in unique]

    def _containers(self) -> list[Container]:
        return list(containers(self._side.hosts, f"{LABEL}={self._name}"))
