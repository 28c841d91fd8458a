"""What a daemon writes to its log."""

import json
import logging
from collections.abc import Iterator

import pytest
import structlog
from swarm_api.runtime import logs


@pytest.fixture(autouse=True)
def own_logging(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Other tests keep their configuration."""
    before, level = structlog.get_config(), logging.root.level
    monkeypatch.setattr(logging.root, "handlers", [])
    yield
    structlog.configure(**before)
    logging.root.setLevel(level)


def test_without_a_terminal_each_event_is_a_line_of_json(capsys: pytest.CaptureFixture[str]) -> None:
    logs.configure("info", "auto")
    structlog.get_logger("raft").debug("left out")
    structlog.get_logger("raft").error("cannot write", path="a\nb", exc_info=OSError("disk full"))
    logging.getLogger("library").warning("%d retries", 3)
    ours, theirs = map(json.loads, capsys.readouterr().err.splitlines())
    assert (ours["logger"], ours["level"], ours["event"], ours["path"]) == ("raft", "error", "cannot write", "a\nb")
    assert ours["exception"] == "OSError: disk full" and ours["timestamp"].endswith("Z")
    assert (theirs["logger"], theirs["level"], theirs["event"]) == ("library", "warning", "3 retries")


def test_the_style_for_people_has_no_colors_in_a_file(capsys: pytest.CaptureFixture[str]) -> None:
    logs.configure("debug", "console")
    structlog.get_logger("raft").debug("elected", term=3)
    line = capsys.readouterr().err
    assert ("elected" in line, "term=3" in line, "\x1b" in line) == (True, True, False)
