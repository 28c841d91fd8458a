"""Ends a member whose PostgreSQL hangs. Patroni does not notice that, because its own connection stays open.

A server that starts, recovers, catches up or is full still answers, if only with a refusal, and one that is down
refuses the connection. Only silence counts.
"""

import os
import signal
import subprocess
import time
from pathlib import Path

LOCK_FILE = Path("/data/postgres/postmaster.pid")
PATIENCE_S = 5
SILENCES = 6  # counted and not timed, so that a pause of the whole machine is only one


def main() -> None:
    patroni = os.getppid()
    silences = 0
    while silences < SILENCES:
        if is_silent() and has_started():
            silences += 1
        else:
            silences = 0
            time.sleep(PATIENCE_S)
    print(f"PostgreSQL has answered no new connection for {SILENCES * PATIENCE_S} s, so this member ends.", flush=True)
    os.kill(patroni, signal.SIGKILL)  # the container ends with it, and is replaced


def is_silent() -> bool:
    try:
        subprocess.run(["pg_isready", "--quiet", "--host=127.0.0.1", "--timeout=0"], timeout=PATIENCE_S, check=False)
    except subprocess.TimeoutExpired:
        return True
    except OSError:  # no memory for a process says nothing about the server
        return False
    return False


def has_started() -> bool:
    """Say whether the server is past its start, in which it may clean up for long before it answers."""
    try:
        status = LOCK_FILE.read_text().splitlines()[7]
    except (OSError, IndexError):
        return False
    return status.strip() in ("ready", "standby")


if __name__ == "__main__":
    main()
