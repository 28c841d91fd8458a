"""The archive of `swarm-cli debug bundle`: what the cluster and this machine say, without secrets.

Everything is read first where that is small.  Services and tasks are then redacted before all else, because their
variables tell which words are secrets in events and logs.
"""

import io
import platform
import queue
import re
import tarfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.client.client import Client
from swarm_api.client.errors import ClientError
from swarm_api.client.log_merge import LogOptions
from swarm_api.containers_pb2 import LogSelection, LogSource
from swarm_api.control_pb2 import ListNodesResponse
from swarm_api.events_pb2 import ClusterEvent
from swarm_api.kinds import name_of
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Network, Node
from swarm_api.releases import VERSION
from swarm_api.text.plain_data import to_data

from swarm_cli.local.machine_report import machine_report
from swarm_cli.local.new_file import new_file
from swarm_cli.render.document import format_document
from swarm_cli.render.events import event_line, rfc3339
from swarm_cli.render.output import printable, warn
from swarm_cli.render.redaction import Redactor
from swarm_cli.session import Session

LOG_LINES = 500  # of each program on each node
_EVENTS = timedelta(days=1)
_NO_MORE_EVENTS_S = 5.0

#: Parts of the state, each a file, in the order in which they are redacted.
_STATE: tuple[tuple[str, str, Callable[[Client], Any]], ...] = (
    ("services", "services, their earlier versions and progress", lambda client: client.services.list_with_progress()),
    ("tasks", "tasks, and why they ended", lambda client: client.tasks.list()),
    ("nodes", "nodes, and what is wrong with them", lambda client: client.nodes.list_with_warnings()),
    ("networks", "networks, and the tasks' addresses in them", lambda client: _networks(client)),
    ("volumes", "volumes, and the nodes that have their data", lambda client: client.volumes.list()),
    ("secrets", "names of secrets", lambda client: client.secrets.list()),
    ("configs", "names of configs", lambda client: client.configs.list()),
    ("stacks", "names of stacks", lambda client: client.stacks.list()),
    ("settings", "the cluster's settings", lambda client: client.cluster()),
    ("info", "managers and quorum", lambda client: client.info(stale=True)),
)


@dataclass
class Written:
    """What an archive has, and has not."""

    contents: dict[str, str] = field(default_factory=dict)  #: the meaning of each file and folder
    missing: list[str] = field(default_factory=list)  #: a sentence for each thing that could not be read

    def miss(self, problem: str) -> None:
        """Note that something is missing, and say so."""
        self.missing.append(problem)
        warn(problem)

    @contextmanager
    def part(self, what: str) -> Iterator[None]:
        """A part that may be missing."""
        try:
            yield
        except ClientError as error:
            self.miss(f"{what}: {error}")


def write_bundle(session: Session, path: Path) -> Written:
    """Write the archive; CliError when the file exists, ClientError when there is nothing to say."""
    written = Written()
    with new_file(path) as file, tarfile.open(fileobj=file, mode="w:gz") as tar:
        archive = _Archive(tar, path.name.partition(".")[0], written)
        machine = list(machine_report(session, LOG_LINES))
        try:
            _connect(session, written)
        except ClientError as error:
            if not machine:
                raise
            written.miss(f"the cluster: {error}")
        else:
            _add_cluster(archive, session.client)
        for name, text in machine:
            archive.add(f"this-machine/{name}", text, "the node on which this was written")
        archive.add("versions.json", format_document(_versions(archive.nodes), "json"), "versions of all programs")
        archive.add("README.txt", _readme(written), "what is in the files, and what is missing")
    return written


class _Archive:
    """The files of one archive, each without secrets."""

    def __init__(self, tar: tarfile.TarFile, folder: str, written: Written) -> None:
        self._tar = tar
        self._folder = folder
        self.written = written
        self.redactor = Redactor()
        self.nodes: list[Node] = []

    def add(self, name: str, text: str, meaning: str) -> None:
        """Add a text."""
        self.add_redacted(name, self.redactor.text(text), meaning)

    def add_redacted(self, name: str, text: str, meaning: str) -> None:
        """Add a text that has no secrets any more."""
        top, slash, _ = name.partition("/")
        self.written.contents[top + slash] = meaning
        data = printable(text).encode()
        member = tarfile.TarInfo(f"{self._folder}/{name}")
        member.size, member.mode, member.mtime = len(data), 0o600, int(time.time())
        self._tar.addfile(member, io.BytesIO(data))


def _connect(session: Session, written: Written) -> None:
    """Find a manager, and without a leader read what it knows by itself."""
    info = session.client.info(stale=True)
    if not info.leader_id and not session.stale:
        written.miss("the cluster has no leader: its state is that of one manager, and may be outdated.")
        session.read_stale()


def _add_cluster(archive: _Archive, client: Client) -> None:
    written = archive.written
    found: dict[str, Any] = {}
    for name, _, read in _STATE:
        with written.part(name):
            found[name] = read(client)
    archive.nodes = list(found.get("nodes", ListNodesResponse()).nodes)
    archive.redactor = Redactor(_public(found))
    for name, meaning, _ in _STATE:
        if name in found:
            value, redact = found[name], archive.redactor.message
            data = to_data(redact(value) if isinstance(value, Message) else list(map(redact, value)), with_empty=False)
            archive.add_redacted(f"{name}.json", format_document(data, "json"), meaning)
    with written.part("logs"):
        for source, text in _of_nodes(archive, client, "logs", LogSelection(), LogOptions(tail=LOG_LINES)):
            archive.add(
                f"logs/{_folder(source)}/{source.service}.log", text, "the last log lines of each node's programs"
            )
    with written.part("network"):
        for source, text in _of_nodes(archive, client, "network", LogSelection(network=True), LogOptions()):
            archive.add(f"network/{_folder(source)}.txt", text, "addresses, routes and firewall rules of each node")
    with written.part("events"):
        archive.add("events.txt", _events(client, written, _latest_change(found)), "events of the last day")


def _networks(client: Client) -> list[Network]:
    """With their endpoints, which lists do not have."""
    return [client.networks.get(one.id) for one in client.networks.list()]


def _public(found: dict[str, Any]) -> Iterator[str]:
    """Names and images, which are not secrets even if someone has one of them as a password."""
    for service in found["services"].services if "services" in found else ():
        yield from (name_of(service), service.spec.task.container.image)
    for node in found["nodes"].nodes if "nodes" in found else ():
        yield node_name(node)


def _latest_change(found: dict[str, Any]) -> datetime:
    """When a task or node changed last, by the managers' clock, which may be ahead of this machine's."""
    nodes = found["nodes"].nodes if "nodes" in found else ()
    changes = (one.meta.updated_at.ToDatetime(UTC) for one in (*found.get("tasks", ()), *nodes))
    return max(changes, default=datetime.min.replace(tzinfo=UTC))


def _events(client: Client, written: Written, latest_change: datetime) -> str:
    now = max(datetime.now(UTC), latest_change)

    def note_gap(oldest: Timestamp) -> None:
        written.miss(f"events from before {rfc3339(oldest)}: they are no longer kept.")

    arrived: queue.SimpleQueue[ClusterEvent | Exception | None] = queue.SimpleQueue()

    def read() -> None:
        try:
            for event in client.events(since=now - _EVENTS, until=now, on_gap=note_gap):
                arrived.put(event)
            arrived.put(None)
        except Exception as error:  # noqa: BLE001 - for the other thread
            arrived.put(error)

    threading.Thread(target=read, name="events", daemon=True).start()
    lines = []
    with suppress(queue.Empty):  # the managers' clock is behind: they would wait for `now`
        while event := arrived.get(timeout=_NO_MORE_EVENTS_S):
            if isinstance(event, Exception):
                raise event
            lines.append(f"{event_line(event)[0]}\n")
    return "".join(lines)


def _of_nodes(
    archive: _Archive, client: Client, part: str, selection: LogSelection, options: LogOptions
) -> Iterator[tuple[LogSource, str]]:
    """These texts of all nodes."""
    if not archive.nodes:
        return
    lines: dict[str, list[str]] = {}
    sources: dict[str, LogSource] = {}
    selection.nodes.extend(one.id for one in archive.nodes)
    stream = client.logs(selection, options, on_problem=lambda text: archive.written.miss(f"{part}: {text}"))
    for batch in stream:
        for line in batch:
            sources[line.source.id] = line.source
            lines.setdefault(line.source.id, []).append(line.text.decode(errors="replace"))
    for log, source in sorted(sources.items()):
        yield source, "\n".join(lines.pop(log)) + "\n"


def _folder(source: LogSource) -> str:
    """A folder for a node, whose name may be anything."""
    return source.node if re.fullmatch(r"\w[\w.-]*", source.node, re.ASCII) else source.node_id


def _versions(nodes: list[Node]) -> dict[str, Any]:
    return {
        "swarm-cli": VERSION,
        "python": platform.python_version(),
        "kernel": platform.release(),
        "nodes": {
            node_name(node): {
                "raftswarm": node.description.raftswarm_version,
                "engine": node.description.engine.version,
                "kernel": node.description.engine.kernel_version,
            }
            for node in nodes
        },
    }


def _readme(written: Written) -> str:
    files = "".join(f"  {name:<16} {meaning}\n" for name, meaning in written.contents.items())
    missing = "".join(f"  {problem}\n" for problem in written.missing) or "  nothing\n"
    return f"""\
Written by 'swarm-cli debug bundle' at {datetime.now(UTC):%Y-%m-%d %H:%M:%S} UTC.

Files:
{files}
Missing:
{missing}
Left out on purpose, shown as (redacted) or as an empty value: data of secrets and configs, compose files, values of
environment variables, commands, options of drivers, the output of containers, and what looks like a credential.
"""
