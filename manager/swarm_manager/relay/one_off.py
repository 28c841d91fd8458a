"""Commands that people run with the spec of a service, in a task of their own.

Theory of operation
    Such a task is a job of its own, a service with one task, so it is placed, gets its networks and secrets, and is
    subject to permissions and policies like any other.  Its container starts when its user is connected, so that no
    output is lost.  Three parties remove the job, because each of them may die: the manager that serves the user
    does so when the user leaves; the node stops the container when its tunnel ends; and the leader removes a
    one-off job whose task has ended, or has not started for an hour (core/orchestrate/workloads/jobs.py).
"""

import secrets
from collections.abc import AsyncIterator

from swarm_api.containers_pb2 import RunStart
from swarm_api.naming import MAX_NAME_LENGTH
from swarm_api.objects_pb2 import Task, TaskStatus
from swarm_api.routing.labels.options import is_router_label
from swarm_api.spec.networks import shared_service
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.states import is_over, is_wanted, message_of
from swarm_api.types_pb2 import HealthConfig, Remedy, RestartPolicy, TaskState

from swarm_manager.errors import BadRequestError, RefusedError
from swarm_manager.store.interface import Store

_SPEAK_AFTER_S = 1.0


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


async def wait_until_ready(store: Store, service_id: str) -> AsyncIterator[Task | str]:
    """The job's task as soon as its container can start; before that, what it waits for, if it takes long.

    Raises RefusedError when it will not start.
    """
    said = ""
    async for commits in store.follow(store.snapshot.index, _SPEAK_AFTER_S, about=[service_id]):
        if service_id not in store.snapshot.services:
            raise RefusedError("the task was removed before it started")
        for task in store.snapshot.tasks_of_service(service_id).values():
            if task.status.data and not is_wanted(task):  # its replacement says what is wrong with the data
                continue
            if is_over(task) or task.status.waiting_for == TaskStatus.WAITING_FOR_DATA:
                raise RefusedError(f"the task cannot start: {task.status.err or message_of(task.status)}")
            if task.status.state == TaskState.TASK_STATE_READY:
                yield task
                return
            text = task.status.err or message_of(task.status)
            if not commits and text != said:
                said = text
                yield text
