"""Types the commands of pages of the manual on hosts, and knows which ones it has left out."""

import os
import pty
import re
import subprocess
import time
from pathlib import Path

from testbed.host import Host
from tests import manual

DEADLINE_S = 300
_BLOCK = re.compile(r"^ *```(\w*)\n(.*?)^ *```", re.DOTALL | re.MULTILINE)
_INLINE_COMMAND = re.compile(r"`((?:swarm-cli|restic)\s[^`]+)`")


def _blocks(text: str) -> list[str]:
    """Return the blocks that a reader types or saves. Those marked `text` are output or diagrams."""
    return [block for language, block in _BLOCK.findall(text) if language != "text"]


class Reader:
    """Works in one folder, which all hosts see. `own_values` replace the examples' addresses and placeholders."""

    def __init__(self, pages: list[str], folder: Path) -> None:
        self.folder = folder
        self.own_values: dict[str, str] = {}
        text = "\n".join(map(manual.read, pages))
        self.left_out = _blocks(text) + _INLINE_COMMAND.findall(text)

    def save(self, link: str, name: str, block: int = 0) -> None:
        """Write a block of a section to a file."""
        (self.folder / name).write_text(self._take(link, block))

    def follow(self, link: str, host: Host, block: int = 0) -> str:
        """Run a block of a section, confirm what it asks, and return its output. Each command must succeed."""
        done = self.type(self._take(link, block), host)
        assert done.returncode == 0, f"{link}: {done.stderr}"
        return done.stdout

    def type(self, script: str, host: Host) -> subprocess.CompletedProcess[str]:
        """Run commands until one fails, confirm what they ask, and print them with their output."""
        began = time.monotonic()
        keyboard, terminal = pty.openpty()
        try:
            os.write(keyboard, b"y\n" * len(script.splitlines()))
            done = subprocess.run(
                host.exec_argv(["bash", "-e", "-o", "pipefail", "-c", f"cd {self.folder}\n{script}"]),
                env=host.environment(),
                stdin=terminal,
                capture_output=True,
                text=True,
                timeout=DEADLINE_S,
                check=False,
            )
        finally:
            os.close(keyboard)
            os.close(terminal)
        print(f"--- {host.name}, {time.monotonic() - began:.0f} s\n{script}{done.stdout}{done.stderr}", flush=True)
        return done

    def _take(self, link: str, number: int) -> str:
        block = _blocks(manual.read(link))[number]
        if block in self.left_out:  # a recipe may be followed several times
            self.left_out.remove(block)
        for example, value in self.own_values.items():
            block = block.replace(example, value)
        return block
