"""Keeps `Task.proof`, from which `is_proven` answers for a task without a health check.

Theory of operation
    Nodes report on which ports their tasks listen.  A new task is measured against *witnesses*: proven tasks of its
    own release if there are any, else those of the release that it replaces.  So only the first task of a release can
    be held up by a port that has gone.  Only what all witnesses do counts, because a standby may not listen at all.

    The task is proven when no port is awaited (`awaited_ports`), and loses that if it closes one within moments.
    After half of the time limit it is proven without the ports that can be spared.  At the limit it is *overdue*,
    which fails an update.  It is not ended for that, and can still be proven.

    Until then it gets traffic only while its service has no proven task.
"""

from functools import cached_property

from swarm_api.defaults import LISTEN_TIMEOUT_S, UPDATE_MONITOR_S
from swarm_api.objects_pb2 import OBJECT_KIND_TASK, Proof, Service, Sockets, Task
from swarm_api.spec.routing_config import HTTP_PORT
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_RUNNING, PortConfig

from swarm_manager.core.orchestrate.readiness.awaited_ports import awaited_ports, open_ports
from swarm_manager.core.orchestrate.readiness.renames import renamed_from
from swarm_manager.core.releases import release_of, release_of_task, revisions_of
from swarm_manager.core.routes.declared import declared
from swarm_manager.core.routes.own_router import reads_labels
from swarm_manager.core.state.objects import awaits_proof, copy_of, is_live, proven_since_ns, was_proven
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, duration_ns, ns, seconds_ns, timestamp

#: How long a task has to keep its ports open.
MOMENT_NS = seconds_ns(UPDATE_MONITOR_S)


class PortBaseline:
    """Says what the new tasks of a service have to show, for one plan."""

    def __init__(self, view: View, service: Service) -> None:
        self._view = view
        self._service = service
        self._measures: dict[bytes, Proof] = {}

    def proof_for(self, task: Task, replaces: Task | None) -> Proof | None:
        """Return the proof that a new task has to bring; None if it needs none."""
        if not _limit_ns(self._service, Proof()):
            return None
        if not self._by_release:  # a crash loop may have pushed them out of the history
            return None if replaces is None else _inherited(replaces)
        own, replaced = release_of_task(task), release_of_task(replaces or task)
        release = next(key for key in (own, replaced, *self._by_release) if key in self._by_release)
        if release not in self._measures:
            self._measures[release] = self._measure(self._by_release[release])
        proof = copy_of(self._measures[release])
        named = _named_ports(self._view, self._service, task, proof.before)
        awaited = awaited_ports(proof, named, Sockets())
        has_fellows = release == own and self._by_release[release][0].service_id == task.service_id
        may_be_standby = has_fellows and (replaces is None or _needed_no_port(replaces))
        proof.required = awaited.is_indispensable and not may_be_standby
        return proof if awaited.ports else None

    @cached_property
    def _by_release(self) -> dict[bytes, list[Task]]:
        """The witnesses of each release: those that run, or else the last one that listened. Running ones are first."""
        tasks = list(self._view.tasks_of_service(self._service.id).values())
        if not any(map(was_proven, tasks)) and (old_service := renamed_from(self._view, self._service)):
            tasks = list(self._view.tasks_of_service(old_service.id).values())
        proven = [task for task in tasks if task.status.container.HasField("sockets") and was_proven(task)]
        proven.sort(key=lambda task: (is_live(task), proven_since_ns(task), task.id), reverse=True)
        samples = {task.spec_version.index: task for task in proven}
        releases = {version: release_of_task(task) for version, task in samples.items()}
        found: dict[bytes, list[Task]] = {}
        for task in proven:
            release = releases[task.spec_version.index]
            if is_live(task):
                found.setdefault(release, []).append(task)
            elif task.status.container.sockets.ports and task.status.state != TASK_STATE_COMPLETE:
                found.setdefault(release, [task])
        return found

    def _measure(self, witnesses: list[Task]) -> Proof:
        ports = set.intersection(*map(_ports_in_service, witnesses))
        own = [task.status.container.sockets for task in witnesses]
        earlier = [task.proof.before for task in witnesses]
        before = Sockets(
            ports=sorted(ports),
            reached_ports=sorted(ports & {port for sockets in own + earlier for port in sockets.reached_ports}),
            decide=all(sockets.decide for sockets in own),
            opened_after_s=max(sockets.opened_after_s for sockets in own),
        )
        service = self._view.services[witnesses[0].service_id]
        return Proof(before=before, named_before=sorted(_named_ports(self._view, service, witnesses[0], before)))


def judge_proofs(txn: PlanningTransaction, service: Service) -> None:
    """Record which of the service's running tasks are proven, and what the others wait for."""
    for task in _with_proofs(txn, service):
        is_final = task.proof.HasField("proven_at") and ns(task.proof.proven_at) + MOMENT_NS <= txn.now_ns
        if task.status.state == TASK_STATE_RUNNING and task.status.container.sockets.decide and not is_final:
            _store(txn, task, _judged(txn, service, task))


def withhold_traffic(txn: PlanningTransaction, service: Service) -> None:
    """Keep traffic from the service's unproven tasks while it has a proven one. They are marked before they run."""
    unproven = [task for task in _with_proofs(txn, service) if not was_proven(task)]
    has_proven_task = bool(unproven) and any(map(txn.is_ready, txn.tasks_of_service(service.id).values()))
    for task in unproven:
        proof = copy_of(task.proof)
        proof.withheld = has_proven_task
        _store(txn, task, proof)


def is_overdue(task: Task) -> bool:
    """Say whether the task runs, and has not opened its ports within the limit."""
    return is_live(task) and awaits_proof(task) and task.proof.HasField("overdue_at")


def lacks_required_port(view: View, service: Service, task: Task) -> bool:
    """Say whether a new task without a health check has yet to open a port that its clients cannot do without."""
    if not task.proof.required or was_proven(task):
        return False
    # Until it runs, only the tasks before it tell whether its image has a health check.
    if not awaits_proof(task) and (task.spec.container.healthcheck.test or not task.proof.before.decide):
        return False
    named = _named_ports(view, service, task, task.proof.before)
    return awaited_ports(task.proof, named, task.status.container.sockets).is_indispensable


def missing_proof(task: Task) -> str:
    """Say what an unproven task lacks, as a clause such as "does not listen on port 80 yet"."""
    sockets = task.status.container.sockets
    if not task.proof.awaited_ports:
        return "does not listen yet"
    awaited = set(task.proof.awaited_ports) - open_ports(sockets)
    if not awaited:  # its node has reported that, and the leader has yet to judge it
        return f"has only just opened {_listed(set(task.proof.awaited_ports))}"
    waited_s = (ns(task.proof.overdue_at) - ns(task.status.running_since)) // SECOND_NS
    clause = f"does not listen on {_listed(awaited)} " + (f"after {waited_s}s" if is_overdue(task) else "yet")
    if not awaited.isdisjoint(sockets.loopback_ports):
        return f"{clause}, except on its loopback address"
    return f"{clause}, only on {_listed(others)}" if (others := open_ports(sockets)) else clause


def _listed(ports: set[int]) -> str:
    return ("port " if len(ports) == 1 else "ports ") + ", ".join(map(str, sorted(ports)))


def _with_proofs(view: View, service: Service) -> list[Task]:
    tasks = view.tasks_of_service(service.id).values()
    return [task for task in tasks if task.HasField("proof") and is_wanted(task) and is_live(task)]


def _judged(txn: PlanningTransaction, service: Service, task: Task) -> Proof:
    proof = copy_of(task.proof)
    proof.ClearField("overdue_at")
    awaited = awaited_ports(proof, _named_ports(txn, service, task, proof.before), task.status.container.sockets)
    limit_ns = _limit_ns(service, proof)
    is_indispensable = proof.required and awaited.is_indispensable and limit_ns > 0
    until_ns = ns(task.status.running_since) + limit_ns // 2
    if is_indispensable:
        until_ns = max(ns(task.status.running_since), ns(service.update_status.resumed_at)) + limit_ns
    is_late = until_ns <= txn.now_ns and not txn.node_is_gone(task.node_id)
    if not awaited.ports or (is_late and not is_indispensable):
        del proof.awaited_ports[:]
        if not proof.HasField("proven_at"):
            proof.proven_at.CopyFrom(txn.now)
        return proof
    proof.ClearField("proven_at")
    proof.awaited_ports[:] = sorted(awaited.ports)
    if is_late:
        proof.overdue_at.CopyFrom(timestamp(until_ns))
    elif until_ns > txn.now_ns:
        txn.wake(service.id, until_ns)
    return proof


def _limit_ns(service: Service, proof: Proof) -> int:
    if service.spec.update.HasField("listen_timeout"):
        return duration_ns(service.spec.update.listen_timeout)
    return seconds_ns(max(LISTEN_TIMEOUT_S, 3 * proof.before.opened_after_s))


def _store(txn: PlanningTransaction, task: Task, proof: Proof) -> None:
    if proof != task.proof:
        changed = txn.copy_task(task)
        changed.proof.CopyFrom(proof)
        txn.put(OBJECT_KIND_TASK, changed)


def _inherited(replaces: Task) -> Proof | None:
    if not replaces.HasField("proof") or was_proven(replaces):
        return None
    proof = replaces.proof
    return Proof(before=proof.before, named_before=proof.named_before, required=proof.required)


def _needed_no_port(task: Task) -> bool:
    return not task.proof.required and not task.status.container.sockets.ports


def _ports_in_service(task: Task) -> set[int]:
    """Return where the task served. One that has ended may have closed its ports on its way out."""
    sockets = task.status.container.sockets
    return open_ports(sockets) if is_live(task) else set(sockets.ports)


def _named_ports(view: View, service: Service, task: Task, before: Sockets) -> set[int]:
    """Return the ports to which the routes and published ports of the task's release lead."""
    release = release_of_task(task)
    specs = (revision.spec for revision in reversed(revisions_of(service)))
    spec = next((spec for spec in specs if release_of(spec) == release), service.spec)
    named = {port.target_port for port in spec.endpoint.ports if port.protocol == PortConfig.PROTOCOL_TCP}
    for effective in declared(view, service, with_labels=reads_labels(view), spec=spec).routes:
        if not effective.route.HasField("redirect"):
            named.add(_image_port(task, before) if effective.takes_image_port else effective.route.port)
    return named


def _image_port(task: Task, before: Sockets) -> int:
    """Return the port for routes that name none. A task may open its exposed port only as a helper of port 80."""
    container = task.status.container
    exposed = container.image_port.exposed
    if not exposed or HTTP_PORT in container.sockets.ports or {exposed, HTTP_PORT} <= set(before.ports):
        return HTTP_PORT
    return exposed
