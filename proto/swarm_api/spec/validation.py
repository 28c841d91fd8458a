"""Validation of specs, without the cluster's state.

Whether a name is taken or a network exists is checked by the managers, which know the state.  Each problem is one
sentence that names the API's field.
"""

import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from google.protobuf.message import Message

from swarm_api.addresses import LOOPBACK, is_ip
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.defaults import (
    MAX_DESCRIPTION_BYTES,
    MAX_LISTENING_PORTS,
    MAX_OBJECT_SIZE_BYTES,
    MAX_PLAIN_CONTAINER_NAMES,
    MAX_PLAIN_CONTAINERS,
    MAX_PROBLEM_LENGTH,
    MAX_PROBLEMS,
    MAX_PUBLISHED_PORTS,
    MAX_REPLICAS,
    MAX_ROUTES,
    MAX_SECRET_SIZE_BYTES,
)
from swarm_api.images.image_names import is_registry
from swarm_api.naming import LOCAL_VOLUME_DRIVERS, MAX_NAME_LENGTH, STACK_LABEL, name_error
from swarm_api.objects_pb2 import NodeDescription
from swarm_api.routing.validation import routes_problems
from swarm_api.spec._autoscale import autoscale_problems
from swarm_api.spec._disconnect import disconnect_problems
from swarm_api.spec._recreation import recreation_problems
from swarm_api.spec._validation_files import sent_file_problems
from swarm_api.spec.archives import MAX_ARCHIVE_BYTES, is_part
from swarm_api.spec.backups import default_backup_problems, service_backup_problems
from swarm_api.spec.host_paths import forbidden_source
from swarm_api.spec.message_checks import fields_with_nul
from swarm_api.spec.modes import has_one_task, is_job
from swarm_api.spec.networks import is_network
from swarm_api.spec.permissions import permission_problems
from swarm_api.spec.routing_config import routing_problems
from swarm_api.spec.templates import data_template_problems
from swarm_api.spec.validation_common import (
    MIN_MEMORY_BYTES,
    cycle_problem,
    duration_problems,
    find_cycle,
    placement_problems,
    resource_problems,
    share_problems,
)
from swarm_api.spec.validation_container import container_problems
from swarm_api.spec.validation_job import job_problems
from swarm_api.spec.validation_network import (
    cluster_network_problems,
    engine_network_problems,
    ipv4_network,
    ipv6_network,
    network_problems,
)
from swarm_api.spec.web import web_problems
from swarm_api.specs_pb2 import (
    ClusterSpec,
    ConfigSpec,
    GroupSpec,
    NetworkSpec,
    NodeSpec,
    RoleBinding,
    RoleSpec,
    SecretSpec,
    ServiceSpec,
    TaskSpec,
    UserSpec,
    VolumeSpec,
)
from swarm_api.text.enums import label
from swarm_api.types_pb2 import (
    Annotations,
    EndpointSpec,
    Mount,
    NodeAvailability,
    PortConfig,
    RestartPolicy,
    UpdateConfig,
)

_OVERLAY_KEY_BYTES = 32  # WireGuard's
_MAX_WORD_LENGTH = 256  # of what a machine says of its kernel and engine, in a column of a table
#: Linux has host names of up to 64 characters.
_HOSTNAME = re.compile(r"(?=.{1,64}$)[A-Za-z0-9](?:[A-Za-z0-9_.-]*[A-Za-z0-9])?")


def problems(spec: Message) -> list[str]:
    """The problems of a spec (of a service, network, secret, config, node or cluster) or a DeployStackRequest.

    TypeError for any other message.
    """
    check = _CHECKS.get(type(spec))
    if check is None:
        raise TypeError(f"{type(spec).__name__} is not a spec.")
    return list(check(spec))


# Services


def _service(spec: ServiceSpec) -> Iterator[str]:
    is_standalone = spec.task.HasField("standalone")
    yield from _named(spec.annotations, "container" if is_standalone else "service")
    yield from _nuls(spec)
    if spec.WhichOneof("mode") is None:
        yield "mode is missing: set replicated, global, replicated_job or global_job."
    if spec.replicated.replicas > MAX_REPLICAS:
        yield f"replicated.replicas is {spec.replicated.replicas}; at most {MAX_REPLICAS} are allowed."
    yield from job_problems(spec)
    yield from autoscale_problems(spec)
    labels = {STACK_LABEL: "x", **spec.annotations.labels}  # a deploy adds that one later
    yield from container_problems(spec.task.container, labels, has_templates=not is_standalone)
    yield from resource_problems(spec.task.resources)
    yield from _restart(spec.task)
    yield from placement_problems(spec.task.placement)
    yield from _service_networks(spec)
    yield from engine_network_problems(spec)
    yield from _ports(spec)
    yield from service_backup_problems(spec)
    yield from recreation_problems(spec)
    yield from routes_problems(spec.routes)
    if spec.exposed_port > 65535:
        yield f"The service exposes the port {spec.exposed_port}; ports are from 1 to 65535."
    if spec.routes and is_job(spec):
        yield "A job cannot have routes, because its tasks end; use the mode replicated or global."
    yield from _update("update", spec.update)
    yield from _update("rollback", spec.rollback)
    yield from _dependencies(spec)
    yield from _size(spec, "service", MAX_OBJECT_SIZE_BYTES)


def _restart(task: TaskSpec) -> Iterator[str]:
    yield from duration_problems("task.restart", delay=task.restart.delay, window=task.restart.window)
    if task.restart.condition not in RestartPolicy.Condition.values():
        yield "task.restart.condition must be any, on-failure or none."
    yield from disconnect_problems(task)


def _service_networks(spec: ServiceSpec) -> Iterator[str]:
    targets = [attachment.target for attachment in spec.task.networks]
    if "" in targets:
        yield "A network of the service is without a name."
    for target in _repeated(targets):
        yield f"The service names the network {target} more than once."
    for attachment in spec.task.networks:
        addresses = attachment.addresses
        for address in addresses:
            if not is_ip(address) or "%" in address:
                yield f"The service names the address {address!r}, which is not an IP address."
        if len({":" in address for address in addresses}) < len(addresses):
            yield "The service names two addresses of one IP version in a network; keep one."
        if addresses and not is_network(attachment.target):
            yield f"The service cannot name an address with the network mode {attachment.target}; use a network."
        if addresses and not has_one_task(spec):
            yield f"The address {addresses[0]} is for one task, and the service may have more; remove the address."


def _ports(spec: ServiceSpec) -> Iterator[str]:
    if len(spec.endpoint.ports) > MAX_PUBLISHED_PORTS:
        yield f"The service publishes more than {MAX_PUBLISHED_PORTS} ports; use the network host for so many."
    for port in spec.endpoint.ports:
        if not 1 <= port.target_port <= 65535:
            yield f"The service publishes the target port {port.target_port}; ports are from 1 to 65535."
        if port.published_port > 65535:
            yield f"The service has the published port {port.published_port}; ports are from 1 to 65535."
        if port.host_ip not in ("", LOOPBACK) and port.publish_mode == PortConfig.PUBLISH_MODE_INGRESS:
            yield f"A port on the address {port.host_ip} cannot be published on every node; publish it with mode=host."
        if port.host_ip and not is_ip(port.host_ip):  # Docker would bind all addresses
            yield f"The service publishes a port on {port.host_ip!r}, which is not an IP address."
        if port.local and port.publish_mode == PortConfig.PUBLISH_MODE_HOST:
            yield "A port with mode=host always leads to the node's own task; remove local."
        if port.local not in PortConfig.Local.values():
            yield "The option local of a published port must be off, prefer or only."
    yield from _session_affinity(spec.endpoint)
    published = [
        f"{p.published_port}/{label(PortConfig.Protocol, p.protocol)}" for p in spec.endpoint.ports if p.published_port
    ]
    for name in _repeated(published):
        yield f"The service publishes the port {name} more than once."


def _session_affinity(endpoint: EndpointSpec) -> Iterator[str]:
    if endpoint.session_affinity not in EndpointSpec.SessionAffinity.values():
        yield "The session affinity must be none or client-ip."
    is_balanced = endpoint.mode == EndpointSpec.RESOLUTION_MODE_VIP or any(
        port.publish_mode == PortConfig.PUBLISH_MODE_INGRESS for port in endpoint.ports
    )
    if endpoint.session_affinity and not is_balanced:
        yield "A session affinity has no effect without a virtual IP or a published port; use the endpoint mode vip."


def _update(field: str, config: UpdateConfig) -> Iterator[str]:
    yield from duration_problems(
        field, delay=config.delay, monitor=config.monitor, listen_timeout=config.listen_timeout
    )
    if not 0 <= config.max_failure_ratio <= 1:
        yield f"{field}.max_failure_ratio is {config.max_failure_ratio:g}; it is a share, from 0 to 1."
    if config.parallelism > MAX_REPLICAS:
        yield f"{field}.parallelism is {config.parallelism}; at most {MAX_REPLICAS} are allowed, and 0 means all."
    if config.order not in UpdateConfig.Order.values():
        yield f"{field}.order must be stop-first or start-first."
    if config.allow_overlap and config.order != UpdateConfig.ORDER_START_FIRST:
        yield f"{field}.allow_overlap has no effect unless the order is start-first."
    if config.failure_action not in UpdateConfig.FailureAction.values():
        yield f"{field}.failure_action must be pause, continue or rollback."
    if config.HasField("canary"):
        yield from share_problems(f"{field}.canary", config.canary)
    if field == "rollback" and config.HasField("canary"):
        yield "rollback.canary is not supported: a rollback applies to all tasks; remove it."
    if field == "rollback" and config.HasField("listen_timeout"):
        yield "rollback.listen_timeout is not supported: update.listen_timeout also holds for rollbacks; set that."
    if field == "rollback" and config.failure_action == UpdateConfig.FAILURE_ACTION_ROLLBACK:
        yield "rollback.failure_action cannot be rollback; use pause or continue."


def _dependencies(spec: ServiceSpec) -> Iterator[str]:
    names = [dependency.service for dependency in spec.depends_on]
    if "" in names:
        yield "depends_on has an entry without a service."
    if spec.annotations.name in names:
        yield f"depends_on makes the service {spec.annotations.name} wait for itself."
    for name in _repeated(names):
        yield f"depends_on names the service {name} more than once."


# Networks, secrets, configs, nodes, the cluster


def _network(spec: NetworkSpec) -> Iterator[str]:
    yield from _named(spec.annotations, "network")
    yield from _nuls(spec)
    yield from network_problems(spec)
    yield from _size(spec, "network", MAX_OBJECT_SIZE_BYTES)


def _secret_or_config(spec: SecretSpec | ConfigSpec) -> Iterator[str]:
    what = "secret" if isinstance(spec, SecretSpec) else "config"
    yield from _named(spec.annotations, what)
    if len(spec.data) > MAX_SECRET_SIZE_BYTES:
        yield f"data has {len(spec.data)} bytes; a {what} has at most {MAX_SECRET_SIZE_BYTES}."
    if spec.templating:
        yield from data_template_problems(spec.data)


def _node(spec: NodeSpec) -> Iterator[str]:
    if spec.annotations.name and (error := name_error(spec.annotations.name, "node")) is not None:
        yield error
    yield from _labels(spec.annotations)
    yield from _hostname(spec.hostname)
    if spec.resources.nano_cpus < 0 or spec.resources.memory_bytes < 0:
        yield "resources are negative; use 0 for no limit."
    if spec.role not in (0, 1):
        yield f"role is {spec.role}; a node is a worker or a manager."
    if spec.availability not in NodeAvailability.values():
        yield f"availability is {spec.availability}; it is active, pause, maintenance or drain."


def _user(spec: UserSpec) -> Iterator[str]:
    yield from _named(spec.annotations, "user")
    yield from _bindings(spec.roles)


def _group(spec: GroupSpec) -> Iterator[str]:
    yield from _named(spec.annotations, "group")
    yield from _bindings(spec.roles)


def _bindings(bindings: Iterable[RoleBinding]) -> Iterator[str]:
    for binding in bindings:
        if binding.namespace and (wrong := namespace_error(binding.namespace)):
            yield wrong


def namespace_error(namespace: str) -> str | None:
    """A sentence that says what is wrong with a namespace; None when it can be one."""
    if "=" in namespace:
        return (
            f"{namespace!r} is a label, but a namespace is a prefix of names, such as 'shop' for 'shop_web': people "
            "choose the labels of what they create, and could give themselves access."
        )
    return name_error(namespace, "namespace")


def _role(spec: RoleSpec) -> Iterator[str]:
    yield from _named(spec.annotations, "role")
    if not spec.permissions:
        yield "A role needs a permission, such as 'get,update service web-*'."
    for permission in spec.permissions:
        yield from permission_problems(permission)


def _description(description: NodeDescription) -> Iterator[str]:
    yield from _hostname(description.hostname)
    engine, platform = description.engine, description.platform
    short = (engine.version, engine.storage_driver, engine.kernel_version, platform.os, platform.architecture)
    if any(len(text) > _MAX_WORD_LENGTH for text in (*short, description.raftswarm_version)):
        yield f"A version or the platform of the machine has more than {_MAX_WORD_LENGTH} characters."
    if len(description.overlay_key) not in (0, _OVERLAY_KEY_BYTES):
        yield "The machine's key for encrypted networks is not a WireGuard key."
    if max(len(description.tcp_ports), len(description.udp_ports)) > MAX_LISTENING_PORTS:
        yield f"The machine reports more than {MAX_LISTENING_PORTS} ports that programs listen on."
    if len(description.routes) > MAX_ROUTES or any(ipv4_network(text) is None for text in description.routes):
        yield f"The machine reports more than {MAX_ROUTES} routes, or one that is not an IPv4 subnet."
    if len(description.ipv6_routes) > MAX_ROUTES or any(ipv6_network(text) is None for text in description.ipv6_routes):
        yield f"The machine reports more than {MAX_ROUTES} IPv6 routes, or one that is not an IPv6 subnet."
    plain = description.plain_containers
    if len(plain) > MAX_PLAIN_CONTAINERS or any(len(one.names) > MAX_PLAIN_CONTAINER_NAMES for one in plain):
        yield f"The machine reports more than {MAX_PLAIN_CONTAINERS} plain containers, or one with too many names."
    problems_found = description.network_problems
    if len(problems_found) > MAX_PROBLEMS or any(len(text) > MAX_PROBLEM_LENGTH for text in problems_found):
        yield f"The machine reports more than {MAX_PROBLEMS} problems of its networks, or a very long one."
    yield from _size(description, "machine's", MAX_DESCRIPTION_BYTES)


def _hostname(name: str) -> Iterator[str]:
    if name and not _HOSTNAME.fullmatch(name):
        shown = name if len(name) <= MAX_NAME_LENGTH else f"{name[:20]}..."
        yield (
            f"{shown!r} cannot be the host name of a node: use letters and digits, with '-', '_' or '.' between them, "
            f"and at most {MAX_NAME_LENGTH + 1} characters; 'hostnamectl set-hostname NAME' renames a machine."
        )


def _cluster(spec: ClusterSpec) -> Iterator[str]:
    yield from duration_problems(
        "spec",
        heartbeat_period=spec.heartbeat_period,
        node_down_after=spec.node_down_after,
        restart_grace=spec.restart_grace,
        maintenance_grace=spec.maintenance_grace,
        certificate_validity=spec.certificate_validity,
        orphan_after=spec.orphan_after,
        remove_dead_managers_after=spec.remove_dead_managers_after,
    )
    if spec.HasField("heartbeat_period") and spec.HasField("node_down_after"):
        period, down_after = spec.heartbeat_period.ToTimedelta(), spec.node_down_after.ToTimedelta()
        if down_after <= period:
            yield f"--node-down-after must be longer than the {period.total_seconds():g}s between two heartbeats."
    yield from cluster_network_problems(spec)
    yield from _policies(spec)
    yield from _quotas(spec)
    yield from web_problems(spec.web)
    if spec.docker_port >= 2**16:
        yield f"The port of Docker's API is {spec.docker_port}; ports are from 1 to 65535."
    yield from duration_problems("spec.kept_logs", max_age=spec.kept_logs.max_age)
    if 0 < spec.kept_logs.max_bytes < 2**20:
        yield f"{spec.kept_logs.max_bytes} bytes are too few for the kept logs: give 1 MiB or more, or 0 to keep none."
    yield from default_backup_problems(spec)
    yield from routing_problems(spec.routing)
    mirrored = (host for one in spec.registry_mirrors for host in (one.registry, one.mirror))
    for host in (*spec.insecure_registries, *mirrored):
        if not is_registry(host):
            yield f"{host!r} is not a registry: write HOST[:PORT], such as registry.example.com."


def _policies(spec: ClusterSpec) -> Iterator[str]:
    for one in spec.namespace_policies:
        if (error := namespace_error(one.namespace)) is not None:
            yield error
    for name in _repeated(one.namespace for one in spec.namespace_policies):
        yield f"namespace_policies has more than one policy for {name}."
    for roots in (spec.bind_roots, *(one.bind_roots for one in spec.namespace_policies)):
        for root in roots:
            if not root.startswith("/") or forbidden_source(Mount(type=Mount.TYPE_BIND, source=root)):
                yield f"{root!r} cannot be opened to services: name an absolute path without the cluster's folders."


def _quotas(spec: ClusterSpec) -> Iterator[str]:
    quotas = spec.namespace_quotas
    for name in _repeated(quota.namespace for quota in quotas):
        yield f"namespace_quotas has more than one quota for {name}."
    for size_bytes in (spec.max_state_bytes, *(quota.max_state_bytes for quota in quotas)):
        if size_bytes and size_bytes < 2**20:
            yield f"{size_bytes} bytes are too few for the state: give 1 MiB or more."
    for quota in quotas:
        if (error := namespace_error(quota.namespace)) is not None:
            yield error
        for size_bytes in (quota.max_memory_bytes, quota.default_memory_bytes):
            if size_bytes and size_bytes < MIN_MEMORY_BYTES:
                yield f"{size_bytes} bytes of memory are too few for a container: give 6 MiB or more."
        if 0 < quota.max_memory_bytes < quota.default_memory_bytes:
            yield f"The default memory limit of {quota.namespace} is above its memory quota: lower the default."


# Stacks


def _stack(request: DeployStackRequest) -> Iterator[str]:
    if (error := name_error(request.name, "stack")) is not None:
        yield error
    if sum(len(spec.data) for spec in request.configs if is_part(spec)) > MAX_ARCHIVE_BYTES:
        yield f"The mounted files exceed the {MAX_ARCHIVE_BYTES // 2**20} MiB of a stack; put some into an image."
    yield from sent_file_problems(request)
    parts: tuple[tuple[str, Iterable[Any]], ...] = (
        ("network", request.networks),
        ("secret", request.secrets),
        ("config", request.configs),
        ("service", request.services),
    )
    for what, specs in parts:
        for name in _repeated(spec.annotations.name for spec in specs):
            yield f"The stack has more than one {what} named {name}."
        for spec in specs:
            yield from (f"In {what} {spec.annotations.name}: {problem}" for problem in problems(spec))
    awaited = {spec.annotations.name: [needed.service for needed in spec.depends_on] for spec in request.services}
    cycle = find_cycle(awaited, lambda name: awaited.get(name, ()))
    if len(cycle) > 2:  # `_dependencies` reports a service that waits for itself
        yield cycle_problem(cycle)


# Common parts


def _volume(spec: VolumeSpec) -> Iterator[str]:
    yield from _named(spec.annotations, "volume")
    yield from _nuls(spec)
    if len(spec.annotations.name) == 1:
        yield "Docker takes no volume name of one character; use a longer one."
    yield from _size(spec, "volume", MAX_OBJECT_SIZE_BYTES)
    options = set(spec.driver_opts)
    if any("{{" in value for value in spec.driver_opts.values()):
        yield "driver_opts has a template; only the options in a service's mount may have one."
    if spec.driver in LOCAL_VOLUME_DRIVERS:
        for unknown in sorted(options - {"type", "device", "o", "size"}):
            yield f"The driver local has no option {unknown[:MAX_NAME_LENGTH]!r}; it has type, device, o and size."
        if options & {"type", "device", "o"} and not options >= {"type", "device"}:
            yield "The driver local needs both options type and device to mount something."


def _named(annotations: Annotations, what: str) -> Iterator[str]:
    if (error := name_error(annotations.name, what)) is not None:
        yield error
    yield from _labels(annotations)


def _labels(annotations: Annotations) -> Iterator[str]:
    if any(not key.strip() for key in annotations.labels):
        yield "labels has a label without a name."
    for key in annotations.labels:
        if not key.isprintable():
            yield f"labels has the name {key[:MAX_NAME_LENGTH]!r}; names of labels have no control characters."


def _nuls(spec: Message) -> Iterator[str]:
    """For specs whose strings reach the engine, and through it the kernel."""
    for field in fields_with_nul(spec):
        yield f"{field} has a NUL character, which no program can be given; remove it."


def _size(spec: Message, what: str, limit_bytes: int) -> Iterator[str]:
    if spec.ByteSize() > limit_bytes:
        yield f"The {what} spec takes {spec.ByteSize()} bytes; at most {limit_bytes} are allowed."


def _repeated(names: Iterable[str]) -> list[str]:
    return [name for name, count in Counter(names).items() if count > 1 and name]


_CHECKS: dict[type[Message], Callable[[Any], Iterator[str]]] = {
    ServiceSpec: _service,
    NetworkSpec: _network,
    SecretSpec: _secret_or_config,
    ConfigSpec: _secret_or_config,
    VolumeSpec: _volume,
    NodeSpec: _node,
    NodeDescription: _description,
    ClusterSpec: _cluster,
    UserSpec: _user,
    GroupSpec: _group,
    RoleSpec: _role,
    DeployStackRequest: _stack,
}
