"""Text from elsewhere has no power over the terminal: no control character of any field of any object reaches it."""

import io
import json
import re
import zlib
from collections.abc import Iterator
from typing import Any

import click
import pytest
import yaml
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.client.waiting import Convergence
from swarm_api.kinds import KINDS
from swarm_api.objects_pb2 import Cluster, Network, Node, Service, Stack, Task
from swarm_api.text.plain_data import to_data
from swarm_cli.main import cli
from swarm_cli.render.document import format_document
from swarm_cli.render.output import printable
from swarm_cli.render.progress import progress_table
from swarm_cli.render.text import plain_lines

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster

#: Window title, 8-bit "clear the screen", backspaces, carriage return, right-to-left override, NEL, NUL.
POISON = "a\x1b]0;owned\x07\x9b2J\b\b\rb\u202ec\x85d\x00e\x7f"
_UNSAFE = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]")
_COLOURS = re.compile(r"\x1b\[[0-9;]*m")


def poison(message: Message, depth: int = 0) -> Any:
    """Set every text in a message and its parts, as the .proto files have them: new fields are covered."""
    if isinstance(message, Timestamp):
        message.seconds = 1_700_000_000
        return message
    for field in message.DESCRIPTOR.fields:
        kind = field.message_type
        if kind is not None and kind.GetOptions().map_entry:
            _poison_map(message, field, depth)
        elif kind is not None and depth < 7:
            poison(getattr(message, field.name).add() if field.is_repeated else _part(message, field), depth + 1)
        elif field.type == FieldDescriptor.TYPE_STRING and field.is_repeated:
            getattr(message, field.name).append(POISON)
        elif field.type == FieldDescriptor.TYPE_STRING:
            setattr(message, field.name, POISON)
    return message


def _part(message: Message, field: FieldDescriptor) -> Any:
    part = getattr(message, field.name)
    part.SetInParent()
    return part


def _poison_map(message: Message, field: FieldDescriptor, depth: int) -> None:
    values = getattr(message, field.name)
    value = field.message_type.fields_by_name["value"]
    if value.message_type is not None:
        poison(values[POISON], depth + 1)
    else:
        texts = {FieldDescriptor.TYPE_STRING: POISON, FieldDescriptor.TYPE_BYTES: POISON.encode()}
        values[POISON] = texts.get(value.type, 1)


@pytest.fixture
def poisoned(cluster: ServedCluster) -> ServedCluster:
    """A cluster with one object of each kind in which every text is poison, but ids that commands can name."""
    known = cluster.cluster
    for kind in KINDS.values():
        obj = poison(kind.message())
        obj.id = f"{kind.noun}x1"
        obj.ClearField("meta")
        for reference in ("pending_delete", "replaced_by", "replaces"):
            if reference in obj.DESCRIPTOR.fields_by_name:
                obj.ClearField(reference)
        if isinstance(obj, Cluster):
            obj.id, obj.version = known.id, known.version
            obj.root_ca.CopyFrom(known.root_ca)
            obj.ClearField("restoration")
        if isinstance(obj, Task):
            obj.service_id, obj.node_id = "servicex1", "nodex1"
            del obj.networks[:]
        if isinstance(obj, Network):  # the rest of the cluster computes with these
            obj.subnet = "10.9.0.0/24"
            obj.gateways.clear()
            obj.attachable_ranges.clear()
            del obj.spec.ipam[:]
        if isinstance(obj, Service):
            del obj.endpoint.virtual_ips[:]
            obj.spec.routes[0].hosts.append("routex1")
        if isinstance(obj, Stack):
            obj.history[0].request = zlib.compress(b"")
        cluster.put(obj)
    cluster.nodes.engines.names = [POISON, "imagex1:latest"]
    return cluster


SPECIAL = [
    ["node", "ps", "nodex1"],
    ["service", "ps", "servicex1"],
    ["service", "ps", "--no-trunc", "servicex1"],
    ["service", "history", "servicex1"],
    ["service", "runs", "servicex1"],
    ["info"],
    ["node", "inspect", "missing\x1b]0;x\x07"],
]


def reads() -> Iterator[list[str]]:
    """All commands `ls` and `inspect`, also those that come later, and a few others."""
    context = click.Context(cli)
    for name in cli.list_commands(context):
        group = cli.get_command(context, name)
        for reading in {"ls", "inspect"} & set(getattr(group, "commands", ())):
            takes_name = reading == "inspect" and name != "cluster"
            yield [name, reading, *([f"{name}x1".replace("-", "_")] if takes_name else [])]
    yield from SPECIAL


class _Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.mark.long
def test_no_control_character_reaches_the_terminal(
    poisoned: ServedCluster, swarm: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    for command in reads():
        result = swarm(*command)
        assert result.code == 0 or "missing" in command[-1], (command, result.err)
        assert _UNSAFE.findall(result.out + result.err) == [], command

    terminal = _Terminal()
    monkeypatch.setattr("sys.stdout", terminal)  # with colours and fitted tables
    monkeypatch.setenv("COLUMNS", "300")
    for command in reads():
        swarm(*command)
    assert "owned" in terminal.getvalue()
    assert _UNSAFE.findall(_COLOURS.sub("", terminal.getvalue())) == []


def test_events_errors_and_progress_are_cleaned(poisoned: ServedCluster, swarm: Run) -> None:
    poisoned.when_watched.append(lambda: poisoned.put(Node(id="n9", description=poison(Node()).description)))
    seen = swarm("events", "--limit", "1")
    assert "owned" in seen.out
    assert _UNSAFE.findall(seen.out) == []
    standing = Convergence("id", POISON, is_job=False, wanted=1, running=0, done=False, waiting_for=POISON)
    assert _UNSAFE.findall("".join(plain_lines(progress_table([standing])))) == []


def test_documents_are_faithful_and_harmless() -> None:
    node = poison(Node())
    for form, read in (("json", json.loads), ("yaml", yaml.safe_load)):
        text = format_document(to_data(node), form)
        assert read(text) == to_data(node)
        assert _UNSAFE.findall(text) == []


def test_words_of_all_languages_stay() -> None:
    for text in ("Zürich", "東京", "مدينة", "naïve ☃ 🚀", "two\nlines\tand a tab"):
        assert printable(text) == text
