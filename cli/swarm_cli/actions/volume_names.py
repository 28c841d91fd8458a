"""Lets the commands for volumes and backups take the short names of the compose file in the working folder."""

from collections.abc import Mapping, Sequence
from contextlib import suppress

from swarm_api.client.errors import DeniedError
from swarm_api.client.resources import make_filter
from swarm_api.compose import ComposeError

from swarm_cli.project_choice import ProjectChoice
from swarm_cli.session import current


def full_volume_names(names: Sequence[str]) -> list[str]:
    """Return the cluster's names. A name that the cluster has as it is written keeps that meaning."""
    in_file = _volumes_of_file() if any(names) else {}
    return [in_file[name] if name in in_file and not _is_known(name) else name for name in names]


def full_volume_name(name: str) -> str:
    """Return the same for one name."""
    return full_volume_names([name])[0]


def _volumes_of_file() -> Mapping[str, str]:
    if not ProjectChoice().finds_file():
        return {}
    from swarm_api.compose.names import names_of

    with suppress(ComposeError):  # a restore must not depend on a file that is being edited
        project = ProjectChoice().load(reads_pipes=False)
        return names_of(project, project.name).volumes
    return {}


def _is_known(name: str) -> bool:
    """A volume that was deleted is still known by its backups."""
    client = current().client
    with suppress(DeniedError):
        return bool(client.volumes.list(make_filter(names=[name])) or client.backups.list([name]).backups)
    return False
