"""The documentation's links lead somewhere, and readers find every page."""

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from swarm_api.kinds import KIND_OF_NOUN

from tests.manual import anchor, read
from tests.programs import needs

ROOT = Path(__file__).parents[2]
PAGES = (*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md"), *(ROOT / "examples").rglob("*.md"))


def links(page: Path) -> Iterator[tuple[Path, str]]:
    """The files that a page links to, with the headings in them."""
    for target in re.findall(r"\]\(([^)\s]+)\)", page.read_text()):
        if "://" not in target:
            path, _, heading = target.partition("#")
            yield (page.parent / path).resolve() if path else page, heading


def headings(page: Path) -> set[str]:
    """The headings of a page as links name them."""
    titles = re.findall(r"^#+ (.*)$", page.read_text(), re.MULTILINE)
    return {anchor(title) for title in titles}


def test_every_link_leads_to_a_file_and_a_heading() -> None:
    found = [(page, target, heading) for page in PAGES for target, heading in links(page)]
    assert found
    assert [(page.name, target.name) for page, target, _ in found if not target.exists()] == []
    assert [
        (page.name, heading) for page, target, heading in found if heading and heading not in headings(target)
    ] == []


def test_the_index_lists_every_page() -> None:
    index = ROOT / "docs/index.md"
    listed = {index} | {target for target, _ in links(index)}
    assert [page.name for page in (ROOT / "docs").rglob("*.md") if page not in listed] == []


@needs("git")
def test_every_page_that_code_or_a_message_names_exists() -> None:
    search = ["git", "grep", "-IhoE", r"\bdocs/[a-z0-9/-]+(\.[a-z]+(#[a-z0-9-]+)?)?", "--", ":!tests/data", ":!*.json"]
    named = subprocess.run(search, cwd=ROOT, capture_output=True, text=True, check=True).stdout.split()
    for link in set(named):
        path, _, heading = link.partition("#")
        assert (ROOT / path).exists(), link
        assert not heading or heading in headings(ROOT / path), link


def test_the_manual_names_every_type_of_event() -> None:
    (row,) = re.findall(r"^\| `type` \|(.*)", read("operate/monitoring.md"), re.MULTILINE)
    assert set(re.findall(r"`(\w+)`", row)) == set(KIND_OF_NOUN)


@pytest.mark.long
def test_the_site_builds_without_warnings(tmp_path: Path) -> None:
    subprocess.run([sys.executable, "-m", "mkdocs", "build", "--strict", "--site-dir", tmp_path], cwd=ROOT, check=True)
    assert 'href="start/tutorial/"' in (tmp_path / "index.html").read_text()
