"""Whether a service is a one-shot, such as a migration, or a server. Every rule that depends on this asks here.

A compose file says so only for a job, and for a service whose completion another awaits. For the others there are
signs, and each rule takes the side that does no harm:

    role             after exit code 0      after a failure, without a restart policy
    ONE_SHOT         it has finished        it is not run again
    MAYBE_MIGRATION  it has finished        it is not run again, with the exceptions in `slots/single_runs.py`
    WORKER           it has finished        it is replaced
    SERVER           a user has to decide   it is replaced
"""

from enum import Enum, auto

from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec.modes import is_job, is_stopped
from swarm_api.spec.service_actions import offers_ports
from swarm_api.specs_pb2 import ServiceDependency
from swarm_api.types_pb2 import RESTART_ORIGIN_DEFAULT, TASK_STATE_COMPLETE, RestartPolicy

from swarm_manager.core.routes.declared import is_routed
from swarm_manager.core.state.objects import copy_of, is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns, seconds_ns

LONGEST_MIGRATION_NS = seconds_ns(600)


class Role(Enum):
    """What a service is for."""

    ONE_SHOT = auto()  #: it is a job, or another service awaits its completion
    MAYBE_MIGRATION = auto()  #: nothing suggests that it is meant to keep running
    WORKER = auto()  #: it has a restart policy, another service awaits its health, or a task of it has lasted
    SERVER = auto()  #: it has a port or a route, or has listened


def role_of(view: View, service: Service) -> Role:
    """Return what the service is, as far as its spec, its dependents and its tasks tell."""
    if runs_once(view, service):
        return Role.ONE_SHOT
    if service.spec.task.restart.condition == RestartPolicy.CONDITION_NONE:
        return Role.WORKER  # that is how a user says that it may end, whatever its ports
    if _is_server(view, service):
        return Role.SERVER
    if not has_compose_default(service) or _is_meant_to_last(view, service):
        return Role.WORKER
    return Role.MAYBE_MIGRATION


def may_be_migration(view: View, service: Service) -> bool:
    """Say whether the role is one of the first two, or would be without `restart: "no"`."""
    if role_of(view, service) in (Role.ONE_SHOT, Role.MAYBE_MIGRATION):
        return True
    stays_down = service.spec.task.restart.condition == RestartPolicy.CONDITION_NONE
    return stays_down and not (_is_server(view, service) or _is_meant_to_last(view, service))


def _is_server(view: View, service: Service) -> bool:
    return offers_ports(service.spec) or is_routed(view, service) or has_served(view, service)


def _is_meant_to_last(view: View, service: Service) -> bool:
    return ServiceDependency.CONDITION_HEALTHY in awaited_conditions(view, service) or _has_lasted(view, service)


def awaited_conditions(view: View, service: Service) -> set[ServiceDependency.Condition.ValueType]:
    """Return what the service's dependents wait for."""
    names = name_of(service), service.id
    dependents = (view.services[key] for name in names for key in view.dependents.get(name, ()))
    return {need.condition for dependent in dependents for need in dependent.spec.depends_on if need.service in names}


def runs_once(view: View, service: Service) -> bool:
    """Say whether the role is ONE_SHOT. That takes no look at the tasks."""
    is_awaited = view.is_end_awaited(name_of(service)) or view.is_end_awaited(service.id)
    return is_job(service.spec) or is_awaited or service.finishes_run


def acts_as_one_shot(view: View, service: Service) -> bool:
    """Say whether the service is a one-shot by its file, or by what it has done."""
    return runs_once(view, service) or has_shown_itself_one_shot(view, service)


def has_shown_itself_one_shot(view: View, service: Service) -> bool:
    """Say whether a single replica may be a migration, and has finished a short run before."""
    if service.spec.replicated.replicas != 1 or not may_be_migration(view, service):
        return False
    finished = (task for task in view.tasks_of_service(service.id).values() if task.status.state == TASK_STATE_COMPLETE)
    return any(not has_run_for_long(task, ns(task.status.timestamp)) for task in finished)


def is_run_of_one_shot(view: View, service: Service, task: Task) -> bool:
    """Say whether the task is a one-shot's. What only an earlier run has shown holds until this one lasts."""
    if runs_once(view, service):
        return True
    return not has_run_for_long(task, view.clock_ns) and has_shown_itself_one_shot(view, service)


def may_be_migrating(view: View, service: Service, task: Task) -> bool:
    """Say whether the task is a one-shot's, or that of a single replica which is too young to rule that out."""
    is_young = service.spec.replicated.replicas == 1 and not has_run_for_long(task, view.clock_ns)
    return acts_as_one_shot(view, service) or (is_young and may_be_migration(view, service))


def has_run_for_long(task: Task, until_ns: int) -> bool:
    """Say whether by this time the task has run for longer than a migration does."""
    status = task.status
    return status.HasField("running_since") and until_ns - ns(status.running_since) >= LONGEST_MIGRATION_NS


def has_compose_default(service: Service) -> bool:
    """Say whether the service has the restart policy that stands in where a compose file names none."""
    stand_in = RestartPolicy(condition=RestartPolicy.CONDITION_ON_FAILURE)
    return service.restart_origin == RESTART_ORIGIN_DEFAULT and service.spec.task.restart == stand_in


def has_served(view: View, service: Service) -> bool:
    """Return whether the service's tasks have listened on a port, or those that it had before a stop."""
    if is_stopped(service.spec):
        return service.served_before_stop
    return any(task.status.container.sockets.ports for task in view.tasks_of_service(service.id).values())


def record_lasting(txn: PlanningTransaction, service_id: str) -> None:
    """Note that a task has lasted before it is deleted: a few crashes in a row push it out of the history."""
    service = txn.services.get(service_id)
    if service is None or service.has_lasted or not has_compose_default(service) or runs_once(txn, service):
        return
    ended = (task for task in txn.tasks_of_service(service_id).values() if not is_live(task))
    if any(_lasted(task, ns(task.status.timestamp)) for task in ended):
        noted = copy_of(service)
        noted.has_lasted = True
        txn.put(SERVICE.number, noted)


def _has_lasted(view: View, service: Service) -> bool:
    """A task that still runs counts until the latest report of any, so that time alone changes no role."""
    if service.has_lasted:
        return True
    tasks = view.tasks_of_service(service.id).values()
    latest_ns = max((ns(task.status.timestamp) for task in tasks), default=0)
    return any(_lasted(task, latest_ns if is_live(task) else ns(task.status.timestamp)) for task in tasks)


def _lasted(task: Task, until_ns: int) -> bool:
    """Say whether the task has listened, passed a check or run for long. One that completed was a one-shot."""
    status = task.status
    if not status.HasField("running_since") or status.state == TASK_STATE_COMPLETE:
        return False
    return bool(status.container.sockets.ports) or status.container.has_health_check or has_run_for_long(task, until_ns)
