"""Finds where the transcripts of an engine and a cluster differ, and which row of the manual allows that."""

import json
import re
import tomllib
from collections import defaultdict
from collections.abc import Iterator
from difflib import SequenceMatcher
from fnmatch import fnmatchcase
from itertools import groupby
from pathlib import Path
from typing import NamedTuple

from tests.engine_oracle.masks import masked
from tests.manual import DOCS

_TABLE_HEAD = "| where | in a cluster |\n|---|---|\n"
_ABSENT = "<absent>"
#: An engine sends the events within each of these groups in any order.
_GROUPS = dict.fromkeys(("disconnect", "unmount", "stop", "die"), "end") | dict.fromkeys(("connect", "mount"), "join")


class Difference(NamedTuple):
    where: str
    engine: object
    cluster: object
    context: str


def meant_patterns() -> list[str]:
    """Return the patterns for the rows of the manual's table."""
    page = (DOCS / "reference" / "docker-api.md").read_text()
    rows = page.partition(_TABLE_HEAD)[2].partition("\n\n")[0].splitlines()
    patterns = tomllib.loads(Path(__file__).with_name("differences.toml").read_text())
    return [pattern for row in rows for pattern in patterns[row.split("|")[1].strip()]]


def allows(pattern: str, difference: Difference) -> bool:
    """A pattern matches the end of a field's full name and, after a colon, the engine's value."""
    place, _, value = pattern.partition(": ")
    expected = str(difference.engine or "empty")
    return fnmatchcase(f".{difference.where}", f"*.{place}") and fnmatchcase(expected, value or "*")


def unmeant(found: list[Difference]) -> list[str]:
    """Describe one difference for each place that the manual does not name."""
    patterns = meant_patterns()
    left = [difference for difference in found if not any(allows(pattern, difference) for pattern in patterns)]
    by_place = {difference.where: difference for difference in reversed(left)}
    return [
        f"{where}: engine {difference.engine!r}, cluster {difference.cluster!r} ({difference.context})"
        for where, difference in sorted(by_place.items())
    ]


def differences(engine: dict, cluster: dict) -> Iterator[Difference]:
    """Yield all differences, up to a change that only one side makes: from there on, their states differ."""
    engine, cluster = masked(engine), masked(cluster)
    written = {}
    for number, (expected, got) in enumerate(zip(engine["answers"], cluster["answers"], strict=True)):
        step, statuses = expected["step"], (expected["status"], got["status"])
        context = f"step {number}, {step['method']} {step['path']}"
        if expected["status"] != got["status"]:
            where = f"{step['name']} {got['status']} for {expected['status']}"
            yield Difference(where, expected["answer"], got["answer"], context)
            changes_state = step["method"] != "GET" and step["name"] not in ("pause", "unpause")
            if changes_state and min(statuses) < 300 <= max(statuses):
                return
        elif step["name"] == "container" and _has_left_bridge(expected["answer"], got["answer"]):
            yield Difference("bridge with other networks", "connected", _ABSENT, context)
            return
        elif expected["status"] < 300:
            if step["name"] == "create-network":
                written[f"/networks/{step['body']['Name']}"] = json.dumps(step["body"])
            for difference in _of_values(step["name"], expected["answer"], got["answer"], context):
                yield _marked_if_written(difference, written.get(step["path"], ""))
    expected, got = _by_subject(engine["events"]), _by_subject(cluster["events"])
    for subject in sorted(expected.keys() | got.keys()):
        yield from _of_events(expected[subject], got[subject], subject)


def _has_left_bridge(expected: dict, got: dict) -> bool:
    wanted, joined = (set(answer.get("NetworkSettings", {}).get("Networks", ())) for answer in (expected, got))
    return bool(joined) and wanted - joined == {"bridge"}


def _marked_if_written(difference: Difference, request: str) -> Difference:
    """A row about a field's default must not allow that a value is lost."""
    field = difference.where.rpartition(".")[2]
    if f'"{field}": {json.dumps(difference.engine)}' in request:
        return difference._replace(where=f"{difference.where} as written")
    return difference


def _of_values(where: str, expected, got, context: str) -> Iterator[Difference]:
    if isinstance(expected, dict) and isinstance(got, dict):
        for key in sorted(expected.keys() | got.keys()):
            name = re.sub(r"oracle\d+x\d+", "NAME", key)
            yield from _of_values(f"{where}.{name}", expected.get(key), got.get(key, _ABSENT), context)
    elif isinstance(expected, list) and isinstance(got, list) and len(expected) == len(got):
        for pair in zip(sorted(expected, key=_identity), sorted(got, key=_identity), strict=True):
            yield from _of_values(where, *pair, context)
    elif expected != got and (expected or got):  # clients take null for empty
        yield Difference(where, expected, got, context)


def _identity(item) -> str:
    """Return what sorts the objects of a list. Other values keep their order."""
    keys = ("Destination", "Name", "PrivatePort", "Subnet")
    return json.dumps([item.get(key) for key in keys]) if isinstance(item, dict) else ""


def _by_subject(events: list[dict]) -> dict[str, list[dict]]:
    subjects = defaultdict(list)
    for event in events:
        own = subjects[event["Actor"]["Attributes"].get("container", event["Actor"]["ID"])]
        # A signal wakes a paused container, but an engine says so only if the process is slow to end.
        if not (event["Action"] == "unpause" and own and own[-1]["Action"] == "kill"):
            own.append(event)
    for subject, own in subjects.items():
        groups = groupby(own, lambda event: _GROUPS.get(event["Action"], event["Action"]))
        subjects[subject] = [event for _, group in groups for event in sorted(group, key=_rank)]
    return subjects


def _rank(event: dict) -> tuple[str, str]:
    return event["Action"], event["Actor"]["ID"]


def _of_events(expected: list[dict], got: list[dict], subject: str) -> Iterator[Difference]:
    names = [[f"{event['Type']}.{event['Action'].partition(':')[0]}" for event in side] for side in (expected, got)]
    for verdict, start, end, got_start, got_end in SequenceMatcher(None, *names, autojunk=False).get_opcodes():
        context = f"{subject}, after {names[0][max(0, start - 3) : start]}"
        wanted, sent = names[0][start:end], names[1][got_start:got_end]
        if verdict == "equal":
            for name, *pair in zip(wanted, expected[start:end], got[got_start:got_end], strict=True):
                yield from _of_values(f"event.{name}", *pair, context)
        else:
            yield from (Difference(f"event.{name}", wanted, sent, context) for name in (*wanted, *sent))
