"""docs/architecture.md is a map: every package has its line, and every name on it exists."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
TEXT = (ROOT / "docs" / "architecture.md").read_text()
PACKAGES = ("manager/swarm_manager", "worker/swarm_worker", "cli/swarm_cli", "proto/swarm_api")
INDENT = 4


def mapped() -> Iterator[Path]:
    """The paths on the map.  What is indented is inside of the folder above; files after a folder are inside of it."""
    drawing = TEXT.partition("## Map")[2].split("```")[1]
    folders: list[Path] = []
    for line in filter(str.strip, drawing.splitlines()):
        depth = (len(line) - len(line.lstrip())) // INDENT
        parent = folders[depth - 1] if depth else Path()
        for name in re.findall(r"(?:^|  |, )((?:\w+/)+|\w+\.py)(?=[ ,]|$)", line.strip()):
            yield parent / name
            if name.endswith("/"):
                folders[depth:] = [parent / name]
                parent /= name


def test_every_name_on_the_map_exists() -> None:
    assert [str(path) for path in mapped() if not (ROOT / path).exists()] == []


def test_every_package_is_on_the_map() -> None:
    packages = {file.parent.relative_to(ROOT) for top in PACKAGES for file in (ROOT / top).rglob("__init__.py")}
    assert packages - set(mapped()) == set()


def test_every_file_that_the_index_names_exists() -> None:
    index = TEXT.partition("## Find your way")[2].partition("## Map")[0]
    named = re.findall(r"`([\w/]+\.py)`", index)
    tops = (
        "",
        "manager/swarm_manager",
        "manager/swarm_manager/core/schedule",
        "proto/swarm_api",
        "worker/swarm_worker",
        "worker/swarm_worker/net",
        "cli/swarm_cli/render",
    )
    assert named
    assert [name for name in named if not any((ROOT / top / name).exists() for top in tops)] == []


@pytest.mark.long
def test_every_python_file_that_the_documentation_names_exists() -> None:
    files = {str(path.relative_to(ROOT)) for path in ROOT.rglob("*.py") if ".venv" not in path.parts}
    pages = [*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md")]
    named = {(page.name, name) for page in pages for name in re.findall(r"`((?:\w+/)*\w+\.py)`", page.read_text())}
    others = {"syncobj.py", "tcp_connection.py"}  # PySyncObj's
    missing = {(page, name) for page, name in named if not any(f"/{file}".endswith(f"/{name}") for file in files)}
    assert {pair for pair in missing if pair[1] not in others} == set()
