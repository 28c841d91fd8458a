"""What purging the Debian package must not delete.  The script runs on empty folders, in a mount namespace."""

import subprocess

import pytest

from testbed.layout import CHECKOUT

PREPARE = """
for folder in /run /var/lib /etc; do mount -n -t tmpfs none $folder; done
mkdir -p /run/raftswarm /var/lib/raftswarm/backups
touch /run/raftswarm/worker.pid
"""
MOUNT = "mount -n -t tmpfs none /var/lib/raftswarm/backups; touch /var/lib/raftswarm/backups/one;"


@pytest.mark.parametrize(
    ("before", "kept"),
    [("", ""), ("flock /run/raftswarm/worker.pid", "worker.pid"), (MOUNT, "one")],
    ids=["nothing", "a node that runs from the image", "another file system"],
)
def test_purge_spares(before: str, kept: str) -> None:
    script = f'{PREPARE}{before} sh "$0" purge\nfind /run /var/lib -type f -printf %f'
    command = ["unshare", "--mount", "sh", "-ec", script, str(CHECKOUT / "cli/swarm_cli/packaging/debian/postrm")]
    assert subprocess.check_output(command, text=True) == kept
