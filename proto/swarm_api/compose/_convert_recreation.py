"""`x-recreate-after` of a volume as a setting of the services that write it."""

from typing import Any

from google.protobuf.duration_pb2 import Duration

from swarm_api.compose.load import Project
from swarm_api.compose.section import Section, Warnings
from swarm_api.compose.volumes import Volume
from swarm_api.spec.modes import is_job
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.syntax.quantities import parse_duration
from swarm_api.text.enums import is_never
from swarm_api.types_pb2 import Mount


def add_recreation(spec: ServiceSpec, project: Project, volume: Volume, mount: Mount, warnings: Warnings) -> None:
    """Add the setting of the mount's volume. Readers and jobs only visit the copies of the replicas."""
    source = str(volume.keys.get("source") or "")
    if mount.type != Mount.TYPE_VOLUME or not project.definition("volumes", source):
        return
    definition = Section(project.definition("volumes", source), ("volumes", source), warnings)
    after = definition.parse("x-recreate-after", _duration_with_unit)
    if after is not None and not mount.read_only and not is_job(spec):
        spec.recreations.add(path=mount.target, after=after)


def _duration_with_unit(value: Any) -> Duration | None:
    if is_never(value):
        return None
    if not isinstance(value, str) or not value[-1:].isalpha():
        raise ValueError("it must be a duration with a unit, such as 30m")
    return parse_duration(value)
