"""The list of the Python client's methods, which is generated from the code."""

from scripts.python_reference import on_page_markdown, with_list
from tests import manual


def test_the_list_in_the_repository_is_current():
    stored = manual.read("reference/python.md")
    assert "`scale(name, replicas)`" in stored
    assert stored == with_list(stored), "run .venv/bin/python scripts/python_reference.py --write"


def test_the_site_also_has_the_optional_arguments():
    assert "def logs(selection: LogSelection, options: " in on_page_markdown(manual.read("reference/python.md"))


def test_other_pages_stay_as_they_are():
    assert on_page_markdown("# Title\n") == "# Title\n"
