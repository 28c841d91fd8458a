"""What it means to scale, stop, start or restart services."""

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from swarm_api.control_pb2 import ChangeServicesRequest, ChangeServicesResponse, ServiceProgress
from swarm_api.defaults import MAX_REPLICAS
from swarm_api.kinds import name_of
from swarm_api.naming import name_in_file, name_in_stack
from swarm_api.objects_pb2 import Service
from swarm_api.spec import modes
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.text.similar_names import did_you_mean
from swarm_api.types_pb2 import Remedy


class ActionError(ValueError):
    """The action makes no sense for a service; the text says why."""

    def __init__(self, cause: str, remedy: Remedy | None = None) -> None:
        super().__init__(cause if remedy is None else f"{cause}; {remedy.cli}.")
        self.cause, self.remedy = cause, remedy


class UnknownServiceError(LookupError):
    """The stack has no such service, or none at all."""


class Step(NamedTuple):
    """What happens to one service."""

    service: Service
    spec: ServiceSpec | None  #: its next spec; None: it keeps its spec, and its tasks are replaced


def plan_action(
    request: ChangeServicesRequest, candidates: Sequence[Service]
) -> tuple[list[Step], ChangeServicesResponse]:
    """Return a step for each service that the request concerns, and the answer.

    `candidates` are all services of the request's stack or, without a stack, the service of each target.
    Raises ActionError and UnknownServiceError.
    """
    _check(request)
    names = [target.service for target in request.targets]
    chosen = in_stack(request.stack, candidates, names) if request.stack else list(candidates)
    replicas = {service.id: target.replicas for service, target in zip(chosen, request.targets, strict=False)}
    response = ChangeServicesResponse()
    if not names:
        chosen = [service for service in chosen if not service.spec.schedule.manual]
    if not names and request.action != request.ACTION_RESTART:
        skipped = [service for service in chosen if not can_stop(service.spec)]
        response.skipped_jobs.extend(name_of(service) for service in skipped if modes.is_job(service.spec))
        chosen = [service for service in chosen if can_stop(service.spec)]
    elif request.stack and request.action == request.ACTION_START:
        chosen = [*_stopped_dependencies(chosen, _deployed(candidates)), *chosen]
    steps = []
    for service in {service.id: service for service in chosen}.values():
        steps.append(Step(service, _next_spec(request, service, replicas.get(service.id, 0))))
        response.services.add(id=service.id, name=name_of(service), replicas=replicas.get(service.id))
    return steps, response


def in_stack(stack: str, members: Iterable[Service], names: Sequence[str]) -> list[Service]:
    """Return the members with these names in the compose file, or all. Raises UnknownServiceError."""
    deployed = _deployed(members)
    if not deployed:
        raise UnknownServiceError(f"The stack {stack} has no services, or they are being removed; deploy it again.")
    for name in names:
        if name_in_stack(stack, name) not in deployed:
            hint = did_you_mean(name_in_file(stack, name), (name_in_file(stack, known) for known in deployed))
            raise UnknownServiceError(f"There is no service {name!r}{hint or f' in the stack {stack}.'}")
    return [deployed[name_in_stack(stack, name)] for name in names] or list(deployed.values())


def can_stop(spec: ServiceSpec) -> bool:
    """Whether the service stops and starts with its stack."""
    return modes.mode_of(spec) == "cron" or not (modes.is_job(spec) or modes.is_scaled_to_zero(spec))


def was_stopped_after_success(service: Service) -> bool:
    """Return whether the service is stopped, and had exited with 0 by itself before that."""
    has_succeeded = service.HasField("exit_code_before_stop") and service.exit_code_before_stop == 0
    return has_succeeded and modes.is_stopped(service.spec)


def is_suspended_alone(service: Service) -> bool:
    """Return whether its schedule was suspended on purpose or from its start, and not by a stop of its stack."""
    return service.spec.schedule.suspended and (service.suspended_alone or not service.HasField("previous_spec"))


def offers_ports(spec: ServiceSpec) -> bool:
    """Return whether the spec publishes a port or has a route, as a server's does."""
    return bool(spec.endpoint.ports or spec.routes)


def has_ended_well(service: Service, progress: ServiceProgress) -> bool:
    """Return whether a listing shows a service whose tasks have all exited with 0."""
    ended = progress.completed if modes.is_job(service.spec) else progress.finished
    has_finished = ended >= progress.wanted > 0 and not service.spec.HasField("schedule")
    return has_finished or was_stopped_after_success(service)


def _check(request: ChangeServicesRequest) -> None:
    is_scale = request.action == request.ACTION_SCALE
    if not request.ACTION_SCALE <= request.action <= request.ACTION_RESTART:
        raise ActionError("Name an action: scale, stop, start or restart.")
    if not request.targets and (is_scale or not request.stack):
        raise ActionError("Name at least one service.")
    if any(target.HasField("replicas") != is_scale for target in request.targets):
        raise ActionError("To scale, give each service a number of replicas; for other actions, give none.")
    if request.HasField("stop_grace_period") and request.action not in (request.ACTION_STOP, request.ACTION_RESTART):
        raise ActionError("A stop_grace_period is for a stop or a restart only.")


def _deployed(members: Iterable[Service]) -> dict[str, Service]:
    staying = (service for service in members if not service.pending_delete and not service.spec.task.one_off)
    return {name_of(service): service for service in sorted(staying, key=name_of)}


def _stopped_dependencies(services: Sequence[Service], deployed: Mapping[str, Service]) -> list[Service]:
    """Return the stopped services that these depend on, directly or through others."""
    unseen, left, stopped = dict(deployed), list(services), []
    while left:
        for dependency in left.pop().spec.depends_on:
            if (needed := unseen.pop(dependency.service, None)) is not None:
                left.append(needed)
                if modes.is_stopped(needed.spec):
                    stopped.append(needed)
    return stopped


def _next_spec(request: ChangeServicesRequest, service: Service, replicas: int) -> ServiceSpec | None:
    spec = ServiceSpec()
    spec.CopyFrom(service.spec)
    if request.action == request.ACTION_SCALE:
        _scale(spec, replicas)
    elif request.action == request.ACTION_STOP:
        _stop(spec)
    elif request.action == request.ACTION_START or (request.stack and modes.is_stopped(spec)):
        _start(spec)
    else:
        return None
    return spec


def _scale(spec: ServiceSpec, replicas: int) -> None:
    name = spec.annotations.name
    if spec.WhichOneof("mode") not in ("replicated", None):
        raise ActionError(f"Service {name} is not replicated, so it cannot be scaled.")
    if replicas > MAX_REPLICAS:
        raise ActionError(f"Cannot scale {name} to {replicas}: a service has at most {MAX_REPLICAS} replicas.")
    spec.replicated.replicas, spec.replicated.stopped_replicas = replicas, 0


def _stop(spec: ServiceSpec) -> None:
    name = spec.annotations.name
    if spec.schedule.manual:  # nothing starts it, and a run goes on to its end as a scheduled one does
        return
    if spec.HasField("schedule"):
        spec.schedule.suspended = True
    elif modes.is_job(spec):
        raise ActionError(
            f"Service {name} is a job, so it cannot be stopped",
            Remedy(
                action="Remove it instead.", cli="'swarm-cli service rm' removes it", rpc="RemoveService", target=name
            ),
        )
    else:
        modes.stop(spec)


def _start(spec: ServiceSpec) -> None:
    name = spec.annotations.name
    if modes.mode_of(spec) == "cron":
        spec.schedule.suspended = False
    elif modes.is_job(spec):
        raise ActionError(
            f"Service {name} is a job",
            Remedy(action="Restart it to run it again.", cli="'swarm-cli service restart' runs it again", target=name),
        )
    elif modes.is_scaled_to_zero(spec):
        raise ActionError(
            f"Service {name} was never stopped, but scaled to 0",
            Remedy(action="Scale it up.", cli=f"use 'swarm-cli service scale {name}=N'", target=name),
        )
    else:
        modes.start(spec)
