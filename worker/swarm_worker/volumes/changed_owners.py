"""Carries a `chown` of the only checkout into a written folder, and takes it back when the release before returns."""

import os
from pathlib import Path

from swarm_api.spec._ignore_rules import parents_of
from swarm_api.spec._sent_files import SentFiles

from swarm_worker.volumes.folder_files import FolderFiles, entries
from swarm_worker.volumes.sent_list import SentList, key_of

Owner = tuple[int, int]


def change_owners(folder: Path, listed: SentList, sent: SentFiles, release: str) -> None:
    """Give the volume the owners of a release that is new to it, and note that in its list. Raises OSError."""
    if release == listed.release:
        return
    if release == listed.before_owners:
        earlier = {
            path: listed.given_owners[key_of(path)] for path in sent.entries if key_of(path) in listed.given_owners
        }
    else:
        earlier = {os.fsdecode(owner.path): (owner.uid, owner.gid) for owner in sent.facts.earlier_owners}
    given = {path: (entry.uid, entry.gid) for path, entry in sent.entries.items() if path in earlier}
    if given:
        _replace_owners(folder, sent, earlier, given)
        listed.before_owners = listed.release
        listed.given_owners = {key_of(path): owner for path, owner in given.items()}


def _replace_owners(folder: Path, sent: SentFiles, earlier: dict[str, Owner], given: dict[str, Owner]) -> None:
    """What containers have made follows the nearest sent folder. An owner that a container has set stays."""
    files = FolderFiles(folder)
    for path in ["", *(path for path, *_ in entries(folder, lambda _: True))]:
        model = max((one for one in (path, *parents_of(path)) if one in sent.entries), key=len, default=None)
        if model is None or model not in given:
            continue
        if (access := files.access(path)) is not None and (access.uid, access.gid) == earlier[model]:
            uid, gid = given[model]
            files.set_access(path, access._replace(uid=uid, gid=gid))
