"""What a node's worker says of its machine, and how much of that counts.

A worker could claim another node's host name, or a thousand processors, to attract tasks and their secrets.  So
placement uses the host name, address and resources that the node joined with; later ones wait until an operator accepts
them (`swarm-cli node update --accept`).  Less than was accepted counts at once.
"""

from collections.abc import Iterator

from swarm_api.objects_pb2 import Node, NodeClaims
from swarm_api.types_pb2 import Resources

#: A machine's memory differs a little with each kernel; more than this is another machine.
_NOTABLE_GROWTH = 1.1


def hostname_of(node: Node) -> str:
    """The host name that constraints compare, and that people use."""
    return node.spec.hostname or machine_hostname(node)


def machine_hostname(node: Node) -> str:
    """The machine's own host name, as it was accepted; an operator may have given the node another."""
    return node.accepted.hostname or node.description.hostname


def address_of(node: Node) -> str:
    """The address that constraints compare."""
    return node.accepted.address or node.status.address


def claims_of(node: Node) -> NodeClaims:
    """What the machine reports now."""
    hostname, resources = node.description.hostname, node.description.resources
    return NodeClaims(hostname=hostname, address=node.status.address, resources=resources)


def usable_resources(node: Node) -> Resources:
    """What tasks may reserve: what the machine reports, but not more than was accepted, or than the operator allows."""
    have, limit = node.description.resources, node.spec.resources
    accepted = node.accepted.resources if node.accepted.HasField("resources") else have

    def usable(name: str) -> int:
        found: int = min(getattr(have, name), getattr(accepted, name))
        return min(found, getattr(limit, name) or found)

    return Resources(
        nano_cpus=usable("nano_cpus"),
        memory_bytes=usable("memory_bytes"),
        generic={name: min(count, accepted.generic.get(name, 0)) for name, count in have.generic.items()},
    )


def own_hostname(node: Node) -> str:
    """A host name that no other node has, made of the machine's."""
    return f"{machine_hostname(node)}-{node.id[:5]}"


def unaccepted(node: Node) -> Iterator[str]:
    """What the machine reports and no operator accepted, each as `host name n9 (was n4)`."""
    old, new = node.accepted, claims_of(node)
    if old.hostname and new.hostname and new.hostname != old.hostname:
        yield f"host name {new.hostname} (was {old.hostname})"
    if old.address and new.address and new.address != old.address:
        yield f"address {new.address} (was {old.address})"
    if not old.HasField("resources"):
        return
    have, had = new.resources, old.resources
    if have.nano_cpus > had.nano_cpus * _NOTABLE_GROWTH:
        yield f"{have.nano_cpus / 1e9:g} CPUs (were {had.nano_cpus / 1e9:g})"
    if have.memory_bytes > had.memory_bytes * _NOTABLE_GROWTH:
        yield f"{have.memory_bytes / 2**30:.1f} GiB of memory (were {had.memory_bytes / 2**30:.1f})"
    for name, count in sorted(have.generic.items()):
        if count > had.generic.get(name, 0):
            yield f"{count} {name} (were {had.generic.get(name, 0)})"
