"""Validation of a container's spec."""

import re
import signal
from collections import Counter
from collections.abc import Iterator, Mapping

from swarm_api.addresses import is_ip
from swarm_api.images.image_names import DIGEST
from swarm_api.spec.archives import MAX_MOUNTED_PARTS, archives_of
from swarm_api.spec.project_folders import is_folder_volume
from swarm_api.spec.templates import TemplateError, sample
from swarm_api.spec.validation_common import MAX_TEXT_LENGTH, duration_problems
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import HealthConfig, Mount

# As github.com/distribution/reference has it.
_PART = r"[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*"
_LABEL = r"(?:[a-zA-Z0-9]|[a-zA-Z0-9][a-zA-Z0-9-]*[a-zA-Z0-9])"
_HOST = rf"(?:{_LABEL}(?:\.{_LABEL})*|\[[a-fA-F0-9:]+\])(?::[0-9]+)?"
_IMAGE = re.compile(
    rf"(?:{_HOST}/)?{_PART}(?:/{_PART})*(?::[A-Za-z0-9_][A-Za-z0-9_.-]{{0,127}})?"
    r"(?:@[A-Za-z][A-Za-z0-9]*(?:[-_+.][A-Za-z][A-Za-z0-9]*)*:[0-9a-fA-F]{32,})?"
)
_VARIABLE = re.compile(r"[^\s\0]+")
_MAX_PATH_LENGTH = 4096
VOLUME_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]{0,254}")
TMPFS_OPTION = re.compile(r"exec|[ug]id=[0-9]{1,10}|nr_inodes=[0-9]{1,10}[kmg]?|size=[0-9]{1,3}%")
_NUMBER = re.compile(r"[0-9]{1,10}")
_HOSTNAME = re.compile(rf"{_LABEL}(?:\.{_LABEL})*")
_SHORTEST_HEALTH_NS = 10**6
_REALTIME_SIGNAL = re.compile(r"RTM(?:IN(?:\+\d{1,2})?|AX(?:-\d{1,2})?)")


def container_problems(spec: ContainerSpec, labels: Mapping[str, str], *, has_templates: bool = True) -> Iterator[str]:
    """The problems of a container's spec, one sentence each; `labels` are its service's."""
    if any(mount.type == Mount.TYPE_VOLUME and len(mount.source) > MAX_TEXT_LENGTH for mount in spec.mounts):
        yield f"task.container.mounts names a volume by a long text; use at most {MAX_TEXT_LENGTH} characters."
        return
    try:
        sampled = sample(spec if has_templates else ContainerSpec(hostname=spec.hostname, mounts=spec.mounts), labels)
    except TemplateError as error:
        yield f"{error}."
        return
    if has_templates:
        spec = sampled
    elif sampled.mounts != spec.mounts:
        yield "task.container.mounts has a template; only a service may have one."
    yield from image_problems(spec.image)
    if spec.image_pin and not DIGEST.fullmatch(spec.image_pin.rpartition("@")[2]):
        yield f"task.container.image_pin {spec.image_pin!r} is not of the form IMAGE@sha256:HEX."
    yield from _environment(spec)
    yield from _process(spec)
    yield from _shared_namespaces(spec)
    yield from _mounts(spec)
    yield from _files(spec)
    yield from _health(spec.healthcheck)
    for ulimit in spec.ulimits:
        if ulimit.hard != -1 and not -1 <= ulimit.soft <= ulimit.hard:
            yield f"task.container.ulimits: the soft {ulimit.name} limit {ulimit.soft} exceeds the hard {ulimit.hard}."


def image_problems(image: str) -> Iterator[str]:
    """The problems of an image's name."""
    if not image:
        yield "task.container.image is missing: a service needs an image."
    elif not _IMAGE.fullmatch(image):
        yield (
            f"task.container.image {image!r} is not an image reference: use [REGISTRY/]NAME[:TAG], "
            "the name in lower-case letters and digits."
        )


def _environment(spec: ContainerSpec) -> Iterator[str]:
    for entry in spec.env:
        name = entry.partition("=")[0]
        if not _VARIABLE.fullmatch(name):
            yield f"task.container.env has the name {name!r}; use NAME=value, or NAME alone, without blanks in NAME."
    for entry in spec.hosts:
        name, separator, address = entry.partition(":")
        if not (name and separator and address):
            yield f"task.container.hosts has the entry {entry!r}; use NAME:ADDRESS."
    for address in spec.dns_config.nameservers:
        if not is_ip(address):
            yield f"The DNS server {address!r} is not an IP address."


def _process(spec: ContainerSpec) -> Iterator[str]:
    if spec.stop_signal and not is_signal(spec.stop_signal):
        yield f"task.container.stop_signal {spec.stop_signal!r} is not a signal: use a name (SIGTERM) or a number."
    yield from duration_problems("task.container", stop_grace_period=spec.stop_grace_period)
    if spec.dir and not spec.dir.startswith("/"):
        yield f"task.container.dir {spec.dir!r} is not an absolute path."
    if spec.hostname and not _HOSTNAME.fullmatch(spec.hostname.replace("_", "-")):  # Docker allows both
        yield f"task.container.hostname {spec.hostname!r} is not a host name."
    for field in ("post_start", "pre_stop"):
        if not all(hook.command for hook in getattr(spec, field)):
            yield f"task.container.{field} has a hook without a command."


def _shared_namespaces(spec: ContainerSpec) -> Iterator[str]:
    for field in ("pid_mode", "ipc_mode"):
        kind = getattr(spec, field).partition(":")[0]
        if kind in ("container", "service"):
            yield f"task.container.{field} shares a namespace with another container, which may be on another node."


def is_signal(text: str) -> bool:
    """Whether `text` names a signal: SIGTERM, TERM, RTMIN+3, or a number."""
    if _NUMBER.fullmatch(text):
        return 1 <= int(text) <= 64
    name = text.upper().removeprefix("SIG")
    return f"SIG{name}" in signal.Signals.__members__ or _REALTIME_SIGNAL.fullmatch(name) is not None


def _mounts(spec: ContainerSpec) -> Iterator[str]:
    for mount in spec.mounts:
        if max(len(mount.source), len(mount.target)) > _MAX_PATH_LENGTH:
            yield f"task.container.mounts has a path of more than {_MAX_PATH_LENGTH} characters, which Linux refuses."
        if not mount.target.startswith("/"):
            yield f"task.container.mounts has the target {mount.target!r}, which is not an absolute path."
        if mount.type == Mount.TYPE_BIND and not mount.source.startswith("/"):
            yield f"task.container.mounts binds {mount.source!r}, which is not an absolute path on the node."
        if mount.type == Mount.TYPE_VOLUME and mount.source and not VOLUME_NAME.fullmatch(mount.source):
            yield f"task.container.mounts names the volume {mount.source!r}; use letters, digits, '_', '.' and '-'."
        if mount.type == Mount.TYPE_TMPFS and mount.source:
            yield f"task.container.mounts gives the tmpfs at {mount.target} a source; it has none."
        if mount.inherited:
            yield f"task.container.mounts calls {mount.target} inherited, which only the cluster does; leave that out."
        if mount.project_folder and not _is_folder_of_project(mount):
            yield f"task.container.mounts has a project_folder at {mount.target} that no deploy has made; leave it out."
        if not all(map(_NUMBER.fullmatch, filter(None, (mount.volume_owner.uid, mount.volume_owner.gid)))):
            yield f"task.container.mounts names an owner for {mount.target}; use numbers."
        if mount.tmpfs_size_bytes < 0:
            yield f"task.container.mounts gives the tmpfs at {mount.target} a negative size."
        for option in mount.tmpfs_options:
            if mount.type != Mount.TYPE_TMPFS or not TMPFS_OPTION.fullmatch(option):
                yield (
                    f"task.container.mounts has the option {option!r} at {mount.target}; only a tmpfs has options: "
                    "exec, uid=N, gid=N, nr_inodes=N and size=N%."
                )
    for target, count in Counter(mount.target.rstrip("/") for mount in spec.mounts).items():
        if count > 1 and target:
            yield f"task.container.mounts mounts {count} things at {target}."


def _is_folder_of_project(mount: Mount) -> bool:
    if mount.type != Mount.TYPE_VOLUME or mount.source or mount.volume_driver or mount.volume_driver_opts:
        return False
    return bool(VOLUME_NAME.fullmatch(mount.project_folder)) and is_folder_volume(mount.project_folder)


def _files(spec: ContainerSpec) -> Iterator[str]:
    secrets = [("secrets", ref.secret_id or ref.secret_name, ref.target) for ref in spec.secrets]
    configs = [("configs", ref.config_id or ref.config_name, ref.target) for ref in spec.configs]
    for field, source, target in (*secrets, *configs):
        if not source:
            yield f"task.container.{field} has an entry without a name."
        for name, number in (("uid", target.uid), ("gid", target.gid)):
            if number and not _NUMBER.fullmatch(number):
                yield f"task.container.{field} has the {name} {number!r} for {source}; use a number."
        if target.mode > 0o7777:
            yield f"task.container.{field} has the mode {target.mode:o} for {source}; the highest mode is 7777."
    configs = [file for file, ref in zip(configs, spec.configs, strict=True) if ref.archive_part <= 1]
    if sum(ref.archive_part > 0 for ref in spec.configs) > MAX_MOUNTED_PARTS:
        yield f"task.container.configs has more than {MAX_MOUNTED_PARTS} parts of sent files; mount fewer."
    for path, parts in archives_of(spec).items():
        if not path.startswith("/") or [part.archive_part for part in parts] != list(range(1, len(parts) + 1)):
            yield f"task.container.configs needs an absolute path and all parts for the files at {path}."
    for field, files in (("secrets", secrets), ("configs", configs)):
        for name, count in Counter(target.name for _, _, target in files).items():
            if count > 1 and name:
                yield f"task.container.{field} puts {count} files at {name}."


def _health(check: HealthConfig) -> Iterator[str]:
    if check.test and check.test[0] not in ("NONE", "CMD", "CMD-SHELL"):
        yield f"task.container.healthcheck.test begins with {check.test[0]!r}; use NONE, CMD or CMD-SHELL."
    elif len(check.test) == 1 and check.test[0] != "NONE":
        yield "task.container.healthcheck.test has no command."
    if check.readiness and check.test[:1] == ["NONE"]:
        yield "task.container.healthcheck.readiness needs a health check, but that is disabled; remove one of the two."
    times = {name: getattr(check, name) for name in ("interval", "timeout", "start_period", "start_interval")}
    yield from duration_problems("task.container.healthcheck", **times)
    for name, time in times.items():
        if time.seconds == 0 and 0 < time.nanos < _SHORTEST_HEALTH_NS:
            yield f"task.container.healthcheck.{name} is shorter than a millisecond, which Docker refuses."
