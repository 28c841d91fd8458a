"""Removes what shared objects say of other namespaces from an answer.

Everyone sees nodes and the cluster's settings, and these mention images, networks and namespaces.  The rules here go by
the type of a message, so they hold in whichever answer it appears.
"""

import re
from collections.abc import Callable
from functools import cache, cached_property
from typing import Any, TypeVar

from google.protobuf.descriptor import Descriptor
from google.protobuf.message import Message
from swarm_api.control_pb2 import GetInfoResponse
from swarm_api.kinds import NETWORK, SERVICE, name_of
from swarm_api.namespaces import is_in
from swarm_api.objects_pb2 import NodeDescription, Service, Volume
from swarm_api.specs_pb2 import ClusterSpec

from swarm_manager.core.access.grants import Grants
from swarm_manager.core.access.images import named_by, own_names, versions_of
from swarm_manager.core.data.claims import (
    claims_on,
    set_claims,
)
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.node_resources import image_keys
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View

M = TypeVar("M", bound=Message)

_LISTING_OTHERS = frozenset({"NodeDescription", "ClusterSpec", "Volume"})
#: By message, the fields that may quote what a node says of its problems.
_QUOTING_NODES = {
    "NodeDescription": ("network_problems", "proxy_problem", "manager_problem"),
    "ListNodesResponse": ("warnings",),
    "GetInfoResponse": ("warnings",),
    "ClusterEvent": ("reason", "message"),
    "Alert": ("id", "reason"),
    "Problem": ("id", "reason"),
    "Judgement": ("reason",),
}
#: Precedes the text of an unexpected error, which may quote any object.
LAST_ERROR = "Last error: "
_QUOTED_ERROR = re.compile(f"(?<={LAST_ERROR}).*")
_NETWORK_NAME = re.compile(r"(?<=[Nn]etwork )[\w.-]*\w")
_NAMESPACE_NAME = re.compile(r"(?<=B in namespace )[^\s,)]+")  # after its size
#: One of the sentences that end a proxy's problem, with its host name.
_UNSERVED_HOST = re.compile(
    r"The (?:route|certificate) for (\S+) is (?:closed|not used): .*?(?= The (?:route|certificate) for |$)"
)


def is_limited(allowed: Grants) -> bool:
    """Say whether there may be services or networks that the user may not see."""
    return not (allowed.may_all("get", SERVICE.noun) and allowed.may_all("get", NETWORK.noun))


def without_others(view: View, allowed: Grants, answer: M) -> M:
    """Return the answer as a limited user may see it. The original is not changed."""
    if not _may_mention_others(answer.DESCRIPTOR):
        return answer
    shown = copy_of(answer)
    _Filter(view, allowed).apply(shown)
    return shown


@cache
def _may_mention_others(kind: Descriptor) -> bool:
    if kind.name in _LISTING_OTHERS or kind.name in _QUOTING_NODES:
        return True
    return any(_may_mention_others(field.message_type) for field in kind.fields if field.message_type is not None)


class _Filter:
    """The rules for one user and one state."""

    def __init__(self, view: View, allowed: Grants) -> None:
        self._view = view
        self._allowed = allowed

    def apply(self, message: Message) -> None:
        """Change the message and all messages in it."""
        if isinstance(message, NodeDescription):
            self._filter_machine(message)
        elif isinstance(message, ClusterSpec):
            self._filter_settings(message)
        elif isinstance(message, Volume):
            self._filter_users(message)
        elif isinstance(message, GetInfoResponse):
            _keep(message.quotas, lambda usage: self._concerns_user(usage.quota.namespace))
        for field, value in message.ListFields():
            if field.name in _QUOTING_NODES.get(message.DESCRIPTOR.name, ()):
                _rewrite(message, field.name, self._without_names)
            elif field.message_type is not None and _may_mention_others(field.message_type):
                parts = value if field.is_repeated else [value]
                if field.message_type.GetOptions().map_entry:
                    parts = value.values()
                for part in parts:
                    self.apply(part)

    def _filter_machine(self, machine: NodeDescription) -> None:
        if not self._allowed.may_all("get", SERVICE.noun):
            machine.stuck_tasks.clear()  # the overview shows users their own
            machine.failed_parts.clear()
            _keep(machine.images, lambda image: not self._own_images.isdisjoint(image_keys(image)))
            for image in machine.images:
                image.names[:] = own_names(image.names, self._own_images)
        _keep(machine.plain_containers, lambda container: self._sees_network(container.network_id))
        _keep(machine.leaving_networks, self._sees_network)
        _keep(machine.network_faults.network_ids, self._sees_network)

    def _filter_settings(self, settings: ClusterSpec) -> None:
        """Keep the policies that apply to the user. Who may change settings sends them back, and needs all."""
        if self._allowed.may_some("update", "cluster"):
            return
        _keep(settings.namespace_policies, lambda policy: self._concerns_user(policy.namespace))
        _keep(settings.namespace_quotas, lambda quota: self._concerns_user(quota.namespace))

    def _concerns_user(self, namespace: str) -> bool:
        own = (names.namespace for names in self._allowed.names_for("get", SERVICE.noun))
        return any(is_in(namespace, name) or is_in(name, namespace) for name in own)

    def _filter_users(self, volume: Volume) -> None:
        for copy in (*volume.data, *volume.displaced):
            set_claims(copy, [claim for claim in claims_on(copy) if self._sees_service(claim.service)])
        for service in list(volume.left_by):
            if not self._sees_service(service):
                del volume.left_by[service]

    def _without_names(self, text: str) -> str:
        def shown_host(match: re.Match[str]) -> str:
            return match[0] if match[1] in self._own_hosts else "A host name that you may not see is not served."

        def shown_network(match: re.Match[str]) -> str:
            word = match[0]
            is_name = "_" in word or self._view.named(NETWORK, word) is not None  # events outlive their networks
            return "(hidden)" if is_name and not self._allowed.may("get", NETWORK.noun, word) else word

        def shown_namespace(match: re.Match[str]) -> str:
            return match[0] if self._sees_service(match[0]) else "(hidden)"

        text = _QUOTED_ERROR.sub("(hidden).", text)
        text = _NAMESPACE_NAME.sub(shown_namespace, text)
        return _NETWORK_NAME.sub(shown_network, _UNSERVED_HOST.sub(shown_host, text))

    @cached_property
    def _own_services(self) -> list[Service]:
        return [service for service in self._view.services.values() if self._sees_service(name_of(service))]

    @cached_property
    def _own_hosts(self) -> set[str]:
        table = route_table(self._view)
        routes = (served.route for service in self._own_services for served in table.of_service(service.id))
        return {host for route in routes for host in route.hosts}

    @cached_property
    def _own_images(self) -> set[str]:
        return named_by(spec for service in self._own_services for spec in versions_of(service))

    def _sees_service(self, name: str) -> bool:
        return self._allowed.may("get", SERVICE.noun, name)

    def _sees_network(self, network_id: str) -> bool:
        network = self._view.networks.get(network_id)
        return network is not None and self._allowed.may("get", NETWORK.noun, name_of(network))


def _keep(repeated: Any, is_kept: Callable[[Any], bool]) -> None:
    for index in reversed(range(len(repeated))):
        if not is_kept(repeated[index]):
            del repeated[index]


def _rewrite(message: Message, field: str, change: Callable[[str], str]) -> None:
    """Change a field that is a text, or a map or list of texts."""
    value = getattr(message, field)
    if isinstance(value, str):
        setattr(message, field, change(value))
    elif hasattr(value, "items"):
        value.update({key: change(text) for key, text in value.items()})
    else:
        value[:] = map(change, value)
