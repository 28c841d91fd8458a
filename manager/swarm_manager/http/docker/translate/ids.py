"""The ids of containers. Services, tasks, nodes, networks, secrets and configs have our own, as in Swarm mode."""

import hashlib


def hex_id(object_id: str) -> str:
    """Return the 64 hexadecimal digits by which Docker's clients know one of our objects."""
    return hashlib.sha256(object_id.encode()).hexdigest()
