"""Could an older release damage what a newer one has run on? If so, a failed update does not fall back.

A folder of the node counts even if no write was reported: a node sees no deletion, and does not watch a file server.
"""

from collections.abc import Collection

from swarm_api.spec._mount_kinds import LOCAL_DATA, writable
from swarm_api.spec.written_data import common_data, written_data
from swarm_api.specs_pb2 import ContainerSpec, TaskSpec


def convertible_data(new: TaskSpec) -> frozenset[str]:
    """Return the volumes and folders whose data a new release may convert."""
    container = ContainerSpec(mounts=writable(new.container.mounts, *LOCAL_DATA))
    return written_data(TaskSpec(container=container))


def data_at_risk(converted: Collection[str], old: TaskSpec) -> str:
    """Return one of these volumes and folders that the old release would write; empty if there is none."""
    return common_data(converted, written_data(old)) or ""
