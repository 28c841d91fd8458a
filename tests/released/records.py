"""The records of releases in tests/data/releases; tests/data/README.md says what their files are."""

import json
import lzma
from collections.abc import Iterable
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

from tests.released.documents import in_present_form

RECORDS = Path(__file__).parents[1] / "data" / "releases"


def releases_with(file_name: str) -> list[str]:
    """The names of the records that have this file."""
    return sorted(file.parent.name for file in RECORDS.glob(f"*/{file_name}"))


def listings_of(release: str) -> dict[str, Any]:
    """What the release printed for the sample cluster, by command."""
    listings = json.loads(lzma.decompress((RECORDS / release / "listings.json.xz").read_bytes()))
    if release == "0.1.0":
        return {command: in_present_form(command, document) for command, document in listings.items()}
    return listings


def unexcused(breaks: Iterable[str], patterns: list[str]) -> list[str]:
    return [line for line in breaks if not any(fnmatchcase(line, pattern) for pattern in patterns)]
