"""The machine's files, for a node that runs from the container image and so has others under the same paths."""

import os
from pathlib import Path, PurePosixPath

ROOT_VARIABLE = "RAFTSWARM_MACHINE_ROOT"  # the image sets it to /proc/1/root
MAX_LINKS = 40  # as in Linux


def runs_in_image() -> bool:
    """Whether this program runs from the container image."""
    return ROOT_VARIABLE in os.environ


def on_machine(path: str | Path) -> Path:
    """Where this program finds what the machine has at an absolute path."""
    return Path(os.environ[ROOT_VARIABLE] + real_path(str(path))) if runs_in_image() else Path(path)


def machine_command(*command: str) -> list[str]:
    """How this program runs one of the machine's."""
    return ["chroot", os.environ[ROOT_VARIABLE], *command] if runs_in_image() else list(command)


def machine_mount_namespace() -> Path | None:
    """The machine's mount namespace, if this program has another."""
    return Path(os.environ[ROOT_VARIABLE]).with_name("ns") / "mnt" if runs_in_image() else None


def real_path(path: str) -> str:
    """What `os.path.realpath` says of an absolute path on the machine: its links lead to the machine's root."""
    if not runs_in_image():
        return os.path.realpath(path)
    found, rest, links = PurePosixPath("/"), path.split("/"), 0
    while rest:
        name = rest.pop(0)
        found = found.parent if name == ".." else found / name
        seen = f"{os.environ[ROOT_VARIABLE]}{found}"
        if links < MAX_LINKS and os.path.islink(seen):  # noqa: PTH114 - this one raises nothing
            target = Path(seen).readlink()
            found = PurePosixPath("/") if target.is_absolute() else found.parent
            rest[:0] = str(target).split("/")
            links += 1
    return str(found)
