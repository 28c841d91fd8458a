"""Judges each start of a container by the disks and by what the user asked for, never by the cluster's records.

A *role* is a service as its user thinks of it: it stays the same through renames and new deploys.
"""

from collections import defaultdict
from collections.abc import Iterable
from typing import NamedTuple

from swarm_api.objects_pb2 import Task
from swarm_worker.core.events import Health

from tests.data_safety.host import IMAGE_WITH_VOLUME, Files, Host, Process, volumes_of


class Violation(AssertionError):
    def __init__(self, rule: str, text: str) -> None:
        super().__init__(f"{rule}: {text}")
        self.rule = rule


def require(holds: object, rule: str, text: str) -> None:
    if not holds:
        raise Violation(rule, text)


class Writer(NamedTuple):
    role: str
    slot: int | str  # of a global service: the node's id
    volume: str


class Row(NamedTuple):
    task_id: str
    host: str


def writer_of(task: Task, volume: str = "") -> Writer:
    return Writer(task.spec.container.labels.get("role", ""), task.slot or task.node_id, volume)


def _slot_of(task: Task) -> tuple[str, int | str]:
    return task.service_annotations.name, writer_of(task).slot


def _is_anonymous(task: Task) -> bool:
    return task.spec.container.image.startswith(IMAGE_WITH_VOLUME)


def check_alone(task: Task, others: Iterable[Host]) -> None:
    """A slot that stops on a disconnect never runs on two nodes, unless its old task has been reported as failed."""
    for host in others:
        for old in host.running():
            stops = all(one.spec.on_disconnect == one.spec.ON_DISCONNECT_STOP for one in (old.task, task))
            if stops and old.task.node_id == host.node_id and old.container.health is not Health.UNHEALTHY:
                require(_slot_of(old.task) != _slot_of(task), "one writer", f"{_slot_of(task)} runs on {host.name} too")


class Oracle:
    def __init__(self, hosts: Iterable[str]) -> None:
        self.latest: dict[Writer, Row] = {}  # what each slot must find again
        self.shared: set[str] = set()  # volumes that the file gave to two services, and whose tasks may still run
        self.undisturbed = set(hosts)  # machines that could take any task at any time
        self.most_replicas: dict[tuple[str, str], int] = defaultdict(int)  # by role and volume
        self._sent: dict[str, dict[str, set[str]]] = defaultdict(lambda: defaultdict(set))  # tasks, by volume and host
        self.roles: dict[str, set[str]] = defaultdict(set)  # by volume
        self._names: dict[str, set[str]] = defaultdict(set)  # of services, by volume
        self._given_up: set[str] = set()  # tasks whose rows the user has written off
        self._apart: dict[Writer, set[Writer]] = {}  # for a slot that lost its copy: those that had other copies
        self._anonymous: dict[tuple[str, int | str], str] = {}  # the volume, by a service's name and slot

    def note_reported(self, hosts: Iterable[Host]) -> None:
        """An anonymous volume counts from when its node has had the time to report it."""
        for host in hosts:
            for process in host.running():
                if process.task.node_id == host.node_id and _is_anonymous(process.task):
                    (self._anonymous[_slot_of(process.task)],) = process.container.writes

    def note_assigned(self, host: Host, tasks: Iterable[Task]) -> None:
        for task in tasks:
            for volume in volumes_of(task):
                self._sent[volume][host.name].add(task.id)
                self.roles[volume].add(writer_of(task).role)
                self._names[volume].add(task.service_annotations.name)

    def give_up(self, volume: str, host: Host) -> None:
        """The user has decided to do without what this machine has of the volume, or is about to write to it."""
        self.latest = {who: row for who, row in self.latest.items() if (who.volume, row.host) != (volume, host.name)}
        self._given_up |= self._sent[volume][host.name]

    def note_deleted(self, volume: str, host: Host, *, is_whole: bool) -> None:
        rows = self.rows_of(volume)
        here = {writer for writer, row in rows.items() if row.host == host.name}
        self._apart |= dict.fromkeys(here, rows.keys() - here)
        if is_whole:
            self._apart = {writer: others for writer, others in self._apart.items() if writer.volume != volume}
        self.give_up(volume, host)

    def note_moved(self, volume: str, source: Host, target: Host) -> None:
        """The user has moved the files, or restored a backup of them. A global service's slot does not follow."""
        rows = {writer: row for writer, row in self.rows_of(volume).items() if row.host == source.name}
        self.give_up(volume, source)
        for writer, row in rows.items():
            if isinstance(writer.slot, int) or target is source:
                self.latest[writer] = Row(row.task_id, target.name)

    def rows_of(self, volume: str) -> dict[Writer, Row]:
        return {writer: row for writer, row in self.latest.items() if writer.volume == volume}

    def check_start(self, host: Host, process: Process) -> None:
        for volume in process.container.writes:
            writer, files = writer_of(process.task, volume), host.disk[volume]
            start = f"{process.container.task_name} starts on {volume} of {host.name}"
            if _is_anonymous(process.task) and (kept := self._anonymous.get(_slot_of(process.task), volume)) != volume:
                require(not self.rows_of(kept), "never empty", f"{start} in place of {kept}")
            for other in host.running():
                if volume in other.container.writes:
                    may_share = self._may_share(process.task, other.task, volume)
                    require(may_share, "one writer", f"{start}, where {other.container.task_name} still runs")
            if process.task.id not in self._given_up:
                self._check_files(writer, files, start)
                self.latest[writer] = Row(process.task.id, host.name)
            files.rows.add(process.task.id)

    def _may_share(self, new: Task, old: Task, volume: str) -> bool:
        if new.node_id != old.node_id:
            return False
        if writer_of(new).role != writer_of(old).role:
            return volume.replace(new.node_id, "0") in self.shared  # the file knows a global task's slot as 0
        return new.service_id == old.service_id and new.slot != old.slot

    def _check_files(self, writer: Writer, files: Files, start: str) -> None:
        if own := self.latest.get(writer):
            rule = "own data" if files.rows else "never empty"
            require(own.task_id in files.rows, rule, f"{start} without what it wrote on {own.host}")
            return
        if isinstance(writer.slot, str):
            return
        rows = self.rows_of(writer.volume)
        siblings = [row for other, row in rows.items() if other.role == writer.role and isinstance(other.slot, int)]
        if not files.rows:
            is_first = not any(other.slot == writer.slot for other in rows)
            require(is_first or siblings, "never empty", f"{start}, empty, but another service has filled that volume")
            is_further = len(siblings) < self.most_replicas[writer.role, writer.volume]
            require(is_further or not siblings, "never empty", f"{start}, empty, in place of a slot with data")
        elif len(self._names[writer.volume]) == 1 and any(row.task_id in files.rows for row in siblings):
            strangers = (rows[other] for other in self._apart.get(writer, ()) if other in rows)
            is_foreign = any(row.task_id in files.rows for row in strangers)
            require(not is_foreign, "own data", f"{start}, another slot's copy, in place of the one that it lost")
            free = sorted(self.undisturbed - self._sent[writer.volume].keys())
            require(not free, "own data", f"{start}, which another slot wrote, while {free} had room for its own")
