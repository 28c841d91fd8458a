"""Every refusal of a spec: what is refused, and in which words."""

import re
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import pytest
from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.objects_pb2 import Task
from swarm_api.spec.validation import problems
from swarm_api.specs_pb2 import (
    ClusterSpec,
    ConfigSpec,
    NetworkSpec,
    NodeSpec,
    Placement,
    SecretSpec,
    ServiceSpec,
    VolumeSpec,
)
from swarm_api.syntax.field_names import NAMES, in_flags, in_keys
from swarm_api.types_pb2 import Mount, PortConfig, UpdateConfig

_API_FIELD = re.compile(r"(?<![\w.<-])(task|replicated|replicated_job|schedule|update|rollback|endpoint)\.[a-z]")


def good_service() -> ServiceSpec:
    spec = ServiceSpec()
    spec.annotations.name = "web"
    spec.task.container.image = "registry.example:5000/team/web:1.2@sha256:" + "a" * 64
    spec.replicated.replicas = 3
    spec.endpoint.ports.add(target_port=80, published_port=8080)
    spec.task.placement.constraints.append("node.labels.disk == ssd")
    spec.task.container.env.extend(["A=1", "B"])
    return spec


def test_a_good_service_has_no_problems() -> None:
    assert problems(good_service()) == []


def edit(text: str) -> Callable[[ServiceSpec], None]:
    """A change of a spec, as a statement about `s`."""
    code = compile(text, "<case>", "exec")

    def change(spec: ServiceSpec) -> None:
        exec(code, {"s": spec, "Mount": Mount, "Placement": Placement, "Port": PortConfig, "Update": UpdateConfig})

    return change


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ("s.annotations.name = ''", "A service needs a name"),
        ("s.annotations.name = '-x'", "cannot name a service"),
        ("s.annotations.name = 'x' * 64", "64 characters long"),
        ("s.task.container.image = ''", "image is missing"),
        ("s.task.container.pid_mode = 'service:db'", "pid_mode shares a namespace with another container"),
        ("s.task.container.ipc_mode = 'container:x'", "ipc_mode shares a namespace with another container"),
        ("s.endpoint.ports.add(target_port=80, host_ip='10.0.0.1')", "A port on the address 10.0.0.1"),
        ("s.endpoint.ports.add(target_port=80, host_ip='here', publish_mode=1)", "'here', which is not an IP address"),
        ("s.task.container.dns_config.nameservers.append('dns.example')", "The DNS server 'dns.example' is not an IP"),
        ("s.task.container.image = 'Upper Case'", "not an image reference"),
        ("s.task.container.image = 'a:b:c'", "not an image reference"),
        ("s.ClearField('replicated')", "mode is missing"),
        ("s.replicated_job.max_concurrent = 1", "completes from 1 to"),
        (
            "s.replicated_job.total_completions = 1; s.update.parallelism = 1",
            "The update settings have no effect on a job",
        ),
        ("s.schedule.expression = '* * * * *'", "needs the mode replicated-job or global-job"),
        ("s.global_job.SetInParent(); s.schedule.expression = '* * *'", "write minute, hour, day"),
        ("s.global_job.SetInParent(); s.schedule.expression = '60 * * * *'", "numbers from 0 to 59"),
        ("s.global_job.SetInParent(); s.schedule.expression = '0 0 31 2 *'", "never matches"),
        (
            "s.global_job.SetInParent(); s.schedule.expression = '@daily'; s.schedule.time_zone = '../x'",
            "Europe/Berlin",
        ),
        ("s.global_job.SetInParent(); s.schedule.expression = '@daily'; s.schedule.concurrency = 1", "one task a node"),
        ("s.global_job.SetInParent(); s.schedule.expression = '@daily'; s.schedule.history_limit = 101", "at most 100"),
        ("s.replicated.replicas = 1_000_000", "at most 100000"),
        ("[s.endpoint.ports.add(target_port=81) for _ in range(4096)]", "publishes more than 4096 ports"),
        ("s.endpoint.ports.add(target_port=0)", "the target port 0"),
        ("[s.task.networks.add(target=name) for name in ('host', 'back')]", "use host alone"),
        ("s.task.networks.add(target='host')", "the container has the node's own ports; remove the"),
        ("s.task.networks.add(target='none')", "it has no connections; remove the"),
        ("s.task.networks.add(target='bridge')", "publish it with mode=host"),
        ("s.endpoint.ports.add(target_port=80, published_port=70000)", "the published port 70000"),
        ("s.endpoint.ports.add(target_port=81, published_port=8080)", "publishes the port 8080/tcp more than once"),
        ("s.endpoint.ports.add(target_port=81, local=1, publish_mode=1)", "remove local"),
        ("s.endpoint.ports.add(target_port=81, local=7)", "must be off, prefer or only"),
        ("s.endpoint.session_affinity = 7", "must be none or client-ip"),
        ("del s.endpoint.ports[:]; s.endpoint.mode = s.endpoint.session_affinity = 1", "without a virtual IP or a"),
        ("s.task.placement.constraints.append('node.colour == red')", "has the unknown key 'node.colour'"),
        ("s.task.placement.constraints.append('node.id')", "KEY == VALUE"),
        ("s.task.placement.constraints.append('node.id == /(/')", "not a regular expression"),
        ("s.task.placement.preferences.add(descriptor='zone')", "The preference 'zone' has the unknown key 'zone'"),
        ("s.task.placement.affinities.add()", "needs a pattern, and a kind of"),
        ("s.task.placement.affinities.add(kind='label', pattern='x')", "not of the form KEY=PATTERN"),
        ("s.task.placement.affinities.add(kind='image', pattern='/(/')", "is not a regular expression"),
        ("s.task.placement.strategy = 9", "must be spread, binpack or random"),
        ("s.task.resources.limits.memory_bytes = 1000", "at least 6 MiB"),
        (
            "s.task.resources.limits.nano_cpus = 1; s.task.resources.reservations.nano_cpus = 2",
            "reservations.nano_cpus is 2e-09 CPUs, more than the 1e-09",
        ),
        (
            "s.task.resources.limits.memory_bytes = 10**7; s.task.resources.reservations.memory_bytes = 10**8",
            "is 95.37 MiB, more than the 9.537 MiB of task.resources.limits.memory_bytes",
        ),
        ("s.task.resources.reservations.nano_cpus = -2", "nano_cpus is negative"),
        ("s.task.resources.limits.pids = -2", "pids is negative"),
        ("s.task.resources.reservations.generic['gpu'] = -1", "asks for -1 of gpu"),
        ("s.task.restart.delay.seconds = -1", "task.restart.delay is negative"),
        ("s.task.container.stop_grace_period.nanos = -1", "stop_grace_period is negative"),
        ("s.update.monitor.seconds = 10**12", "update.monitor is not a duration"),
        ("s.update.max_failure_ratio = 2", "from 0 to 1"),
        ("s.update.parallelism = 10**6", "update.parallelism"),
        ("s.update.max_failure_ratio = float('nan')", "from 0 to 1"),
        ("s.update.order = 9", "update.order must be stop-first or start-first"),
        ("s.update.failure_action = 9", "update.failure_action must be pause, continue or rollback"),
        ("s.update.canary.percent = 100", "update.canary is 100 %"),
        ("s.update.canary.tasks = 0", "update.canary is 0 tasks"),
        ("s.update.canary.tasks = 10**6", "update.canary is 1000000 tasks"),
        ("s.rollback.canary.tasks = 1", "rollback.canary is not supported"),
        ("s.task.restart.condition = 9", "task.restart.condition must be any, on-failure or none"),
        ("s.task.on_disconnect = 9", "task.on_disconnect must be replace, keep or stop"),
        ("s.task.disconnect_timeout.seconds = 30", "has no effect unless task.on_disconnect is stop"),
        ("s.task.on_disconnect = 2; s.task.disconnect_timeout.seconds = 0", "must be from 10 to 3600 seconds"),
        ("s.task.container.healthcheck.interval.nanos = 1000", "interval is shorter than a millisecond"),
        ("s.rollback.failure_action = Update.FAILURE_ACTION_ROLLBACK", "cannot be rollback"),
        ("s.task.container.env.append('=x')", "has the name ''"),
        ("s.task.container.env.append('A B=x')", "without blanks"),
        ("s.task.container.hosts.append('nothing')", "NAME:ADDRESS"),
        ("s.task.container.stop_signal = 'SIGNONE'", "is not a signal"),
        ("s.task.container.stop_signal = '65'", "is not a signal"),
        ("s.task.container.dir = 'relative'", "not an absolute path"),
        ("s.task.container.hostname = 'a/b'", "not a host name"),
        ("s.task.container.mounts.add(target='x', type=Mount.TYPE_TMPFS)", "target 'x'"),
        ("s.task.container.mounts.add(target='/x', source='rel', type=Mount.TYPE_BIND)", "binds 'rel'"),
        ("s.task.container.mounts.add(target='/x', source='/a', type=Mount.TYPE_VOLUME)", "names the volume '/a'"),
        ("s.task.container.mounts.add(target='/x', type=Mount.TYPE_TMPFS, tmpfs_options=['exec,dev'])", "the option"),
        ("s.task.container.mounts.add(target='/x', source='a', type=Mount.TYPE_TMPFS)", "has none"),
        ("s.task.container.mounts.add(target='/x', type=Mount.TYPE_TMPFS, tmpfs_size_bytes=-1)", "negative size"),
        ("[s.task.container.mounts.add(target='/x', type=Mount.TYPE_TMPFS) for _ in '12']", "mounts 2 things at /x"),
        ("s.task.container.secrets.add()", "without a name"),
        ("s.task.container.secrets.add(secret_name='a').target.uid = 'root'", "has the uid 'root'"),
        ("s.task.container.configs.add(config_name='a').target.mode = 0o10000", "has the mode 10000"),
        (
            "[setattr(s.task.container.configs.add(config_name=n).target, 'name', '/x') for n in 'ab']",
            "puts 2 files at /x",
        ),
        ("s.task.container.healthcheck.test.append('curl')", "begins with 'curl'"),
        ("s.task.container.healthcheck.test.append('CMD')", "no command"),
        ("s.task.container.ulimits.add(name='nofile', soft=2, hard=1)", "exceeds the hard 1"),
        ("s.task.networks.add()", "without a name"),
        ("[s.task.networks.add(target='net') for _ in '12']", "names the network net more than once"),
        ("s.task.networks.add(target='net').addresses.append('10.0.9')", "not an IP address"),
        ("s.task.networks.add(target='service:web')", "shares its own network"),
        ("[s.task.networks.add(target=t) for t in ('service:db', 'net')]", "put db into them"),
        ("s.task.networks.add(target='service:db'); s.endpoint.ports.add(target_port=80)", "publish its ports there"),
        ("s.task.networks.add(target='service:db'); s.task.container.hostname = 'h'", "with it the host name"),
        ("s.task.networks.add(target='service:db'); s.replicated_job.total_completions = 1", "which a job cannot"),
        ("s.depends_on.add(service='web')", "wait for itself"),
        ("[s.depends_on.add(service='db') for _ in '12']", "names the service db more than once"),
        ("s.depends_on.add()", "without a service"),
        ("s.annotations.labels[' '] = ''", "without a name"),
        ("s.annotations.labels['x'] = 'y' * 600_000", "bytes; at most"),
    ],
)
def test_bad_services(change: str, words: str) -> None:
    spec = good_service()
    edit(change)(spec)
    found = problems(spec)
    assert any(words in problem for problem in found), found
    assert all(problem.endswith(".") for problem in found)
    for problem in found:  # people read flags, or the keys of their file
        assert not _API_FIELD.search(in_flags(problem)), in_flags(problem)
        assert not _API_FIELD.search(in_keys(problem, lambda key: f"<{key}>")[0])


def text_fields(kind: Descriptor, path: tuple[FieldDescriptor, ...] = ()) -> Iterator[tuple[FieldDescriptor, ...]]:
    """The path to each string of a type, also to the keys and the values of maps."""
    for field in kind.fields:
        if field.type == FieldDescriptor.TYPE_STRING:
            yield (*path, field)
        elif field.message_type is not None:
            yield from text_fields(field.message_type, (*path, field))


def put(message: Any, path: Sequence[FieldDescriptor], text: str) -> None:
    field, *rest = path
    value = getattr(message, field.name)
    if field.message_type is None and field.is_repeated:
        value.append(text)
    elif field.message_type is None:
        setattr(message, field.name, text)
    elif not field.message_type.GetOptions().map_entry:
        put(value.add() if field.is_repeated else value, rest, text)
    elif rest[0].name == "key":
        value[text] = field.message_type.fields_by_name["value"].default_value
    else:
        value["key"] = text


@pytest.mark.parametrize("kind", [ServiceSpec, NetworkSpec, VolumeSpec])
def test_no_text_takes_a_nul_to_the_engine(kind: type[Message]) -> None:
    paths = list(text_fields(kind.DESCRIPTOR))
    assert paths
    for path in paths:
        put(spec := kind(), path, "a\0")
        named = [problem.split()[0] for problem in problems(spec) if "has a NUL" in problem]
        name = ".".join(field.name for field in path)
        assert len(named) == 1 and name.startswith(named[0]), name


def test_the_fields_with_names_for_users_exist() -> None:
    for path in NAMES:
        message = ServiceSpec.DESCRIPTOR
        for name in path.split("."):
            message = message.fields_by_name[name].message_type


@pytest.mark.parametrize("name", ["SIGTERM", "term", "SIGRTMIN+3", "9", "RTMAX-1"])
def test_signals_that_are_known(name: str) -> None:
    spec = good_service()
    spec.task.container.stop_signal = name
    assert problems(spec) == []


@pytest.mark.parametrize(
    "image", ["nginx", "nginx:1.27", "a/b/c", "localhost:5000/a", "a@sha256:" + "0" * 64, "my__x.y-z"]
)
def test_images_that_are_good(image: str) -> None:
    spec = good_service()
    spec.task.container.image = image
    assert problems(spec) == []


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ("s.annotations.name = 'ingress'", "reserved for the network"),
        ("s.annotations.name = 'host'", "has a network of that name on every node"),
        ("s.driver = 'ipvlan'", "use overlay or macvlan"),
        ("s.annotations.name = 'host'", "reserved: Docker has a network of that name"),
        ("s.ipam.add(subnet='fd00::/64')", "needs IPv6: add '--ipv6'"),
        ("s.ipv6 = True; s.ipam.add(subnet='fe80::/64')", "not a unique local or global"),
        ("s.ipv6 = True; s.ipam.add(subnet='fd00::%a;b/64')", "not a unique local or global"),
        ("s.ipv6 = True; s.ipam.add(subnet='fd00::/120'); s.ipam.add(subnet='10.0.0.0/16')", "use /48 to /112"),
        ("s.ipv6 = True; s.ipam.add(subnet='fd00::/64'); s.ipam.add(subnet='fd01::/64')", "more than one subnet"),
        ("s.ipv6 = True; s.ipam.add(subnet='fd00::/64', ip_range='fd00::/80')", "follow the IPv4 addresses"),
        ("s.ipv6 = True; s.driver_opts['com.docker.network.driver.mtu'] = '1200'", "an MTU is from 1280"),
        ("s.attachable = True; s.ipam.add(subnet='10.0.0.0/26')", "too small for an attachable network"),
        ("s.driver_opts['com.docker.network.bridge.name'] = 'br0'", "has no effect on overlay networks"),
        ("s.driver_opts['com.docker.network.driver.mtu'] = 'many'", "an MTU is from 576"),
        ("s.driver_opts['com.docker.network.driver.mtu'] = '100'", "an MTU is from 576"),
        ("s.ipam.add(subnet='127.0.5.0/24')", "reserved for loopback addresses"),
        ("s.ipam.add(subnet='0.1.0.0/24')", "reserved for the machine itself"),
        ("s.ipam.add(subnet='169.254.0.0/24')", "reserved for link-local addresses"),
        ("s.ipam.add(subnet='224.0.0.0/24')", "reserved for multicast"),
        ("s.ipam.add(subnet='250.0.0.0/24')", "reserved for future use"),
        ("s.ipam.add(subnet='10.0.0.1/24')", "not an IPv4 subnet"),
        ("s.ipam.add(subnet='10.0.0.0/30')", "wrong size"),
        ("s.ipam.add(ip_range='10.0.0.0/28')", "needs a subnet"),
        ("s.ipam.add(subnet='10.0.0.0/24', ip_range='10.0.1.0/28')", "not a part of"),
        ("s.ipam.add(subnet='10.0.0.0/24', gateway='10.0.0.1')", "The gateway of a network cannot be chosen"),
        ("s.ipam.add(subnet='10.0.0.0/24').reserved['x'] = 'nonsense'", "for x"),
        ("[s.ipam.add() for _ in '12']", "more than one subnet"),
    ],
)
def test_bad_networks(change: str, words: str) -> None:
    spec = NetworkSpec()
    spec.annotations.name = "back"
    assert problems(spec) == []
    exec(change, {"s": spec})
    assert any(words in problem for problem in problems(spec)), problems(spec)


def test_secrets_and_configs_have_a_bounded_size() -> None:
    for spec, what in ((SecretSpec(), "secret"), (ConfigSpec(), "config")):
        spec.annotations.name = "x"
        assert problems(spec) == []
        spec.data = b"x" * 600_000
        assert f"a {what} has at most" in problems(spec)[0]


def test_nodes() -> None:
    assert problems(NodeSpec()) == []
    bad = NodeSpec(role=7, availability=9)  # type: ignore[arg-type]  # numbers no enum has
    bad.annotations.name = "a b"
    assert len(problems(bad)) == 3


def test_clusters() -> None:
    spec = ClusterSpec(address_pools=["10.0.0.0/8", "10.1.0.0/16", "x"], subnet_prefix_length=30, vxlan_port=70000)
    spec.heartbeat_period.seconds = 5
    spec.node_down_after.seconds = 3
    found = " ".join(problems(spec))
    for words in ("between two heartbeats", "overlap", "'x'", "subnet_prefix_length is 30", "vxlan_port"):
        assert words in found
    assert problems(ClusterSpec(address_pools=["10.0.0.0/24"], subnet_prefix_length=20)) != []
    assert "reserved for loopback addresses" in problems(ClusterSpec(address_pools=["127.0.0.0/8"]))[0]


def test_stacks() -> None:
    request = DeployStackRequest(name="shop", services=[good_service(), good_service()])
    assert problems(request) == ["The stack has more than one service named web."]
    request.services[1].annotations.name = "db"
    request.services[0].depends_on.add(service="db")
    assert problems(request) == []
    request.services[1].depends_on.add(service="web")
    assert problems(request) == ["depends_on has a cycle: web -> db -> web."]
    request.services[1].task.container.image = ""
    assert any(problem.startswith("In service db: task.container.image") for problem in problems(request))
    assert any("cannot name a stack" in problem for problem in problems(DeployStackRequest(name="a b")))


def test_what_is_no_spec_is_a_mistake() -> None:
    with pytest.raises(TypeError, match="Task is not a spec"):
        problems(Task())
