"""What the daemon asks of systemd, where the machine has it."""

import subprocess

_TIMEOUT_S = 2.0


def is_shutting_down() -> bool:
    """Whether the machine is about to reboot or power off; False without systemd, True when it does not answer."""
    try:
        done = subprocess.run(["systemctl", "is-system-running"], capture_output=True, timeout=_TIMEOUT_S, check=False)
    except subprocess.TimeoutExpired:
        return True
    except OSError:
        return False
    return done.stdout.strip() == b"stopping"
