"""Settings of the daemons, and the logs they ask for."""

import json
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest
from swarm_api.daemon_settings import DaemonSettings, SettingsError, load_settings


@dataclass(frozen=True, slots=True)
class Baker(DaemonSettings):
    """A daemon's settings."""

    oven: str = "small"


def written(folder: Path, text: str) -> dict[str, object]:
    (folder / "c.toml").write_text(text)
    return {"config_file": str(folder / "c.toml")}


def test_flags_win_over_the_file_and_the_file_over_the_defaults(tmp_path: Path) -> None:
    text = 'state_dir = "/a"\nrun_dir = "/b"\n[baker]\noven = "large"\n[painter]\nbrush = 1\n'
    found = load_settings(Baker, "baker", written(tmp_path, text) | {"run_dir": "/c", "log_level": None})
    assert (found.state_dir, found.run_dir, found.oven) == (Path("/a"), Path("/c"), "large")
    assert (found.log_level, found.config_file) == ("info", tmp_path / "c.toml")


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("baker = true\n", "baker must be a section"),
        ('\nstate_dir\u00a0= "/a"', "in line 2, .* no-break space"),
        ("state_dir = 7\n", "state_dir must be a text"),
        ("state_dir = \n", "cannot be read"),
        ('log_level = "loud"', "log_level must be one of debug"),
        ('log_format = "xml"', "log_format must be one of auto"),
    ],
)
def test_a_mistake_is_named(tmp_path: Path, text: str, complaint: str) -> None:
    with pytest.raises(SettingsError, match=complaint):
        load_settings(Baker, "baker", written(tmp_path, text))
    with pytest.raises(SettingsError, match="/nowhere does not exist"):
        load_settings(Baker, "baker", {"config_file": "/nowhere"})


def test_unknown_keys_are_named_with_the_nearest_known_one(tmp_path):
    text = 'statedir = "/a"\noven = "large"\n[Baker]\n[baker]\noevn = "large"\n[worker]\nx = 1\n'
    found = load_settings(Baker, "baker", written(tmp_path, text))
    assert found.oven == "small"
    assert [warning.partition("has no setting ")[2] for warning in found.warnings] == [
        "'statedir', so it is ignored; did you mean state_dir above the first section?",
        "'oven', so it is ignored; did you mean oven in [baker]?",
        "'Baker', so it is ignored; did you mean [baker]?",
        "'oevn', so it is ignored; did you mean oven in [baker]?",
    ]


def test_logs_have_the_events_of_libraries_too() -> None:
    script = """
from swarm_api.runtime import logs
import logging, structlog
logs.configure("info", "json")
structlog.get_logger("ours").info("baked", loaves=3)
logging.getLogger("theirs").warning("too %s", "hot")
logging.getLogger("theirs").debug("not asked for")
"""
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, timeout=30, check=True)
    events = [json.loads(line) for line in done.stderr.splitlines()]
    assert [(event["logger"], event["level"], event["event"]) for event in events] == [
        ("ours", "info", "baked"),
        ("theirs", "warning", "too hot"),
    ]
    assert events[0]["loaves"] == 3
