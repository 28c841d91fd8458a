"""The rules of schema version 1, for the logs and snapshots that earlier builds wrote.

Entries of version 1 leave to the state machine what their successors decide before they are proposed.  The rules are
frozen: a change here makes another state from the same log.
"""

from swarm_api.objects_pb2 import Service, UpdateStatus
from swarm_api.specs_pb2 import ServiceSpec, TaskSpec
from swarm_api.types_pb2 import PortConfig

VERSION = 1
MAX_REQUESTS = 4096
MAX_REVISIONS = 10


def complete(new: Service, old: Service) -> None:
    """Decide about a proposed service what version 1 left open: whether its update starts over and its job reruns."""
    is_job = new.spec.WhichOneof("mode") in ("replicated_job", "global_job")
    if is_job and new.spec.task.force_update > old.spec.task.force_update:
        new.job_iteration.index = old.job_iteration.index + 1
    if new.update_status == old.update_status and _is_replacing(old.spec, new.spec):
        new.update_status.CopyFrom(UpdateStatus())


def _is_replacing(before: ServiceSpec, after: ServiceSpec) -> bool:
    if _container_fields(before.task) != _container_fields(after.task):
        return True
    if all(map(_is_host_port, before.endpoint.ports)) and not all(map(_is_host_port, after.endpoint.ports)):
        return True
    return list(filter(_is_host_port, before.endpoint.ports)) != list(filter(_is_host_port, after.endpoint.ports))


def _container_fields(spec: TaskSpec) -> TaskSpec:
    kept = TaskSpec()
    kept.CopyFrom(spec)
    kept.ClearField("restart")
    kept.ClearField("placement")
    kept.ClearField("on_disconnect")
    return kept


def _is_host_port(port: PortConfig) -> bool:
    return port.publish_mode == PortConfig.PUBLISH_MODE_HOST
