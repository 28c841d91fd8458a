"""A node's assignments, grouped so that a change is seen without reading what it has left alone.

Nearly all assignments of a large cluster are members of a network: gateways, endpoints and services.  They are kept
encoded.  Nobody can change bytes, so whatever was computed from equal ones is still right.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from swarm_api.dispatcher_pb2 import Assignment, EndpointAssignment, SessionMessage

_MEMBER_KINDS = ("gateway", "endpoint", "service")

#: By key, each as a SessionMessage that sets only it. Such messages, one after the other, are one that sets them all.
Members = Mapping[str, bytes]


@dataclass(frozen=True, repr=False)  # it holds secrets
class GroupedAssignments:
    """A complete set of assignments, which never changes."""

    members: Mapping[str, Members] = field(default_factory=dict)  # by network id
    others: tuple[Assignment, ...] = ()

    def __iter__(self) -> Iterator[Assignment]:
        yield from self.others
        yield from SessionMessage.FromString(self.encoded_members()).set

    def encoded_members(self) -> bytes:
        """Return an encoded SessionMessage that sets the members of all networks."""
        return b"".join([b"".join(members.values()) for members in self.members.values()])

    def endpoints_of(self, task_ids: Collection[str]) -> list[EndpointAssignment]:
        """Return the endpoints of these tasks. Members that name none of them are not decoded."""
        if not task_ids:
            return []
        names_one = re.compile(b"|".join(re.escape(task_id.encode()) for task_id in task_ids)).search
        named = (encoded for members in self.members.values() for encoded in filter(names_one, members.values()))
        return [item.endpoint for item in decoded(named) if item.endpoint.task_id in task_ids]

    def changed(self, removed: set[str], added: Iterable[tuple[str, Assignment]]) -> "GroupedAssignments":
        """Return the set without these keys, and with these items. Untouched networks keep their `Members` object."""
        others = [item for item in self.others if item.key not in removed]
        touched = {
            network_id: {key: encoded for key, encoded in members.items() if key not in removed}
            for network_id, members in self.members.items()
            if not members.keys().isdisjoint(removed)
        }
        for key, item in added:
            kind = item.WhichOneof("item") or ""
            if kind not in _MEMBER_KINDS:
                others.append(item)
                continue
            network_id = getattr(item, kind).network_id
            if network_id not in touched:
                touched[network_id] = dict(self.members.get(network_id, {}))
            touched[network_id][key] = SessionMessage(set=[item]).SerializeToString()
        networks = {**self.members, **touched}
        return GroupedAssignments({key: members for key, members in networks.items() if members}, tuple(others))


def grouped(assignments: Iterable[Assignment]) -> GroupedAssignments:
    """Group the assignments, unless they are grouped already."""
    if isinstance(assignments, GroupedAssignments):
        return assignments
    keyed = [(item.key or str(place), item) for place, item in enumerate(assignments)]
    return GroupedAssignments().changed(set(), keyed)


def decoded(members: Iterable[bytes]) -> Iterable[Assignment]:
    """Return the assignments in some values of `Members`."""
    return SessionMessage.FromString(b"".join(members)).set
