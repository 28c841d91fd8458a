"""What all programs need to know of standalone containers (standalone.proto)."""

from swarm_api.objects_pb2 import RunStatus, Service, Task


def is_standalone(obj: Service | Task) -> bool:
    """Say whether this is the service, or a task, of a standalone container."""
    return (obj.spec.task if isinstance(obj, Service) else obj.spec).HasField("standalone")


def is_at_rest(obj: Service | Task) -> bool:
    """Say whether it is a standalone container that is not meant to run: only created, stopped, or exited."""
    return is_standalone(obj) and (obj.run.stopped or not obj.run.number)


def has_ended(run: RunStatus, number: int) -> bool:
    """Say whether the run of this number is over, or has failed to start."""
    return run.number >= number and run.phase in (RunStatus.PHASE_CREATED, RunStatus.PHASE_EXITED)
