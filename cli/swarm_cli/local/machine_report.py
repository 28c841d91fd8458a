"""What this machine can say of itself as a node, also when no manager answers."""

import os
import subprocess
from collections import deque
from collections.abc import Iterator
from pathlib import Path

from swarm_api.defaults import CONFIG_FILE, SYSTEMD_UNIT
from swarm_api.files.user_text import characters
from swarm_api.text.plain_data import to_data

from swarm_cli.errors import DaemonError
from swarm_cli.local.daemon import Daemon, local_node_id, node_paths
from swarm_cli.render.document import format_document
from swarm_cli.session import Session


def machine_report(session: Session, log_lines: int) -> Iterator[tuple[str, str]]:
    """Names and texts: the daemon's status, its settings, and the last lines of its logs.

    Nothing when this machine neither is a node nor tried to become one, or when the user may not know.
    """
    paths = node_paths(session)
    if not local_node_id(session) and not os.access(paths.log_dir, os.R_OK):
        return
    yield "status.json", _status(Daemon(paths))
    if Path(CONFIG_FILE).is_file():
        yield "raftswarm.toml", characters(Path(CONFIG_FILE).read_bytes(), "replace")
    for log in sorted(paths.log_dir.glob("*.log")):
        with log.open(errors="replace") as lines:
            yield log.name, "".join(deque(lines, log_lines))
    if journal := _journal(log_lines):
        yield "journal.log", journal


def _status(daemon: Daemon) -> str:
    if not daemon.answers():
        return format_document({"error": "The daemon (swarm-worker) does not answer."}, "json")
    try:
        return format_document(to_data(daemon.status()), "json")
    except DaemonError as error:
        return format_document({"error": str(error)}, "json")


def _journal(log_lines: int) -> str:
    """What systemd keeps of the daemon's log; empty where it does not run."""
    command = ["journalctl", f"--unit={SYSTEMD_UNIT}", f"--lines={log_lines}", "--output=cat", "--no-pager", "--quiet"]
    try:
        return subprocess.run(command, capture_output=True, text=True, errors="replace", check=False).stdout
    except OSError:
        return ""
