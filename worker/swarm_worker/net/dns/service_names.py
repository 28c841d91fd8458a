"""Which addresses a service's name means in one network.

    web             the service's virtual IP; without one, its serving tasks
    tasks.web       its serving tasks
    all.tasks.web   for its own stack, also those that start, are not ready or stop
    3.web, web.3    the task in slot 3; of a global service, the one on the node with this id
    2f3c8d0e9a71    the container with this host name, or with this name in Docker; only for its own stack
    _http._tcp.web  where the port named `http` is: a SRV record with the service's name, or one for each task
    web.shop        the service `web` of the stack `shop`, from every stack; also `tasks.web.shop`, `3.web.shop`

Members of a cluster must find each other to become healthy.  So within a stack, a slot or host name that no serving
task has means the unready ones.  And for its own tasks, a service also has those that only have yet to listen.

Several services may have the same name or alias.  `Scope` says which one counts, so that no service can take a name
away from a stack that has it, or from the service whose full name it is.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import IntEnum

_TASKS = "tasks"
ALL_TASKS_PREFIX = "all.tasks."


class Scope(IntEnum):
    """Where a client's names are looked for, the first place first."""

    OWN_STACK = 0  # names of the services of the client's own stack, then their aliases
    FULL_NAME = 1  # `shop_web`, `web.shop`
    OTHER_STACKS = 2  # names and aliases within another stack, if only one has it
    PLAIN_CONTAINERS = 3  # names and aliases of containers that are not tasks, if no service has them


@dataclass(frozen=True)
class Service:
    """A service in one network. All names are in lower case."""

    name: str  # `shop_web`
    stack: str = ""  # `shop`; empty: it belongs to none
    local_name: str = ""  # within its stack: `web`
    aliases: Sequence[str] = ()  # within its stack; several services may share one
    virtual_ip: str = ""
    tasks: Mapping[str, str] = field(default_factory=dict)  # the serving ones: address -> slot, or id of the node
    hosts: Mapping[str, Sequence[str]] = field(default_factory=dict)  # a container's names -> addresses; often one
    ports: Mapping[str, int] = field(default_factory=dict)  # `_http._tcp` -> port of the containers
    unready_tasks: Mapping[str, str] = field(default_factory=dict)  # like `tasks`
    unready_hosts: Mapping[str, Sequence[str]] = field(default_factory=dict)  # like `hosts`
    unproven_tasks: Mapping[str, str] = field(default_factory=dict)  # some of `unready_tasks`
    leaving: bool = False  # its names in this network are about to go

    def tasks_for(self, asker: str) -> Mapping[str, str]:
        """Return the members that a task of the service with this full name finds."""
        return {**self.tasks, **self.unproven_tasks} if asker == self.name else self.tasks

    def addresses_for(self, asker: str) -> Sequence[str]:
        """Return where such a task connects to."""
        return [self.virtual_ip] if self.virtual_ip else list(self.tasks_for(asker))

    def unready_for(self, stack: str) -> Mapping[str, str]:
        """Return the unready tasks that a client of this stack finds."""
        return self.unready_tasks if stack == self.stack else {}


class ServiceNames:
    """The names of all services in a network."""

    def __init__(self, services: Sequence[Service], plain_containers: Mapping[str, Sequence[str]]) -> None:
        self._plain_containers = plain_containers
        in_stacks = {f"{service.local_name}.{service.stack}" for service in services if service.stack}
        by_name = [service for service in services if service.name not in in_stacks]  # no service takes `web.shop`
        self._by_full_name = {service.name: service for service in by_name}
        named = {(service.stack, service.local_name): [service] for service in by_name}
        aliased: dict[tuple[str, str], list[Service]] = {}
        for service in services:
            for alias in service.aliases:
                if service.stack or alias not in self._by_full_name:
                    aliased.setdefault((service.stack, alias), []).append(service)
        self._in_stack = aliased | named
        unready_hosts = _hosts_by_stack((service.stack, service.unready_hosts) for service in services)
        self._hosts = unready_hosts | _hosts_by_stack((service.stack, service.hosts) for service in services)
        self._stacks_with: dict[str, list[str]] = {}
        for stack, name in self._in_stack:
            self._stacks_with.setdefault(name, []).append(stack)

    def stack_of(self, full_name: str) -> str:
        """The stack of a service."""
        service = self._by_full_name.get(full_name)
        return service.stack if service else ""

    def means_itself(self, full_name: str, name: str) -> bool:
        """Whether a task of this service gets its own address for a name: it is the service's, and no task serves yet.

        Otherwise a health check such as `mysqladmin ping -h db` would never pass.
        """
        named = self._in_stack.get((self.stack_of(full_name), name), ())
        return any(one.name == full_name for one in named) and not any(one.tasks for one in named)

    def find(self, name: str, stack: str, scope: Scope, asker: str) -> Sequence[str] | None:
        """The addresses of a name for a client of this stack, in a stable order; None: this scope has no such name.

        `asker` is the full name of the client's service.
        """
        if scope is Scope.PLAIN_CONTAINERS:
            return None if name in self._stacks_with else self._plain_containers.get(name)
        if services := self._services(name, stack, scope):
            return _merged([service.addresses_for(asker) for service in services])
        first, _, after_first = name.partition(".")
        before_last, _, last = name.rpartition(".")
        if first == _TASKS and (services := self._services(after_first, stack, scope)):
            return _merged([list(service.tasks_for(asker)) for service in services])
        if services := self._services(name.removeprefix(ALL_TASKS_PREFIX), stack, scope):
            return _merged([[*service.tasks, *service.unready_for(stack)] for service in services])
        for key, service_name in ((first, after_first), (last, before_last)):
            tasks = [_task(service, key, stack) for service in self._services(service_name, stack, scope)]
            if any(found is not None for found in tasks):
                return _merged([found for found in tasks if found])
        return self._hosts.get((stack, name)) if scope is Scope.OWN_STACK else None

    def find_port(self, port: str, name: str, stack: str, scope: Scope, asker: str) -> Sequence[tuple[str, int]] | None:
        """The (name, port) pairs to connect to for a port such as `_http._tcp`: as `find` has the addresses."""
        services = self._services(name.removeprefix(f"{_TASKS}."), stack, scope)
        found: list[tuple[str, int]] = []
        for service in services:
            if port not in service.ports:
                continue
            tasks = [f"{service.name}.{task}" for task in dict.fromkeys(service.tasks_for(asker).values())]
            has_one_address = service.virtual_ip and not name.startswith(f"{_TASKS}.")
            found += [(target, service.ports[port]) for target in ([service.name] if has_one_address else tasks)]
        return found if services else None

    def services_meant(self, name: str, stack: str, scope: Scope) -> Sequence[Service]:
        """Return the services that a name such as `web` or `tasks.web` means as a whole."""
        return self._services(name, stack, scope) or self._services(name.removeprefix(f"{_TASKS}."), stack, scope)

    def _services(self, name: str, stack: str, scope: Scope) -> Sequence[Service]:
        if not name:
            return ()
        if scope is Scope.OWN_STACK:
            return self._in_stack.get((stack, name), ())
        if scope is Scope.FULL_NAME:
            if name in self._by_full_name:
                return (self._by_full_name[name],)
            local_name, _, named_stack = name.rpartition(".")
            return self._in_stack.get((named_stack, local_name), ()) if local_name else ()
        stacks = self._stacks_with.get(name, ())
        # With a dot it may be a name of the outside world, which a stack may take over for itself only.
        return self._in_stack[stacks[0], name] if len(stacks) == 1 and "." not in name else ()


def _hosts_by_stack(hosts: Iterable[tuple[str, Mapping[str, Sequence[str]]]]) -> dict[tuple[str, str], list[str]]:
    found: dict[tuple[str, str], list[str]] = {}
    for stack, of_service in hosts:
        for host, addresses in of_service.items():
            found.setdefault((stack, host), []).extend(addresses)
    return found


def _task(service: Service, key: str, stack: str) -> Sequence[str] | None:
    """The addresses in one slot, or on one node, for a client of this stack. None when the key names no task."""
    found = [address for address, task in service.tasks.items() if task == key]
    found = found or [address for address, task in service.unready_for(stack).items() if task == key]
    return found if found or key.isdecimal() else None


def _merged(found: Sequence[Sequence[str]]) -> Sequence[str]:
    return list(dict.fromkeys(address for addresses in found for address in addresses))
