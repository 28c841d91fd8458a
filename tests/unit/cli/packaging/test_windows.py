"""The client on a Python that lacks the modules of Unix."""

import subprocess
import sys
from pathlib import Path

import pytest


@pytest.mark.long
@pytest.mark.parametrize("command", ["up", "build", "node ls", "cluster up --print 127.0.0.1"])
def test_on_windows_one_sentence_names_wsl(command: str, tmp_path: Path) -> None:
    """The libraries are imported first, because they would look for Windows' own modules."""
    windows = "sys.modules.update(fcntl=None, termios=None); sys.platform = 'win32'"
    program = f"import asyncio, grpc, sys; from swarm_cli.main import main; {windows}; main()"
    words = [sys.executable, "-c", program, *command.split()]
    done = subprocess.run(words, cwd=tmp_path, env={"HOME": str(tmp_path), "PATH": ""}, capture_output=True, text=True)
    (sentence,) = done.stderr.splitlines()
    assert sentence.endswith("install and run swarm-cli in WSL.")
    assert done.returncode == 1
