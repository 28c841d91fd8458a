"""Asks systemd whether the machine shuts down."""

import subprocess

from swarm_api.files.machine_files import machine_command

_TIMEOUT_S = 2.0


def is_shutting_down(*, if_unanswered: bool = True, timeout_s: float = _TIMEOUT_S) -> bool:
    """Whether the machine is about to reboot or power off; False without systemd."""
    command = machine_command("systemctl", "is-system-running")
    try:
        done = subprocess.run(command, capture_output=True, timeout=timeout_s, check=False)
    except subprocess.TimeoutExpired:
        return if_unanswered
    except OSError:
        return False
    return done.stdout.strip() == b"stopping"
