"""What the decisions about mounts take from the nodes, and what they have to tell the user."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from swarm_api.node_volumes_pb2 import MountSources

#: The answers of nodes, by their ids.  A node that was not asked, or did not answer, is absent.
Survey = Mapping[str, MountSources]


@dataclass(slots=True)
class Findings:
    """Whole sentences for the user."""

    objections: list[str] = field(default_factory=list)  #: the change is made only with the user's consent
    warnings: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
