"""The daemon as a unit of systemd.

The Debian package brings the unit; for other installations a copy is written to /etc. Either way a drop-in has the
command, with the path of the swarm-worker that belongs to this swarm-cli.
"""

import subprocess
from collections.abc import Sequence
from pathlib import Path

from swarm_api.defaults import SYSTEMD_UNIT

from swarm_cli.errors import DaemonError

PACKAGED_FILE = Path("/usr/lib/systemd/system") / SYSTEMD_UNIT
_OWN_FILE = Path("/etc/systemd/system") / SYSTEMD_UNIT
_DROP_IN = Path(f"{_OWN_FILE}.d") / "00-command.conf"
_DROP_IN_TEXT = """\
# Written by 'swarm-cli init' or 'swarm-cli join'; removed by 'swarm-cli leave'.
[Service]
ExecStart=
ExecStart={command}
"""


def unit_text() -> str:
    """The content of the unit's file."""
    return Path(__file__).with_name(SYSTEMD_UNIT).read_text()


def enable(command: Sequence[str]) -> None:
    """Have systemd run this command at every boot. Raises DaemonError."""
    try:
        _DROP_IN.parent.mkdir(exist_ok=True)
        _DROP_IN.write_text(_DROP_IN_TEXT.format(command=" ".join(map(_quoted, command))))
        if not PACKAGED_FILE.exists():
            _OWN_FILE.write_text(unit_text())
    except OSError as error:
        raise DaemonError(f"The unit {_OWN_FILE} cannot be written: {error.strerror}.") from error
    _systemctl("enable", "--quiet", SYSTEMD_UNIT)  # also reads the files again


def is_ours() -> bool:
    """Whether `enable` has left something for `disable` to remove."""
    return _DROP_IN.exists() or _has_own_file()


def disable() -> None:
    """Stop the daemon, and undo `enable`. Raises DaemonError."""
    _systemctl("disable", "--quiet", "--now", SYSTEMD_UNIT)
    if _has_own_file():
        _OWN_FILE.unlink()
    _DROP_IN.unlink(missing_ok=True)
    if _DROP_IN.parent.exists() and not any(_DROP_IN.parent.iterdir()):
        _DROP_IN.parent.rmdir()
    _systemctl("daemon-reload")


def restart() -> bool:
    """Start the daemon, and wait until it is ready; False when it ends instead."""
    return _run("systemctl", "restart", SYSTEMD_UNIT).returncode == 0


def last_line() -> str:
    """The last line that the daemon wrote to the journal."""
    _run("journalctl", "--sync")
    return _run("journalctl", "--identifier=swarm-worker", "--lines=1", "--output=cat", "--quiet").stdout.strip()


def _has_own_file() -> bool:
    """Whether `enable` wrote the unit. Next to a packaged one, a file that differs is the operator's edit of it."""
    return _OWN_FILE.exists() and (not PACKAGED_FILE.exists() or _OWN_FILE.read_text() == unit_text())


def _quoted(word: str) -> str:
    """A word of a systemd command line."""
    escaped = word.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%").replace("$", "$$")
    return f'"{escaped}"' if " " in word or "'" in word else escaped


def _systemctl(*arguments: str) -> None:
    done = _run("systemctl", *arguments)
    if done.returncode != 0:
        said = " ".join((done.stderr or done.stdout).split()).rstrip(".")
        raise DaemonError(f"'systemctl {' '.join(arguments)}' failed: {said or f'exit code {done.returncode}'}.")


def _run(*command: str) -> "subprocess.CompletedProcess[str]":
    return subprocess.run(command, capture_output=True, text=True, check=False)
