"""Asks the manager for the permission of a later step, so that a command is not refused halfway."""

from swarm_api.client.client import Client
from swarm_api.client.errors import DeniedError


def require(client: Client, verb: str, kind: str, name: str) -> None:
    """Raise DeniedError with the manager's refusal unless the user may do this."""
    if refusal := client.access(verb=verb, kind=kind, name=name).refusal:
        raise DeniedError(f"{refusal[0].upper()}{refusal[1:].removesuffix('.')}.")
