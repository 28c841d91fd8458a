"""Reads the documentation, for the tests that run its commands."""

import re
from pathlib import Path

DOCS = Path(__file__).parents[1] / "docs"


def anchor(title: str) -> str:
    """Return the name that links use for a heading."""
    return re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-")


def read(link: str) -> str:
    """Return a page (`use/images.md`), or one of its top-level sections (`use/images.md#registries`)."""
    page, _, wanted = link.partition("#")
    text = (DOCS / page).read_text()
    if not wanted:
        return text
    return {anchor(section.partition("\n")[0]): section for section in text.split("\n## ")}[wanted]
