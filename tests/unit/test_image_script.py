"""The `swarm-cli` of a machine whose node runs from the container image."""

import subprocess
from pathlib import Path

import pytest

SCRIPT = Path(__file__).parents[2] / "distribution/swarm-cli"
SEEN = ["/home/me/my app", "/etc/shop", "/development", "/library/shop", "/systems", "/processing", "/usr/src/cabin"]
THE_IMAGE_S = ["/", "/lib", "/lib64", "/usr/lib/raftswarm", "/usr/sbin", "/usr/local/bin", "/proc/1", "/sys", "/dev"]


@pytest.mark.parametrize("folder", [*SEEN, *THE_IMAGE_S])
def test_it_sees_the_current_folder_unless_the_image_needs_its_own(tmp_path: Path, folder: str) -> None:
    (tmp_path / "docker").write_text("#!/bin/sh\nprintf '%s\\n' \"$@\"\n")
    (tmp_path / "docker").chmod(0o755)
    command = ["/bin/sh", "-c", 'PWD=$1; . "$0"', str(SCRIPT), folder]
    arguments = subprocess.check_output(command, env={"PATH": str(tmp_path)}, text=True).splitlines()
    assert (f"{folder}:{folder}" in arguments) == (folder in SEEN)
