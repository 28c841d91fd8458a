"""The recorded outcomes of command lines, and those of them that today's code must have."""

import json
import tomllib
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

from tests.released.records import RECORDS, releases_with

RECORD_FILE = "behaviour.json"


@dataclass(frozen=True)
class Outcome:
    exit_code: int
    effect: str


@dataclass(frozen=True)
class Difference:
    """Lines that no longer do what they did in these releases, and the words of the manual that say so."""

    releases: list[str]
    manual: str
    lines: list[str]
    corrected: str = ""  #: the wrong result that those releases gave
    now: dict | None = None  #: the outcome, if it is that of no release
    test: str = ""  #: FILE::NAME of the test that shows it, if no recorded line does


def recorded(release: str) -> dict[str, Outcome]:
    """Return the release's outcomes by the names of the lines."""
    written = json.loads((RECORDS / release / RECORD_FILE).read_text())
    return {name: Outcome(**outcome) for name, outcome in written.items()}


def differences() -> list[Difference]:
    written = tomllib.loads(Path(__file__).with_name("differences.toml").read_text())
    return [Difference(**entry) for entry in written["difference"]]


def promised() -> dict[str, dict[str, Outcome]]:
    """Return the outcomes that no difference excuses, by line and then by release."""
    outcomes: dict[str, dict[str, Outcome]] = defaultdict(dict)
    for release in releases_with(RECORD_FILE):
        for name, outcome in recorded(release).items():
            outcomes[name][release] = outcome
    for difference in differences():
        for name in difference.lines:
            for release in difference.releases:
                del outcomes[name][release]
            if difference.now:
                outcomes[name]["differences.toml"] = Outcome(**difference.now)
    return dict(outcomes)
