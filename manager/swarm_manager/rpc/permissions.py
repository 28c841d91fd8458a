"""Who may call each RPC, as the .proto files say (auth.proto).  An RPC without roles admits no one."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from google.protobuf.descriptor import FileDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass
from grpc_health.v1 import health_pb2
from grpc_reflection.v1alpha import reflection_pb2
from swarm_api import (
    alerts_pb2,
    audit_pb2,
    auth_pb2,
    backup_restores_pb2,
    backup_targets_pb2,
    backups_pb2,
    builds_pb2,
    ca_pb2,
    certificates_pb2,
    containers_pb2,
    control_pb2,
    dispatcher_pb2,
    docker_view_pb2,
    doctor_pb2,
    floating_addresses_pb2,
    images_pb2,
    log_drain_pb2,
    oidc_pb2,
    overview_pb2,
    raft_pb2,
    readings_pb2,
    reboots_pb2,
    registries_pb2,
    routes_pb2,
    stack_follows_pb2,
    standalone_pb2,
    transfers_pb2,
    volumes_pb2,
)

from swarm_manager.rpc import reflection_v1

#: gRPC's own files cannot have our options.  Their RPCs show nothing of the state, and admit these roles.
_STANDARD = dict.fromkeys((health_pb2.DESCRIPTOR, reflection_pb2.DESCRIPTOR, reflection_v1.DESCRIPTOR), "user,manager")

SERVED = (
    control_pb2.DESCRIPTOR,
    dispatcher_pb2.DESCRIPTOR,
    ca_pb2.DESCRIPTOR,
    certificates_pb2.DESCRIPTOR,
    raft_pb2.DESCRIPTOR,
    floating_addresses_pb2.DESCRIPTOR,
    reboots_pb2.DESCRIPTOR,
    stack_follows_pb2.DESCRIPTOR,
    standalone_pb2.DESCRIPTOR,
    backup_targets_pb2.DESCRIPTOR,
    oidc_pb2.DESCRIPTOR,
    audit_pb2.DESCRIPTOR,
    backups_pb2.DESCRIPTOR,
    backup_restores_pb2.DESCRIPTOR,
    builds_pb2.DESCRIPTOR,
    registries_pb2.DESCRIPTOR,
    containers_pb2.DESCRIPTOR,
    readings_pb2.DESCRIPTOR,
    volumes_pb2.DESCRIPTOR,
    docker_view_pb2.DESCRIPTOR,
    doctor_pb2.DESCRIPTOR,
    alerts_pb2.DESCRIPTOR,
    log_drain_pb2.DESCRIPTOR,
    overview_pb2.DESCRIPTOR,
    routes_pb2.DESCRIPTOR,
    images_pb2.DESCRIPTOR,
    transfers_pb2.DESCRIPTOR,
    *_STANDARD,
)


@dataclass(frozen=True, slots=True)
class Rule:
    """One RPC: whom it admits, who answers it, and which side streams."""

    path: str
    roles: frozenset[str]
    leader_only: bool
    request_streams: bool
    response_streams: bool
    request_type: type[Message]
    permission: str = ""  # what a person needs: a verb and a kind, or "none"; empty: all permissions
    confidential: bool = False  # the audit log has every call
    unmetered: bool = False  # only the opening of a stream counts against the caller's budget
    is_standard: bool = False  # health or reflection: a user needs no permission, and the manager no quorum
    without_quorum: bool = False  # a manager that has lost its leader still answers from its own copy

    @property
    def has_request_id(self) -> bool:
        """Whether a repeated call is recognized by its `request_id`."""
        return "request_id" in self.request_type.DESCRIPTOR.fields_by_name

    @property
    def may_be_stale(self) -> bool:
        """Whether the caller may ask for the copy of the manager that it calls."""
        return "stale" in self.request_type.DESCRIPTOR.fields_by_name

    def belongs_to_leader(self, request: Message) -> bool:
        """Whether the leader must answer this call, because it needs the latest state."""
        if self.may_be_stale:
            return not getattr(request, "stale")  # noqa: B009 - a field some request types have
        return self.leader_only


def read_rules(files: Iterable[FileDescriptor] = SERVED) -> Mapping[str, Rule]:
    """The rules of all RPCs in these files, by gRPC path (`/swarm.v1.Control/GetInfo`)."""
    rules = {}
    for service in (service for file in files for service in file.services_by_name.values()):
        for method in service.methods:
            options = method.GetOptions()
            roles = _STANDARD.get(service.file, options.Extensions[auth_pb2.roles]).split(",")
            path = f"/{service.full_name}/{method.name}"
            rules[path] = Rule(
                path=path,
                roles=frozenset(role.strip() for role in roles if role.strip()),
                leader_only=options.Extensions[auth_pb2.leader_only],
                request_streams=bool(method.client_streaming),
                response_streams=bool(method.server_streaming),
                request_type=GetMessageClass(method.input_type),
                permission=options.Extensions[auth_pb2.permission],
                confidential=options.Extensions[auth_pb2.confidential],
                unmetered=options.Extensions[auth_pb2.unmetered],
                is_standard=service.file in _STANDARD,
                without_quorum=options.Extensions[auth_pb2.without_quorum],
            )
    return rules
