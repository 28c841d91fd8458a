"""A service of a compose file as a ServiceSpec."""

import ipaddress
import re
from collections.abc import Callable, Iterator
from functools import partial
from itertools import chain, islice
from pathlib import Path
from typing import Any, TypeVar

from swarm_api.addresses import LOOPBACK
from swarm_api.compose import ComposeError, TooLargeError
from swarm_api.compose.carried_files import CarriedFiles
from swarm_api.compose.convert_deploy import apply_deploy, warn_of_stop_first
from swarm_api.compose.convert_files import config_references, secret_references
from swarm_api.compose.convert_mounts import add_mounts
from swarm_api.compose.convert_networks import attachments, reachable_ports
from swarm_api.compose.convert_routes import add_routes
from swarm_api.compose.file_source import DiskFiles
from swarm_api.compose.interpolate import Lookup, VariableUse
from swarm_api.compose.load import Project
from swarm_api.compose.names import Names
from swarm_api.compose.reader import Position
from swarm_api.compose.section import Section, host_entries, pairs, scalar_text, texts, texts_by_key
from swarm_api.compose.validate import dependencies
from swarm_api.compose.variables import Variables, filled, with_fallback
from swarm_api.compose.words import take_words
from swarm_api.defaults import MAX_PUBLISHED_PORTS
from swarm_api.naming import STACK_LABEL, name_error
from swarm_api.spec.templates import quote_foreign
from swarm_api.specs_pb2 import ContainerSpec, Device, Hook, ServiceDependency, ServiceSpec, Ulimit
from swarm_api.syntax.container_options import parse_device, parse_security_option
from swarm_api.syntax.placement import take_placement
from swarm_api.syntax.ports import (
    is_any_address,
    noting_any_address,
    pair_ports,
    parse_ingress_address,
    parse_local,
    parse_protocol,
    parse_publish_mode,
    parse_range,
    split_short,
)
from swarm_api.syntax.quantities import parse_duration, parse_size, parse_whole
from swarm_api.types_pb2 import HealthConfig, PortConfig

_Port = TypeVar("_Port")
_CONDITIONS = {
    "service_started": ServiceDependency.CONDITION_STARTED,
    "service_healthy": ServiceDependency.CONDITION_HEALTHY,
    "service_completed_successfully": ServiceDependency.CONDITION_COMPLETED,
}
_PULL = {
    "always": ContainerSpec.PULL_POLICY_ALWAYS,
    "never": ContainerSpec.PULL_POLICY_NEVER,
    "missing": ContainerSpec.PULL_POLICY_MISSING,
    "build": ContainerSpec.PULL_POLICY_MISSING,  # see `Build.is_forced`
    "if_not_present": ContainerSpec.PULL_POLICY_MISSING,
}
#: `VENDOR/CLASS=NAME`, of the Container Device Interface.
_CDI_NAME = re.compile(r"[A-Za-z][\w.-]*/[A-Za-z][\w.-]*=[A-Za-z0-9][\w.:-]*")
#: Keys that need no warning, because a cluster behaves as they say anyway.
_WITHOUT_EFFECT = ("profiles", "expose")
_REASONS = {
    "attach": "the cluster runs containers in the background",
    "container_name": "the cluster names containers, and the service is in none of its networks",
    "develop": "it is for local development",
    "mac_address": "the cluster gives containers their addresses",
    "models": "it needs a plugin of docker compose",
    "provider": "it needs a plugin of docker compose",
}


def service_spec(project: Project, carried: CarriedFiles, short: str, section: Section) -> ServiceSpec:
    """The service's spec; wrong values join the section's problems.  The files that it mounts go to `carried`."""
    names = carried.names
    spec = ServiceSpec()
    spec.annotations.name = names.service(short)
    reason = name_error(spec.annotations.name, "service")
    if reason:
        raise section.error(reason)
    container = spec.task.container
    steps: tuple[Callable[[], object], ...] = (
        lambda: apply_deploy(spec, section),
        lambda: _identity(container, project, section, names.stack),
        lambda: _commands(container, section),
        lambda: _hooks(container, project, section),
        lambda: container.env.extend(map(quote_foreign, _entries(environment(project, section)))),
        lambda: _classic_placement(spec, names, project, section),
        lambda: _health(container.healthcheck, section),
        lambda: _isolation(container, section),
        lambda: container.security_opt.extend(
            section.parse_each(
                "security_opt", partial(parse_security_option, folder=project.folder, read=project.files.read)
            )
        ),
        lambda: add_mounts(spec, project, carried, short, section),
        lambda: warn_of_stop_first(spec, section),
        lambda: container.secrets.extend(secret_references(names, section)),
        lambda: container.configs.extend(config_references(names, section)),
        lambda: spec.task.networks.extend(attachments(project, names, short, section)),
        lambda: spec.endpoint.ports.extend(reachable_ports(spec.task.networks, ports(section), section)),
        lambda: add_routes(spec, project, names, section),
    )
    for step in steps:
        section.warnings.attempt(step)
    logging = section.section("logging")
    driver, options = logging.take("driver", ""), logging.take("options", {})
    if driver or options:
        spec.task.log_driver.name = str(driver)
        spec.task.log_driver.options.update(texts_by_key(options))
    logging.finish()
    _depends_on(spec, names, project, short, section)
    for key in _WITHOUT_EFFECT:
        section.take(key)
    section.finish(_REASONS, harmless=("attach", "container_name", "develop"))
    return spec


def _classic_placement(spec: ServiceSpec, names: Names, project: Project, section: Section) -> None:
    """Placement that is written into the environment, as classic Swarm's compose files have it."""

    def rename(name: str) -> str:
        return names.service(name) if name in project.services else name

    try:
        take_placement(spec.task, rename)
    except ValueError as error:
        raise section.error(str(error), (*section.position, "environment")) from error


def _identity(container: ContainerSpec, project: Project, section: Section, stack: str) -> None:
    container.image = str(section.take("image", ""))
    if not container.image:
        raise section.error("the service has no image and no build; name an image that the nodes have or can pull")
    container.labels.update(labels_of(project, section))
    container.labels[STACK_LABEL] = stack
    container.hostname = str(section.take("hostname", ""))
    container.domainname = str(section.take("domainname", ""))
    container.user = str(section.take("user", ""))
    container.dir = str(section.take("working_dir", ""))
    container.groups.extend(texts(section.take("group_add")))
    container.tty = bool(section.take("tty", False))
    container.open_stdin = bool(section.take("stdin_open", False))
    container.read_only = bool(section.take("read_only", False))
    init = section.take("init")
    if init is not None:
        container.init = bool(init)
    policy = section.take("pull_policy")
    if policy is not None and policy not in _PULL:
        section.warnings.refuse_deploy(
            (*section.position, "pull_policy"),
            f"is {policy!r}, which is not supported, so no deploy would get a newer image; write 'always' to ask the "
            "registry at each deploy, or 'missing'.",
        )
    container.pull_policy = _PULL.get(policy or "missing", ContainerSpec.PULL_POLICY_MISSING)


def _commands(container: ContainerSpec, section: Section) -> None:
    entrypoint, command = take_words(section, "entrypoint"), take_words(section, "command")
    container.command.extend(entrypoint or ())
    container.args.extend(command or ())
    container.clear_command, container.clear_args = entrypoint == [], command == []
    container.stop_signal = str(section.take("stop_signal", ""))
    grace = section.parse("stop_grace_period", parse_duration)
    if grace is not None:
        container.stop_grace_period.CopyFrom(grace)


def _hooks(container: ContainerSpec, project: Project, section: Section) -> None:
    for key in ("post_start", "pre_stop"):
        for item, position in section.items(key):
            written = Section(item, position, section.warnings)
            hook = Hook(
                command=take_words(written, "command"),
                user=written.take("user"),
                dir=written.take("working_dir"),
                env=_entries(environment(project, written)),
                privileged=written.take("privileged"),
            )
            getattr(container, key).append(hook)


def labels_of(project: Project, section: Section) -> dict[str, str]:
    """`label_file`, overridden by `labels`."""
    found: dict[str, str | None] = {}
    for path, position in section.items("label_file"):
        found.update(_read(project, section, position, path, project.lookup_at(position), found))
    return {key: value or "" for key, value in (found | pairs(section.take("labels"))).items()}


def environment(project: Project, section: Section) -> dict[str, str | None]:
    """`env_file`, overridden by `environment`; a NAME without a value is taken from the shell, if it is set there."""
    outer = project.lookup_at(section.position)
    written = filled(pairs(section.take("environment")), outer)
    if "" in written:
        raise section.error("a variable has no name", (*section.position, "environment"))
    asked: dict[str, str | None] = {}
    lookup = with_fallback(lambda name: asked.setdefault(name, outer(name)), written)
    found: dict[str, str | None] = {}
    for item, position in section.items("env_file"):
        entry = Section({"path": item} if isinstance(item, str) else item, position, section.warnings)
        path, is_required, form = entry.take("path", ""), entry.take("required", True), entry.take("format", "")
        entry.finish()
        if is_required is not False and isinstance(project.files, DiskFiles):
            project.files.expect_env_file(Path(project.absolute(path)))
        if is_required is not False or project.files.exists(project.absolute(path)):
            found.update(_read(project, section, position, path, lookup, found, is_raw=form == "raw"))
    variables = found | written
    project.uses.extend(_env_file_uses(project, section, asked, variables))
    return variables


def _env_file_uses(project: Project, section: Section, asked: Variables, variables: Variables) -> Iterator[VariableUse]:
    """Yield the variables that a service's env files asked the project for, except those that they set themselves."""
    values = "\0".join(filter(None, variables.values())) if asked else ""
    for name, value in asked.items():
        if value is not None or variables.get(name) is None:
            yield VariableUse(name, value, (value or "") in values, project.document, (*section.position, "env_file"))


def _entries(variables: dict[str, str | None]) -> list[str]:
    return [f"{key}={value}" for key, value in variables.items() if value is not None]


def _read(
    project: Project,
    section: Section,
    position: Position,
    path: object,
    lookup: Lookup,
    earlier: Variables,
    *,
    is_raw: bool = False,
) -> Variables:
    """The variables of an env file; none when it is wrong, which joins the problems with the line that names it."""

    def read() -> Variables:
        try:
            return project.env_files.read(Path(project.absolute(path)), lookup, earlier, is_raw=is_raw)
        except ComposeError as error:
            raise section.error(str(error), position, kind=type(error)) from error

    return section.warnings.attempt(read) or {}


def _health(check: HealthConfig, section: Section) -> None:
    health = section.section("healthcheck")
    is_disabled = bool(health.take("disable", False))
    test = health.take("test")
    if is_disabled:
        check.test.append("NONE")
    elif isinstance(test, str):
        check.test.extend(["CMD-SHELL", test])
    elif test:
        if test[0] not in ("NONE", "CMD", "CMD-SHELL"):
            raise health.error("a test that is a list begins with CMD, CMD-SHELL or NONE", (*health.position, "test"))
        check.test.extend(texts(test))
    for key in ("interval", "timeout", "start_period", "start_interval"):
        duration = health.parse(key, parse_duration)
        if duration is not None:
            getattr(check, key).CopyFrom(duration)
    check.retries = health.parse("retries", lambda value: parse_whole(scalar_text(value), "number of retries")) or 0
    check.readiness = health.switch("x-readiness")
    health.finish()


def _isolation(container: ContainerSpec, section: Section) -> None:
    """Privileges, namespaces, DNS, devices and limits."""
    container.privileged = bool(section.take("privileged", False))
    for key in ("cap_add", "cap_drop"):
        getattr(container, key).extend(texts(section.take(key)))
    container.sysctls.update(texts_by_key(section.take("sysctls")))
    container.hosts.extend(_hosts(section))
    container.dns_config.nameservers.extend(filter(None, texts(section.take("dns"))))
    container.dns_config.search.extend(filter(None, texts(section.take("dns_search"))))
    container.dns_config.options.extend(texts(section.take("dns_opt")))
    links = (link.partition(":") for link in texts(section.take("external_links")))
    container.dns_config.aliases.update({alias: name for name, _, alias in links if alias})
    container.shm_size_bytes = section.parse("shm_size", parse_size) or 0
    container.memory_swap_bytes = (
        section.parse("memswap_limit", lambda text: -1 if str(text) == "-1" else parse_size(text)) or 0
    )
    for key, attribute in (
        ("pid", "pid_mode"),
        ("ipc", "ipc_mode"),
        ("userns_mode", "userns_mode"),
        ("uts", "uts_mode"),
        ("cgroup", "cgroupns_mode"),
        ("runtime", "runtime"),
        ("isolation", "isolation"),
        ("cpuset", "cpuset_cpus"),
        ("cgroup_parent", "cgroup_parent"),
    ):
        setattr(container, attribute, str(section.take(key, "")))
    container.cpu_shares = section.integer("cpu_shares")
    container.device_cgroup_rules.extend(texts(section.take("device_cgroup_rules")))
    container.oom_score_adj = section.integer("oom_score_adj")
    container.oom_kill_disable = bool(section.take("oom_kill_disable", False))
    if "mem_swappiness" in section:
        container.memory_swappiness = section.integer("mem_swappiness")
    container.storage_opt.update({key: scalar_text(value) for key, value in section.take("storage_opt", {}).items()})
    container.annotations.update(texts_by_key(section.take("annotations")))
    for device in section.warnings.each(
        section.items("devices"), lambda item, at: _device(item, Section({}, at, section.warnings))
    ):
        if _CDI_NAME.fullmatch(device.host_path):
            container.device_requests.add(driver="cdi", device_ids=[device.host_path])
        else:
            container.devices.append(device)
    container.ulimits.extend(_ulimits(section.section("ulimits")))


def _hosts(section: Section) -> list[str]:
    found = []
    for number, item in enumerate(host_entries(section.take("extra_hosts"))):
        name, sign, address = item.partition("=")
        if not sign or not name or not address:
            place = (*section.position, "extra_hosts", number)
            section.warnings.problems += section.error(
                f"{item!r} is not an extra host: write NAME=ADDRESS", place
            ).problems
        found.append(f"{name}:{address}")
    return sorted(found)


def _device(item: Any, place: Section) -> Device:
    if isinstance(item, dict):
        section = Section(item, place.position, place.warnings)
        source = str(section.take("source", ""))
        device = Device(
            host_path=source,
            container_path=str(section.take("target", source)),
            permissions=str(section.take("permissions", "rwm")),
        )
        section.finish()
        return device
    return place.parsed(str(item), device_of, place.position)


def device_of(text: str) -> Device:
    """A device in its short form: as `--device` takes it, or by its CDI name."""
    if _CDI_NAME.fullmatch(text):
        return Device(host_path=text, container_path=text, permissions="rwm")
    return parse_device(text)


def _ulimits(section: Section) -> list[Ulimit]:
    def read(name: str, place: Position) -> Ulimit:
        limit = section.take(name)
        both = limit if isinstance(limit, dict) else {"soft": limit, "hard": limit}
        soft, hard = (section.parsed(both.get(key), _ulimit, place) for key in ("soft", "hard"))
        return Ulimit(name=name, soft=soft, hard=hard)

    return list(section.warnings.each(((name, (*section.position, name)) for name in section.remaining_keys()), read))


def _ulimit(value: Any) -> int:
    try:
        return Ulimit(soft=int(value)).soft  # which checks its range
    except (TypeError, ValueError, OverflowError):
        raise ValueError(f"{value!r} is not a limit: write a whole number, or -1 for none") from None


def ports(section: Section) -> list[PortConfig]:
    """The published ports; one that the file has in two forms, or for IPv4 and IPv6, counts once."""
    ranges = section.warnings.each(
        long_ports(section), lambda item, at: _long_port(Section(item, at, section.warnings))
    )
    found = chain.from_iterable(ranges)
    return list({_port_identity(port): port for port in _bounded(found, section)}.values())


def _port_identity(port: PortConfig) -> bytes:
    """As in docker compose, a port on 0.0.0.0 and one without an address are the same, and the later one counts."""
    plain = PortConfig()
    plain.CopyFrom(port)
    plain.any_address = False
    return plain.SerializeToString()


def long_ports(section: Section) -> list[tuple[dict[str, Any], Position]]:
    """Take `ports`: each in its long form, with its position."""

    def written_out(item: Any, position: Position) -> list[tuple[dict[str, Any], Position]]:
        forms = [item] if isinstance(item, dict) else section.parsed(scalar_text(item), _written_out, position)
        return [(long, position) for long in forms]

    return _bounded(chain.from_iterable(section.warnings.each(section.items("ports"), written_out)), section)


def _bounded(ports: Iterator[_Port], section: Section) -> list[_Port]:
    found = list(islice(ports, MAX_PUBLISHED_PORTS + 1))
    if len(found) > MAX_PUBLISHED_PORTS:
        raise section.error(
            f"it publishes more than {MAX_PUBLISHED_PORTS} ports; use 'network_mode: host'", kind=TooLargeError
        )
    return found


def _written_out(text: str) -> list[dict[str, Any]]:
    host_ip, published, targets, protocol = split_short(text)
    paired = pair_ports("" if published == "0" else published, targets, text)
    both = [(published, *targets)] if len(targets) == 1 else [(str(outer or ""), inner) for outer, inner in paired]
    forms = ({"host_ip": host_ip, "target": inner, "published": outer, "protocol": protocol} for outer, inner in both)
    return [{key: value for key, value in form.items() if value} for form in forms]


def _long_port(section: Section) -> list[PortConfig]:
    targets = section.parsed(str(section.take("target", "")), lambda text: parse_range(text, text), section.position)
    published = section.parsed(
        scalar_text(section.take("published", "")),
        lambda text: pair_ports("" if text == "0" else text, targets, text),
        (*section.position, "published"),
    )
    common = PortConfig(
        name=str(section.take("name", "")),
        protocol=section.parse("protocol", lambda value: parse_protocol(str(value))) or PortConfig.PROTOCOL_TCP,
        publish_mode=section.parse("mode", lambda value: parse_publish_mode(str(value)))
        or PortConfig.PUBLISH_MODE_INGRESS,
        force=section.switch("x-force-port"),
        local=section.parse("x-local", lambda value: parse_local(str(value))) or PortConfig.LOCAL_OFF,
    )
    host_ip = str(section.take("host_ip", ""))
    if host_ip:
        place = (*section.position, "host_ip")
        section.parsed(host_ip, ipaddress.ip_address, place)
        if common.publish_mode == PortConfig.PUBLISH_MODE_INGRESS and host_ip == "::1":
            section.warnings.note(section.position, f"is published on {LOOPBACK} in place of ::1.")
            common.host_ip = LOOPBACK
        elif common.publish_mode == PortConfig.PUBLISH_MODE_INGRESS:
            common.host_ip = section.parsed(host_ip, parse_ingress_address, section.position)
        elif not is_any_address(host_ip):
            common.host_ip = host_ip
    section.take("app_protocol")  # informational only
    section.finish()
    found = []
    for outer, target in published:
        port = PortConfig(target_port=target, published_port=outer)
        port.MergeFrom(common)
        found.append(port)
    return noting_any_address(found, host_ip)


def _depends_on(spec: ServiceSpec, names: Names, project: Project, short: str, section: Section) -> None:
    section.take("depends_on")
    for name, options in dependencies(project.services[short]).items():
        option = Section(options, (*section.position, "depends_on", name), section.warnings)
        condition = str(option.take("condition", "service_started"))
        is_required = option.take("required", True)
        restarts = bool(option.take("restart", False))
        option.finish()
        if name in project.services or is_required:
            spec.depends_on.append(
                ServiceDependency(
                    service=names.service(name),
                    condition=_CONDITIONS[condition],
                    optional=not is_required,
                    restart=restarts,
                )
            )
