"""The reference that is generated from the commands' help."""

import re

import markdown
import pytest

from scripts.command_reference import on_page_markdown, with_list
from tests import manual


@pytest.fixture(scope="module")
def page() -> str:
    return on_page_markdown(manual.read("reference/commands.md"))


def test_the_list_in_the_repository_is_current() -> None:
    stored = manual.read("reference/commands.md")
    assert "| `route address add` |" in stored
    assert stored == with_list(stored), "run .venv/bin/python scripts/command_reference.py --write"


def test_each_command_that_a_group_lists_has_a_section(page: str) -> None:
    sections = {manual.anchor(title) for title in re.findall(r"^##+ (.*)", page, re.MULTILINE)}
    assert "swarm-cli-route-address-add" in sections
    assert set(re.findall(r"\]\(#(.*?)\)", page)) == sections - {"swarm-cli"}


def test_signs_of_markdown_in_the_help_stay_text(page: str) -> None:
    section = page.partition("### swarm-cli service update\n")[2].partition("\n##")[0]
    shown = markdown.markdown(section, extensions=["tables", "fenced_code"])
    assert "swarm-cli service update [OPTIONS]" in shown
    assert "pause|continue|rollback" in shown.replace("&#124;", "|")
    assert "<em>" not in shown
