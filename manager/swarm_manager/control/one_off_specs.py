"""The spec of the job that runs one command with the settings of a service (`relay/one_off.py`)."""

import secrets

from swarm_api.containers_pb2 import RunStart
from swarm_api.naming import MAX_NAME_LENGTH
from swarm_api.routing.labels.options import is_router_label
from swarm_api.spec.networks import shared_service
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import HealthConfig, Remedy, RestartPolicy

from swarm_manager.errors import BadRequestError


def one_off_spec(service: ServiceSpec, start: RunStart) -> ServiceSpec:
    """The job that runs the command: the service's task, but without its names, addresses and health check.

    All else in a service's spec, such as ports, routes and backups, is for tasks that stay, so the job has none of it.
    """
    _refuse_sidecar(service)
    spec = ServiceSpec(annotations=service.annotations, task=service.task)
    spec.task.ClearField("standalone")
    _drop_router_labels(spec)
    suffix = f"_run_{secrets.token_hex(3)}"
    spec.annotations.name = service.annotations.name[: MAX_NAME_LENGTH - len(suffix)] + suffix
    spec.replicated_job.max_concurrent = spec.replicated_job.total_completions = 1
    spec.task.one_off = True
    spec.task.restart.CopyFrom(RestartPolicy(condition=RestartPolicy.CONDITION_NONE))
    for attachment in spec.task.networks:
        attachment.ClearField("aliases")
        attachment.ClearField("addresses")
    container = spec.task.container
    container.healthcheck.CopyFrom(HealthConfig(test=["NONE"]))
    container.tty, container.open_stdin = start.HasField("terminal"), start.stdin
    if start.entrypoint:
        container.command[:] = start.entrypoint
        container.ClearField("args")
    if start.command:
        container.args[:] = start.command
    container.env.extend(start.env)
    container.user = start.user or container.user
    container.dir = start.working_dir or container.dir
    return spec


def _refuse_sidecar(service: ServiceSpec) -> None:
    name = service.annotations.name
    if partner := shared_service(service.task):
        raise BadRequestError(
            f"Service {name} shares the network of the service {partner}, which a one-off task cannot",
            Remedy(action="Run the command in one of its tasks.", cli=f"use 'swarm-cli exec {name} COMMAND'"),
        )


def _drop_router_labels(spec: ServiceSpec) -> None:
    """Keep a router that reads the labels itself from sending the service's requests to the command."""
    for labels in (spec.annotations.labels, spec.task.container.labels):
        for key in list(filter(is_router_label, labels)):
            del labels[key]
