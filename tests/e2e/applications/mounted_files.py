"""The files of a project's folder as a container sees them, and what a deploy has done to them."""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from tests.e2e.applications.sides import Project

#: These differ between clones, come and go by themselves, or are the cluster's own.
_LEFT_OUT = ("-name", ".git", "-o", "-name", "__pycache__", "-o", "-name", "*-journal", "-o", "-name", ".raftswarm*")


class Mount(NamedTuple):
    service: str
    source: str
    target: str


class Access(NamedTuple):
    owner: str  # UID:GID
    mode: str


def list_files(project: Project, mount: Mount) -> dict[str, Access]:
    """Return the folder and everything below it, by the path in the container."""
    find = ("find", mount.target, "(", *_LEFT_OUT, ")", "-prune", "-o", "-printf", r"%U:%G %m %p\n")
    rows = (line.split(" ", 2) for line in project.execute(mount.service, *find).splitlines())
    return {path: Access(owner, mode) for owner, mode, path in rows}


def faults(before: Mapping[str, Access], after: Mapping[str, Access], added: str) -> Iterator[str]:
    """Describe what is wrong after a deploy that should only have added the file `added`."""
    for path, old in sorted(before.items()):
        if path not in after:
            yield f"{path} has gone"
        elif after[path] != old:
            yield f"{path} went from {' '.join(old)} to {' '.join(after[path])}"
    folder = added.rpartition("/")[0]
    if added not in after:
        yield f"{added} has not arrived"
    elif after[added].owner != before[folder].owner:
        yield f"{added} belongs to {after[added].owner}, not to {before[folder].owner}"
