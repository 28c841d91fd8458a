"""Who gets the values of an object, such as its variables and commands: only those who may update it.

The rule goes by the types in an answer, so it holds for every RPC. A value belongs to the nearest object around it.
One that belongs to none is for admins only.
"""

from collections.abc import Iterator
from typing import Any, TypeVar

from google.protobuf.message import Message
from swarm_api.control_pb2 import StackChange
from swarm_api.kinds import CLUSTER, CONFIG, NETWORK, SERVICE, STACK, VOLUME, kind_of
from swarm_api.objects_pb2 import Cluster, Config, Network, Service, Stack, Task, Volume
from swarm_api.releases import Release, cluster_version
from swarm_api.routes_pb2 import RouteStatus
from swarm_api.spec.values import VALUE_FIELDS, WITHHELD, fields_towards_values, messages_in, withhold

from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.access.grants import Grants
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View

M = TypeVar("M", bound=Message)

_OWNING_KINDS = (SERVICE, STACK, CONFIG, NETWORK, VOLUME, CLUSTER)


def withholds_values(view: View) -> bool:
    """Say whether the rule has begun. A manager of 0.7 shows all values, and would store a withheld one as real."""
    return cluster_version(view.cluster) >= Release(0, 8)


def shows_values(view: View, allowed: Grants, kind: str, name: str) -> bool:
    """Say whether someone with these permissions gets the values of the object of this name."""
    return allowed.may("update", kind, name) or not withholds_values(view)


def as_permitted(view: View, allowed: Grants, answer: M) -> M:
    """Return the answer without the values that these permissions do not give. The original is not changed."""
    if not fields_towards_values(answer.DESCRIPTOR) or not withholds_values(view):
        return answer
    if all(allowed.may_all("update", kind.noun) for kind in _OWNING_KINDS):
        return answer
    shown = copy_of(answer)
    for part in _closed_parts(allowed, shown):
        withhold(part)
        _withhold_release_ids(part)
    return shown


def _closed_parts(allowed: Grants, message: Message) -> Iterator[Message]:
    if (owner := owner_of(message)) is not None:
        if not allowed.may("update", *owner):
            yield message
        return
    leading = fields_towards_values(message.DESCRIPTOR)
    if not leading.isdisjoint(VALUE_FIELDS):
        yield message
        return
    for field, value in message.ListFields():
        if field in leading:
            for part in messages_in(field, value):
                yield from _closed_parts(allowed, part)


def owner_of(message: Message) -> tuple[str, str] | None:
    """Return the kind and name of the object to which all values in this message belong; None if it does not tell."""
    match message:
        case Task():
            return SERVICE.noun, permission_name(message)
        case Service() | Stack() | Config() | Network() | Volume() | Cluster():
            return kind_of(message).noun, permission_name(message)
        case StackChange():  # only those of services have specs
            return SERVICE.noun, message.name
        case RouteStatus():
            return SERVICE.noun, message.service
    return None


def _withhold_release_ids(message: Message) -> None:
    """The id of a release is a digest of its spec, against which someone could try passwords."""
    marker = WITHHELD.encode()
    references: list[Any] = []
    if isinstance(message, Task):
        references = [message.fallback, message.folders.overwrite]
    elif isinstance(message, Service):
        references = [message.skipped_run, message.file_overwrite, *message.newer_writers]
        for held in message.rollout.held:
            held.id = marker
        for waiting in message.rollout.waiting:
            waiting.id = marker
            del waiting.superseded[:]
    for reference in references:
        if reference.release:
            reference.release = marker
