"""Stacks: everything in a compose file, in one commit.

Each object in the request is compared with the existing one of the same name, and created, updated or left alone.  The
whole request is decided in one transaction, in which services already see its networks, secrets and configs; so a file
is accepted or refused as a whole.
"""

from collections.abc import Iterable
from typing import Any, cast

from swarm_api.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
    ListRequest,
    ListStacksResponse,
    RemoveRequest,
    RemoveStackResponse,
    StackChange,
    StackSummary,
)
from swarm_api.ids import new_id
from swarm_api.kinds import CONFIG, NETWORK, SECRET, SERVICE, STACK, Kind, O, Stored, kind_of, name_of
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service, Stack
from swarm_api.spec.field_diff import changed_fields
from swarm_api.spec.validation_network import effective
from swarm_api.specs_pb2 import ConfigSpec, NetworkSpec, SecretSpec, ServiceSpec

from swarm_manager.control import permitted
from swarm_manager.control.data_objects import new_data_object
from swarm_manager.control.networks import new_network
from swarm_manager.control.permitted import find, sees, select, visible
from swarm_manager.control.references import users_of
from swarm_manager.control.resource import leaving
from swarm_manager.control.service_checks import refuse_cycle, refuse_unfit_partners, resolve_spec
from swarm_manager.control.service_updates import with_spec
from swarm_manager.control.services import new_service
from swarm_manager.control.versions import plan_update
from swarm_manager.control.writes import check_spec, write
from swarm_manager.core.state.objects import copy_of, port_key, published_ports
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.transaction import Transaction
from swarm_manager.errors import AlreadyExistsError, RefusedError
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder


class StackRpcs(ServicerBase):
    """ListStacks, DeployStack, RemoveStack."""

    async def ListStacks(self, request: ListRequest) -> ListStacksResponse:
        """All stacks, and how many services each has."""
        view = await self._view(stale=request.stale)
        chosen = select(view, view.stacks.values(), request.filter)
        counts = [len(_members(visible(view, SERVICE), stack.annotations.name)) for stack in chosen]
        summaries = [StackSummary(stack=stack, services=n) for stack, n in zip(chosen, counts, strict=True)]
        return ListStacksResponse(stacks=summaries, version=view.index)

    async def DeployStack(self, request: DeployStackRequest) -> DeployStackResponse:
        """Create what is missing and update what changed; with `dry_run`, only return the changes."""
        check_spec(request)
        if request.dry_run:
            snapshot, changes = await self._store.read(), ChangeSetBuilder()
            planned = Deployment(snapshot, changes, request).run()
            permitted.check(snapshot, changes)
            return planned

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> DeployStackResponse:
            return Deployment(snapshot, changes, request).run()

        return await write(self._store, request, DeployStackResponse, decide)

    async def RemoveStack(self, request: RemoveRequest) -> RemoveStackResponse:
        """Remove a stack's services, networks, secrets and configs, except what other services use."""

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> RemoveStackResponse:
            stack = find(snapshot, STACK, request.id)
            return RemoveStackResponse(changes=_remove_members(snapshot, changes, stack))

        return await write(self._store, request, RemoveStackResponse, decide)


def _members(objects: Iterable[Any], stack: str) -> list[Any]:
    """The objects that belong to a stack and were not removed, by name."""
    own = [
        obj
        for obj in objects
        if obj.spec.annotations.labels.get(STACK_LABEL) == stack and not getattr(obj, "pending_delete", False)
    ]
    return sorted(own, key=name_of)


class Deployment:
    """One deploy request, decided on one snapshot."""

    def __init__(self, snapshot: Snapshot, changes: ChangeSetBuilder, request: DeployStackRequest) -> None:
        self._before = snapshot
        self._txn = Transaction(snapshot)  # the snapshot with the changes so far
        self._changes = changes
        self._request = request
        self._summary: list[StackChange] = []
        self._followers: dict[str, Service] = {}  # not in the request, but use a secret or config whose data changes

    def run(self) -> DeployStackResponse:
        """Decide all of it; raises ManagerError when any part is not possible."""
        request = self._request
        stack_id = self._deploy_stack()
        for network in request.networks:
            self._deploy_network(self._labelled(network))
        for secret in request.secrets:
            self._deploy_data_object(SECRET, self._labelled(secret))
        for config in request.configs:
            self._deploy_data_object(CONFIG, self._labelled(config))
        self._release_ports()
        for service in request.services:
            self._deploy_service(self._labelled(service))
        if request.prune:
            self._prune()
        members = _members(self._txn.services.values(), request.name)  # only now all are as they will be
        refuse_cycle(self._txn, members)
        refuse_unfit_partners(self._txn, members)
        for follower in self._followers.values():
            self._changes.follow(follower)
            if sees(self._txn)(follower):
                self._note(follower, StackChange.ACTION_UPDATED)
        return DeployStackResponse(stack_id=stack_id, changes=self._summary)

    def _deploy_stack(self) -> str:
        found = self._txn.id_of_name(STACK.number, self._request.name)
        if found is None:
            stack = Stack(id=new_id(), source=self._request.source)
            stack.annotations.name = self._request.name
            self._changes.create(stack)
            return stack.id
        known = self._txn.stacks[found]
        if known.source != self._request.source:
            changed = copy_of(known)
            changed.source = self._request.source
            self._changes.update(changed)
        return found

    def _labelled(self, spec: Any) -> Any:
        copy = copy_of(spec)
        copy.annotations.labels[STACK_LABEL] = self._request.name
        return copy

    def _existing(self, kind: Kind[O], name: str) -> O | None:
        """The stack's own object of this name; None when there is none. Raises when it belongs to others."""
        permitted.require(self._txn, ["create", "update"], kind.noun, name)
        found = self._txn.id_of_name(kind.number, name)
        if found is None:
            return None
        obj: Any = self._txn.get(kind.number, found)
        owner = obj.spec.annotations.labels.get(STACK_LABEL)
        if owner != self._request.name:
            whose = f"belongs to the stack {owner}" if owner else "belongs to no stack"
            raise AlreadyExistsError(
                f"The {kind.noun} {name} exists already and {whose}; rename it in the file, or declare it external."
            )
        return cast("O", obj)

    def _deploy_network(self, spec: NetworkSpec) -> None:
        name = spec.annotations.name
        existing = self._existing(NETWORK, name)
        if existing is None:
            self._create(new_network(self._txn, spec))
        elif effective(existing) == spec:
            self._note(existing, StackChange.ACTION_UNCHANGED)
        elif _attachable(effective(existing)) == spec:
            changed = copy_of(existing)
            changed.spec.attachable = True
            self._changes.update(changed)
            self._txn.put(NETWORK.number, changed)
            self._note(changed, StackChange.ACTION_UPDATED)
        else:
            raise RefusedError(
                f"The network {name} cannot be changed while it exists; remove the stack {self._request.name} and "
                "deploy it again, or give the network another name."
            )

    def _deploy_data_object(self, kind: Kind[Any], spec: SecretSpec | ConfigSpec) -> None:
        existing = self._existing(kind, spec.annotations.name)
        if existing is None:
            self._create(new_data_object(self._txn, spec))
            return
        if existing.spec == spec:
            self._note(existing, StackChange.ACTION_UNCHANGED)
            return
        check_spec(spec)
        update = plan_update(self._txn, existing, spec, self._changes.now)
        update.record(self._changes, self._txn)
        if update.replaced is not None:
            self._txn.put(kind.number, update.replaced)
        self._txn.put(kind.number, update.current)
        self._note(update.current, StackChange.ACTION_UPDATED)
        # The request's own services find the new version by its name; other users are updated here.
        requested = {spec.annotations.name for spec in self._request.services}
        for user in update.users:
            if user.spec.annotations.name not in requested:
                self._followers[user.id] = user
                self._txn.put(SERVICE.number, user)

    def _release_ports(self) -> None:
        """Free the ports that the stack's services give up, so that others of the request can have them."""
        wanted = {spec.annotations.name: set(map(port_key, spec.endpoint.ports)) for spec in self._request.services}
        for service in _members(self._txn.services.values(), self._request.name):
            kept = wanted.get(service.spec.annotations.name)
            if kept is None and not self._request.prune:
                continue
            named = {port_key(port) for port in service.spec.endpoint.ports if port.published_port}
            given_up = set(published_ports(service)) if kept is None else named - kept
            if given_up:
                self._txn.put(SERVICE.number, _without_ports(service, given_up))

    def _deploy_service(self, spec: ServiceSpec) -> None:
        found = self._existing(SERVICE, spec.annotations.name)
        existing = None if found is None else self._before.services.get(found.id)
        if existing is None:
            self._create(new_service(self._txn, spec))
            return
        if spec.annotations.name in self._request.keep_replicas and existing.spec.HasField("replicated"):
            had = existing.spec.replicated
            spec.replicated.replicas = had.replicas or had.stopped_replicas or spec.replicated.replicas
        # Restarts that were forced by hand stay counted, so a deploy that changes nothing restarts nothing.
        spec.task.force_update = max(spec.task.force_update, existing.spec.task.force_update)
        changed = with_spec(existing, resolve_spec(self._txn, spec, existing), self._changes.now)
        if changed is existing:
            self._note(existing, StackChange.ACTION_UNCHANGED)
            return
        self._changes.update(changed)
        self._txn.put(SERVICE.number, changed)
        self._note(changed, StackChange.ACTION_UPDATED)
        self._summary[-1].changed = changed_fields(existing.spec, changed.spec)

    def _prune(self) -> None:
        kept = {spec.annotations.name for spec in self._request.services}
        for service in _members(self._txn.services.values(), self._request.name):
            if service.spec.annotations.name not in kept and not service.spec.task.one_off:
                self._followers.pop(service.id, None)
                removed = leaving(self._before.services[service.id])
                self._changes.update(removed)
                self._txn.put(SERVICE.number, removed)
                self._note(service, StackChange.ACTION_REMOVED)

    def _create(self, obj: Stored) -> None:
        self._changes.create(obj)
        self._txn.put(kind_of(obj).number, obj)
        self._note(obj, StackChange.ACTION_CREATED)

    def _note(self, obj: Stored, action: "StackChange.Action.ValueType") -> None:
        self._summary.append(_change(obj, action))


def _attachable(spec: NetworkSpec) -> NetworkSpec:
    copy = copy_of(spec)
    copy.attachable = True
    return copy


def _without_ports(service: Service, keys: set[str]) -> Service:
    copy = copy_of(service)
    for endpoint in (copy.spec.endpoint, copy.endpoint):
        left = [port for port in endpoint.ports if port_key(port) not in keys]
        del endpoint.ports[:]
        endpoint.ports.extend(left)
    return copy


def _change(obj: Stored, action: "StackChange.Action.ValueType") -> StackChange:
    return StackChange(kind=kind_of(obj).number, id=obj.id, name=name_of(obj), action=action)


def _remove_members(snapshot: Snapshot, changes: ChangeSetBuilder, stack: Stack) -> list[StackChange]:
    name = stack.annotations.name
    services = _members(snapshot.services.values(), name)
    own_ids = {service.id for service in services}

    def unused(objects: Iterable[Any]) -> list[Any]:
        """The stack's objects that no other service uses."""
        return [o for o in _members(objects, name) if all(user.id in own_ids for user in users_of(snapshot, o.id))]

    networks = unused(snapshot.networks.values())
    data_objects = [*unused(snapshot.secrets.values()), *unused(snapshot.configs.values())]
    for obj in (*services, *networks):
        changes.update(leaving(obj))
    for obj in (*data_objects, stack):
        changes.delete(obj)
    return [_change(obj, StackChange.ACTION_REMOVED) for obj in (*services, *networks, *data_objects)]
