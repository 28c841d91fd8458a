"""The client's requests, one class for each kind of object.  `Client` (client.py) has an instance of each.

Where a method takes a name, it takes an id, a unique prefix of an id, or a name.  Lists have the version from which to
watch.  Errors: swarm_api.client.errors.
"""

import contextlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Generic, TypeVar

from google.protobuf.duration_pb2 import Duration
from google.protobuf.message import Message

from swarm_api import control_pb2 as api
from swarm_api.client.channel import ManagerConnection
from swarm_api.client.errors import ConflictError, InvalidRequestError
from swarm_api.client.pinning import call_pinning
from swarm_api.ids import new_id
from swarm_api.kinds import CONFIG, GROUP, NETWORK, ROLE, SECRET, SERVICE, USER, Kind, O
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Config, Group, Network, Node, Role, Secret, Service, Task, User
from swarm_api.releases import Release
from swarm_api.specs_pb2 import (
    ConfigSpec,
    GroupSpec,
    NetworkSpec,
    NodeSpec,
    RoleSpec,
    SecretSpec,
    ServiceSpec,
    UserSpec,
)
from swarm_api.text.enums import from_label
from swarm_api.types_pb2 import PortConfig, Share, TaskState

S = TypeVar("S", bound=Message)
T = TypeVar("T")
_EDIT_ATTEMPTS = 5


class Listing(list[T]):
    """The objects of the cluster's state at `version`.

    To follow them without a gap, watch from there: `client.watch(["service"], resume_from=services.version)`.
    """

    def __init__(self, objects: Iterable[T], version: int) -> None:
        super().__init__(objects)
        self.version = version


def make_filter(
    *,
    ids: Iterable[str] = (),
    id_prefixes: Iterable[str] = (),
    names: Iterable[str] = (),
    name_prefixes: Iterable[str] = (),
    labels: Mapping[str, str] | None = None,
) -> api.Filter:
    """A filter for the `list` methods: an object must match each argument, with at least one of its values."""
    return api.Filter(
        ids=list(ids),
        id_prefixes=list(id_prefixes),
        names=list(names),
        name_prefixes=list(name_prefixes),
        labels=dict(labels or {}),
    )


def edit(
    read: Callable[[], O], change: Callable[[S], None], write: Callable[[O, S], O], *, attempts: int = _EDIT_ATTEMPTS
) -> O:
    """Read an object, change a copy of its spec, and write that; all of it again after a ConflictError."""

    def attempt() -> O:
        current: Any = read()
        spec = type(current.spec)()
        spec.CopyFrom(current.spec)
        change(spec)
        return write(current, spec)

    for _ in range(attempts - 1):
        with contextlib.suppress(ConflictError):
            return attempt()
    return attempt()


class _Resource:
    def __init__(self, connection: ManagerConnection) -> None:
        self._connection = connection


class Collection(_Resource, Generic[O, S]):
    """Requests for a kind of object that is created from a spec.

    The RPCs and their requests are named after the kind: ListSecrets, GetSecret, CreateSecret, RemoveSecret.
    """

    _kind: Kind[O]

    def list(self, filter: api.Filter | None = None) -> Listing[O]:  # noqa: A002 - the field's name in the API
        """All objects, or those that match, by name."""
        response = self._call(f"List{self._name}s", api.ListRequest(filter=filter))
        return Listing(getattr(response, self._kind.plural), response.version)

    def get(self, name: str) -> O:
        """An object; NotFoundError when it does not exist."""
        return self._object(self._call(f"Get{self._name}", api.GetRequest(id=name)))

    def create(self, spec: S) -> O:
        """Create an object; AlreadyExistsError when the name is taken."""
        request = getattr(api, f"Create{self._name}Request")(spec=spec, request_id=new_id())
        return self._object(self._call(f"Create{self._name}", request))

    def remove(self, name: str) -> str:
        """Remove an unused object, or a service with its tasks; returns its id."""
        response: api.RemoveResponse = self._call(
            f"Remove{self._name}", api.RemoveRequest(id=name, request_id=new_id())
        )
        return response.id

    @property
    def _name(self) -> str:
        return self._kind.message.__name__

    def _call(self, rpc: str, request: Message) -> Any:
        return self._connection.call(lambda stub: getattr(stub, rpc), request)

    def _object(self, response: Any) -> O:
        found: O = getattr(response, self._kind.noun)
        return found


#: Returns the login to the registry of a service's image, as `registry_logins.own_login` makes it, or None.
LoginFor = Callable[[ServiceSpec], SecretSpec | None]


def change_request(
    action: str,
    services: Sequence[str] | Mapping[str, int],
    *,
    stack: str,
    grace_s: int | None,
    file: api.ComposeOutline | None,
    as_compose: bool,
    keep_finished: bool,
) -> api.ChangeServicesRequest:
    """Return the request of `Services.change`."""
    request = api.ChangeServicesRequest(stack=stack, stop_grace_period=_duration(grace_s), request_id=new_id())
    if as_compose:
        request.as_compose = True
    if file is not None:
        request.file.CopyFrom(file)
    request.action = from_label(api.ChangeServicesRequest.Action, action)
    for name in [services] if isinstance(services, str) else services:
        request.targets.add(service=name, replicas=services[name] if isinstance(services, Mapping) else None)
    if keep_finished:
        request.keep_finished = True
    return request


def _duration(seconds: int | None) -> Duration | None:
    return None if seconds is None else Duration(seconds=seconds)


class _UnfitServiceError(InvalidRequestError, ValueError):
    """The manager's refusal, as the ValueError that `scale`, `stop` and `start` promise."""


class Services(Collection[Service, ServiceSpec]):
    """Requests for services."""

    _kind = SERVICE

    def create(
        self, spec: ServiceSpec, *, on_warning: Callable[[str], None] | None = None, login_for: LoginFor | None = None
    ) -> Service:
        """Create a service; AlreadyExistsError when the name is taken. `on_warning` gets the managers' warnings.

        `login_for` returns the login to a registry that is stored for the service, if there is one.
        """
        login = login_for(spec) if login_for else None
        request = api.CreateServiceRequest(spec=spec, request_id=new_id(), registry_login=login)
        return self._write("CreateService", request, on_warning)

    def _write(self, rpc: str, request: Any, on_warning: Callable[[str], None] | None) -> Service:
        response = call_pinning(self._connection, rpc, request)
        _pass_on(response.warnings, on_warning)
        return self._object(response)

    def remove(self, name: str, *, on_warning: Callable[[str], None] | None = None) -> str:
        """Remove a service with its tasks, and return its id. `on_warning` gets the managers' warnings."""
        response: api.RemoveResponse = self._call("RemoveService", api.RemoveRequest(id=name, request_id=new_id()))
        _pass_on(response.warnings, on_warning)
        return response.id

    def of_stack(self, stack: str) -> Listing[Service]:
        """The services of a stack, including those that are being removed."""
        return self.list(make_filter(labels={STACK_LABEL: stack}))

    def list_with_progress(self, filter: api.Filter | None = None) -> api.ListServicesResponse:  # noqa: A002
        """The services, and their progress by service id."""
        return self._connection.call(lambda stub: stub.ListServices, api.ListRequest(filter=filter))

    def ports(self, name: str, slot: int = 0) -> Sequence[api.PortAddress]:
        """Where the service's published ports answer; with `slot`, on the node of that task."""
        return self.ports_with_note(name, slot).ports

    def ports_with_note(self, name: str, slot: int = 0) -> api.ListServicePortsResponse:
        """The published ports, and a note if no task listens on one of them."""
        request = api.ListServicePortsRequest(id=name, slot=slot)
        return self._connection.call(lambda stub: stub.ListServicePorts, request)

    def get_with_progress(self, name: str) -> api.GetServiceResponse:
        """A service and its progress."""
        return self._connection.call(lambda stub: stub.GetService, api.GetRequest(id=name))

    def update(
        self,
        service: Service,
        spec: ServiceSpec,
        *,
        canary: Share | None = None,
        grace_s: int | None = None,
        allow_mount_changes: bool | None = None,
        refresh_image: bool = False,
        on_warning: Callable[[str], None] | None = None,
        login_for: LoginFor | None = None,
    ) -> Service:
        """Replace the spec of `service`; ConflictError when it changed since it was read.

        `canary`: update only these tasks until `promote`; None: as `spec.update.canary` says.
        `grace_s` replaces the time that the present containers have to stop.
        `refresh_image` pins the service to what its image's name stands for now.
        `on_warning`, `login_for`: see `create`.
        `allow_mount_changes`: unless it is True, a change that would hide data from the service is refused.
        """
        version = service.meta.version
        request = api.UpdateServiceRequest(
            id=service.id,
            version=version,
            spec=spec,
            canary=canary,
            refresh_image=refresh_image,
            registry_login=login_for(spec) if login_for else None,
            allow_mount_changes=allow_mount_changes,
            stop_grace_period=_duration(grace_s),
            request_id=new_id(),
        )
        return self._write("UpdateService", request, on_warning)

    def edit(
        self,
        name: str,
        change: Callable[[ServiceSpec], None],
        *,
        if_version: int = 0,
        canary: Share | None = None,
        grace_s: int | None = None,
        allow_mount_changes: bool | None = None,
        refresh_image: bool = False,
        on_warning: Callable[[str], None] | None = None,
        login_for: LoginFor | None = None,
    ) -> Service:
        """Read, change and write a service; retried after a conflict, so `change` may run several times.

        `if_version` is the spec_version to change; if the spec has another one, ConflictError says who changed what.
        """

        def read() -> Service:
            service = self.get(name)
            service.meta.version.index = if_version or service.meta.version.index
            return service

        def write(service: Service, spec: ServiceSpec) -> Service:
            return self.update(
                service,
                spec,
                canary=canary,
                grace_s=grace_s,
                refresh_image=refresh_image,
                on_warning=on_warning,
                login_for=login_for,
                allow_mount_changes=allow_mount_changes,
            )

        return edit(read, change, write, attempts=1 if if_version else _EDIT_ATTEMPTS)

    def pause(self, name: str) -> Service:
        """Pause the current update or rollback."""
        return self._command(name, api.UpdateServiceRequest.COMMAND_PAUSE)

    def resume(self, name: str, *, ignore_budget: bool = False) -> Service:
        """Resume a paused update or rollback; with `ignore_budget`, also one that a disruption budget holds up."""
        return self._command(name, api.UpdateServiceRequest.COMMAND_RESUME, ignore_budget=ignore_budget)

    def close_ports(self, name: str, ports: Sequence[PortConfig]) -> Service:
        """Close at once these of the service's `retiring.ports`, which serve until their deploy has succeeded."""
        return self._command(name, api.UpdateServiceRequest.COMMAND_CLOSE_PORTS, close_ports=ports)

    def promote(self, name: str) -> Service:
        """Update all tasks to the version of the service's canary."""
        return self._command(name, api.UpdateServiceRequest.COMMAND_PROMOTE)

    def restart(
        self, name: str, task_ids: Sequence[str] = (), *, grace_s: int | None = None, ignore_budget: bool = False
    ) -> Service:
        """Give the service new containers as an update would, or restart only these tasks, or run a job now."""
        return self._command(
            name, api.UpdateServiceRequest.COMMAND_RESTART, task_ids, grace_s, ignore_budget=ignore_budget
        )

    def _command(
        self,
        name: str,
        command: api.UpdateServiceRequest.Command.ValueType,
        task_ids: Sequence[str] = (),
        grace_s: int | None = None,
        *,
        ignore_budget: bool = False,
        close_ports: Sequence[PortConfig] = (),
    ) -> Service:
        request = api.UpdateServiceRequest(
            id=name,
            command=command,
            task_ids=task_ids,
            close_ports=close_ports,
            ignore_budget=ignore_budget,
            stop_grace_period=_duration(grace_s),
            request_id=new_id(),
        )
        return self._connection.call(lambda stub: stub.UpdateService, request).service

    def change(
        self,
        action: str,
        services: Sequence[str] | Mapping[str, int] = (),
        *,
        stack: str = "",
        grace_s: int | None = None,
        file: api.ComposeOutline | None = None,
        as_compose: bool = False,
        keep_finished: bool = False,
    ) -> api.ChangeServicesResponse:
        """`scale`, `stop`, `start` or `restart` services in one commit: `change("scale", {"web": 3, "db": 1})`.

        With `stack`, names are those of its compose file, none means all, and the rules of docker compose apply.
        With `as_compose`, none means the active services of `file`, and `keep_finished` leaves a one-shot that has
        exited with 0 alone unless it is named.
        """
        request = change_request(
            action,
            services,
            stack=stack,
            grace_s=grace_s,
            file=file,
            as_compose=as_compose,
            keep_finished=keep_finished,
        )
        if keep_finished and not self._connection.has_version(Release(0, 8)):
            from swarm_api.client._keep_finished import reword_change

            reword_change(request, self.list_with_progress(make_filter(labels={STACK_LABEL: stack})))
        return self._connection.call(lambda stub: stub.ChangeServices, request)

    def scale(self, name: str, replicas: int, *, on_warning: Callable[[str], None] | None = None) -> Service:
        """Set the number of replicas; ValueError for a service that is not replicated. `on_warning`: see `create`."""
        return self._changed("scale", {name: replicas}, on_warning=on_warning)

    def stop(self, name: str, *, grace_s: int | None = None) -> Service:
        """Stop all tasks until `start`, or suspend a schedule; ValueError for a service that cannot be stopped."""
        return self._changed("stop", [name], grace_s=grace_s)

    def start(self, name: str) -> Service:
        """Run as many tasks as before `stop`; ValueError when that is not known."""
        return self._changed("start", [name])

    def _changed(
        self,
        action: str,
        service: Sequence[str] | Mapping[str, int],
        grace_s: int | None = None,
        on_warning: Callable[[str], None] | None = None,
    ) -> Service:
        try:
            response = self.change(action, service, grace_s=grace_s)
        except InvalidRequestError as error:
            raise _UnfitServiceError(str(error)) from error
        _pass_on(response.warnings, on_warning)
        return self.get(response.services[0].id)

    def rollback(
        self,
        name: str,
        *,
        to_spec_version: int = 0,
        allow_mount_changes: bool | None = None,
        on_warning: Callable[[str], None] | None = None,
    ) -> Service:
        """Return to the previous spec, or to an earlier version."""
        service = self.get(name)
        request = api.UpdateServiceRequest(
            id=service.id,
            version=service.meta.version,
            rollback=True,
            rollback_to=to_spec_version,
            allow_mount_changes=allow_mount_changes,
            request_id=new_id(),
        )
        response = self._connection.call(lambda stub: stub.UpdateService, request)
        _pass_on(response.warnings, on_warning)
        return response.service


def _pass_on(warnings: Sequence[str], on_warning: Callable[[str], None] | None) -> None:
    if on_warning is not None:
        for warning in warnings:
            on_warning(warning)


class Rebalancing(_Resource):
    """Rebalancing of tasks across the nodes."""

    def start(
        self,
        services: Iterable[str] = (),
        *,
        everything: bool = False,
        dry_run: bool = False,
        ignore_budget: bool = False,
    ) -> api.RebalanceResponse:
        """Start moving tasks of these services (none: those that allow it; `everything`: all); returns the moves."""
        request = api.RebalanceRequest(
            services=services, all=everything, dry_run=dry_run, ignore_budget=ignore_budget, request_id=new_id()
        )
        return self._connection.call(lambda stub: stub.Rebalance, request)


class Nodes(_Resource):
    """Requests for nodes."""

    def list(self, filter: api.Filter | None = None) -> Listing[Node]:  # noqa: A002 - the field's name in the API
        """All nodes, or those that match."""
        response = self.list_with_warnings(filter)
        return Listing(response.nodes, response.version)

    def list_with_warnings(self, filter: api.Filter | None = None) -> api.ListNodesResponse:  # noqa: A002
        """The nodes, and warnings by node id."""
        return self._connection.call(lambda stub: stub.ListNodes, api.ListRequest(filter=filter))

    def get(self, name: str) -> Node:
        """A node, by id, prefix of an id, or host name."""
        return self._connection.call(lambda stub: stub.GetNode, api.GetRequest(id=name)).node

    def update(self, node: Node, spec: NodeSpec, *, accept: bool = False, ignore_budget: bool = False) -> Node:
        """Replace the spec of `node`; ConflictError when it changed since it was read.

        `accept`: placement uses the host name, address and resources that the machine reports now.
        `ignore_budget`: tasks stop even if their disruption budgets cannot spare them.
        """
        request = api.UpdateNodeRequest(
            id=node.id,
            version=node.meta.version,
            spec=spec,
            request_id=new_id(),
            accept=accept,
            ignore_budget=ignore_budget,
        )
        return self._connection.call(lambda stub: stub.UpdateNode, request).node

    def edit(
        self, name: str, change: Callable[[NodeSpec], None], *, accept: bool = False, ignore_budget: bool = False
    ) -> Node:
        """Read, change and write a node; retried after a conflict, so `change` may run several times."""
        return edit(
            lambda: self.get(name),
            change,
            lambda node, spec: self.update(node, spec, accept=accept, ignore_budget=ignore_budget),
        )

    def remove(self, name: str, *, force: bool = False, ignore_budget: bool = False) -> str:
        """Remove a node and revoke its certificate; without `force`, only if it is down.  Returns its id."""
        request = api.RemoveNodeRequest(id=name, force=force, ignore_budget=ignore_budget, request_id=new_id())
        return self._connection.call(lambda stub: stub.RemoveNode, request).id

    def remove_compromised(self, name: str) -> api.RemoveCompromisedNodeResponse:
        """Remove a node that someone else controls, and replace what it knew; returns what people must change."""
        request = api.RemoveCompromisedNodeRequest(id=name, request_id=new_id())
        return self._connection.call(lambda stub: stub.RemoveCompromisedNode, request)


class Tasks(_Resource):
    """Requests for tasks."""

    def list(
        self,
        *,
        service: str | None = None,
        node: str | None = None,
        service_ids: Sequence[str] = (),
        node_ids: Sequence[str] = (),
        desired_states: "Sequence[TaskState.ValueType]" = (),
        filter: api.Filter | None = None,  # noqa: A002 - the field's name in the API
    ) -> Listing[Task]:
        """All tasks, or those of a service or node (by name), by slot, the newest first."""
        services, nodes = list(service_ids), list(node_ids)
        if service is not None:
            found = self._connection.call(lambda stub: stub.GetService, api.GetRequest(id=service))
            services.append(found.service.id)
        if node is not None:
            nodes.append(self._connection.call(lambda stub: stub.GetNode, api.GetRequest(id=node)).node.id)
        request = api.ListTasksRequest(
            filter=filter,
            service_ids=services,
            node_ids=nodes,
            desired_states=list(desired_states),
            exact_desired_states=True,
        )
        response = self._connection.call(lambda stub: stub.ListTasks, request)
        return Listing(sorted(response.tasks, key=_reading_order), response.version)

    def get(self, name: str) -> Task:
        """A task, by id or prefix of an id."""
        return self._connection.call(lambda stub: stub.GetTask, api.GetRequest(id=name)).task


def _reading_order(task: Task) -> tuple[str, int, str, int]:
    place = "" if task.slot else task.node_id
    return (task.service_annotations.name, task.slot, place, -task.meta.created_at.ToNanoseconds())


class Networks(Collection[Network, NetworkSpec]):
    """Requests for overlay networks."""

    _kind = NETWORK


class Secrets(Collection[Secret, SecretSpec]):
    """Requests for secrets; managers never return their data."""

    _kind = SECRET

    def update(self, name: str, spec: SecretSpec) -> api.UpdateSecretResponse:
        """Replace the data (unless empty) and the labels; new data replaces the tasks that use the secret."""
        request = api.UpdateSecretRequest(id=name, spec=spec, request_id=new_id())
        return self._connection.call(lambda stub: stub.UpdateSecret, request)


class Configs(Collection[Config, ConfigSpec]):
    """Requests for configs."""

    _kind = CONFIG

    def update(self, name: str, spec: ConfigSpec) -> api.UpdateConfigResponse:
        """Replace the data (unless empty) and the labels; new data replaces the tasks that use the config."""
        request = api.UpdateConfigRequest(id=name, spec=spec, request_id=new_id())
        return self._connection.call(lambda stub: stub.UpdateConfig, request)


class Stacks(_Resource):
    """Requests for stacks."""

    def list(self, filter: api.Filter | None = None) -> Listing[api.StackSummary]:  # noqa: A002 - as in the API
        """All stacks, or those that match, with the number of their services."""
        response = self._connection.call(lambda stub: stub.ListStacks, api.ListRequest(filter=filter))
        return Listing(response.stacks, response.version)

    def deploy(
        self,
        request: api.DeployStackRequest,
        *,
        on_sent: Callable[[int, int], object] = lambda _sent, _total: None,
        on_stored: Callable[[int, int], object] = lambda _stored, _total: None,
    ) -> api.DeployStackResponse:
        """Create or update a stack in one commit; with `dry_run`, only return the changes.

        While large files are sent, `on_sent` gets the bytes that have arrived and those that have to. `on_stored`
        gets the same while far managers store them.
        """
        from swarm_api.client._deploy_files import send_deploy

        stamped = api.DeployStackRequest()
        stamped.CopyFrom(request)
        stamped.request_id = stamped.request_id or new_id()
        if stamped.HasField("compose"):  # the manager may take 25 s to load the file
            return self._connection.call(lambda stub: stub.DeployStack, stamped, budget_s=45, attempt_s=30)
        return send_deploy(self._connection, stamped, on_sent, on_stored)

    def deploy_compose(
        self,
        name: str,
        text: str,
        *,
        variables: Mapping[str, str] | None = None,
        files: Mapping[str, str | bytes] | None = None,
        profiles: Iterable[str] = (),
        prune: bool = False,
        dry_run: bool = False,
        allow_mount_changes: bool = False,
    ) -> api.DeployStackResponse:
        """Have the manager load and deploy a compose file.  `files` has the files that it names, by their paths."""
        compose = api.ComposeInput(variables=variables, profiles=profiles)
        for path, content in (files or {}).items():
            compose.files.add(path=path, data=content.encode() if isinstance(content, str) else content)
        request = api.DeployStackRequest(name=name, source=text, compose=compose, prune=prune, dry_run=dry_run)
        request.allow_mount_changes = allow_mount_changes
        return self.deploy(request)

    def history(self, name: str) -> api.GetStackHistoryResponse:
        """The revisions that are kept of a stack, newest first."""
        return self._connection.call(lambda stub: stub.GetStackHistory, api.GetRequest(id=name))

    def rollback(
        self,
        name: str,
        revision: int = 0,
        *,
        dry_run: bool = False,
        allow_mount_changes: bool | None = None,
        step_back: bool = False,
        show_values: bool = False,
    ) -> api.DeployStackResponse:
        """Deploy a revision again, by default the one before the latest; otherwise as `deploy`.

        With `step_back`, changes by hand are undone first, and a second rollback goes further back. With
        `show_values`, a dry run has the values of variables and commands.
        """
        request = api.RollbackStackRequest(
            id=name, revision=revision, dry_run=dry_run, allow_mount_changes=allow_mount_changes, request_id=new_id()
        )
        if step_back:
            request.step_back = True
        if show_values:
            request.show_values = True
        return self._connection.call(lambda stub: stub.RollbackStack, request)

    def remove(
        self,
        name: str,
        *,
        grace_s: int | None = None,
        keep: Iterable[str] = (),
        on_warning: Callable[[str], None] | None = None,
    ) -> Sequence[api.StackChange]:
        """Remove a stack and its objects, except the services named in `keep` and what they use; returns the changes.

        `grace_s` replaces the time that the containers have to stop.
        """
        request = api.RemoveStackRequest(
            id=name, keep_services=keep, stop_grace_period=_duration(grace_s), request_id=new_id()
        )
        response = self._connection.call(lambda stub: stub.RemoveStack, request)
        _pass_on(response.warnings, on_warning)
        return list(response.changes)


class _Subjects(Collection[O, S]):
    """Requests for a kind that decides what people may do."""

    def update(self, subject: O, spec: S) -> O:
        """Replace the spec; ConflictError when it changed since it was read."""
        request = getattr(api, f"Update{self._name}Request")(
            id=subject.id, version=subject.meta.version, spec=spec, request_id=new_id()
        )
        return self._object(self._call(f"Update{self._name}", request))

    def edit(self, name: str, change: Callable[[S], None]) -> O:
        """Read, change and write; retried after a conflict, so `change` may run several times."""
        return edit(lambda: self.get(name), change, self.update)


class Users(_Subjects[User, UserSpec]):
    """Requests for users."""

    _kind = USER


class Groups(_Subjects[Group, GroupSpec]):
    """Requests for groups of users."""

    _kind = GROUP


class Roles(_Subjects[Role, RoleSpec]):
    """Requests for roles; the list has also those that every cluster has."""

    _kind = ROLE
