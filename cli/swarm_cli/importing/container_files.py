"""The files that a container has besides its image and its mounts.

Compose copies in the secrets and configs that it does not take from a file, and records that nowhere.
"""

import posixpath
from pathlib import PurePosixPath

from swarm_api.defaults import SECRETS_FOLDER
from swarm_api.naming import name_error
from swarm_api.spec.anonymous_volumes import is_disposable

from swarm_cli.importing.survey import Engine, Json
from swarm_cli.importing.workload import Workload

_MOST_NAMED_FILES = 20
_MOUNTED_BY_ENGINE = ("/sbin/docker-init", "/usr/sbin/docker-init", "/usr/bin/docker-init")


def add_own_files(workload: Workload, container: Json, engine: Engine) -> None:
    """Make secrets of the files in the folder of secrets, and name the others."""
    name = container["Name"].lstrip("/")
    changed = engine.changes.get(container["Id"], [])
    if changed is None:
        workload.notes.append(f"may have files outside its volumes, which are not moved: 'docker diff {name}' failed.")
        return
    left = []
    for path in _files(changed, container):
        folder, file = posixpath.split(path)
        secret = f"{workload.full_name}_{file}"
        if PurePosixPath(folder) == PurePosixPath(SECRETS_FOLDER) and not name_error(secret, "secret"):
            _add_secret(workload, secret, path)
        else:
            left.append(path)
    if left:
        workload.notes.append(
            f"{name} has files outside its volumes, which are not moved: {_first_of(left)}. "
            "If they are configs or data, copy them out with 'docker cp' and mount them."
        )


def _files(changed: list[str], container: Json) -> list[str]:
    """Return the changed paths without mount points and the folders that lead to other paths."""
    folders = {posixpath.dirname(path) for path in changed}
    mount_points = {mount["Destination"] for mount in container["Mounts"]}
    mount_points.update(container["HostConfig"].get("Tmpfs") or (), _MOUNTED_BY_ENGINE)
    return sorted(set(changed) - folders - mount_points)


def _add_secret(workload: Workload, secret: str, path: str) -> None:
    if secret not in workload.copied_secrets:
        workload.copied_secrets[secret] = path
        workload.keys.setdefault("secrets", []).append({"source": secret, "target": path})
        workload.notes.append(f"{path} becomes the secret {secret}, which every user in the container can read.")


def _first_of(paths: list[str]) -> str:
    ordered = sorted(paths, key=lambda path: (_is_scratch(path), path.count("/")))
    named = ", ".join(ordered[:_MOST_NAMED_FILES])
    others = len(ordered) - _MOST_NAMED_FILES
    return f"{named}, and {others} more that 'docker diff' lists" if others > 0 else named


def _is_scratch(path: str) -> bool:
    if PurePosixPath(path).is_relative_to(SECRETS_FOLDER):
        return False
    return is_disposable(path) or path.endswith((".log", ".pyc"))
