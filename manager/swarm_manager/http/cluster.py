"""Metrics of the cluster's state, as this manager has applied it: every manager shows the same."""

import time
from collections import Counter
from collections.abc import Iterator

from prometheus_client.core import GaugeMetricFamily, Metric
from swarm_api.kinds import name_of
from swarm_api.metrics.exposition import gauge, gauges
from swarm_api.objects_pb2 import TaskStatus, UpdateStatus
from swarm_api.spec.modes import is_job
from swarm_api.states import state_name
from swarm_api.text.enums import label
from swarm_api.types_pb2 import NodeState

from swarm_manager.core.alerts.ledger import alerting_of
from swarm_manager.core.backups.policies import covered_copies
from swarm_manager.core.backups.verdict import verdict_of
from swarm_manager.core.certificates.needs import host_of, needs_of, shown_key
from swarm_manager.core.cluster.image_copies import all_needs, reported_shortages
from swarm_manager.core.cluster.warnings import problems
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.quotas import state_limit, usage_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.store.interface import Store
from swarm_manager.store.managers import health, wrong_clocks
from swarm_manager.time_zones import zone_of

_TASKS_AT_ONCE = 1000  # between two points at which others may run


class ClusterCollector:
    """Nodes, services, tasks, and what needs a person's attention."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def collect(self) -> Iterator[Metric | None]:
        """All metrics of one snapshot."""
        view = self._store.snapshot
        yield gauge("raftswarm_services", "Services", len(view.services))
        yield gauge("raftswarm_state_size_bytes", "The state, as its limit counts it", usage_of(view).state_bytes)
        yield gauge("raftswarm_state_limit_bytes", "The limit of the state", state_limit(view))
        nodes = Counter(label(NodeState, node.status.state) for node in view.nodes.values())
        yield gauges("raftswarm_nodes", "Nodes by state", "state", nodes)
        yield from _task_metrics(view)
        yield from _service_metrics(view)
        yield _certificate_metric(view)
        yield from _backup_metrics(view)
        alerting = alerting_of(view)
        yield gauges("raftswarm_alerts", "Open alerts by kind", "kind", Counter(alert.kind for alert in alerting.open))
        yield gauge("raftswarm_alert_notices_waiting", "Notices that a channel has yet to get", len(alerting.notices))
        found = problems(view, health(self._store.raft), time.time_ns(), wrong_clocks(self._store))
        kinds = Counter(problem.kind for problem in found)
        kinds.update("image_copy" for _ in reported_shortages(view, all_needs(view)))
        yield gauges("raftswarm_problems", "What 'swarm-cli info' warns of, by kind", "kind", kinds)


def _certificate_metric(view: View) -> Metric:
    name, text = "raftswarm_route_certificate_expiry_timestamp_seconds", "When the certificate of a routed host ends"
    family, routed = GaugeMetricFamily(name, text, labels=["host", "origin"]), needs_of(view)
    for certificate in view.certificates.values():
        if certificate.shown and host_of(certificate) in routed:
            family.add_metric([host_of(certificate), certificate.shown], shown_key(certificate).ends_s)
    return family


def _backup_metrics(view: View) -> Iterator[Metric]:
    def family(name: str, text: str) -> GaugeMetricFamily:
        return GaugeMetricFamily(name, text, labels=["volume", "node_id"])

    taken = family("raftswarm_backup_timestamp_seconds", "When the last good backup began; 0: there is none")
    size = family("raftswarm_backup_size_bytes", "Size of the last good backup")
    failures = family("raftswarm_backup_failures", "Backups that failed since the last good one")
    is_ok = family("raftswarm_backup_ok", "1 if the backups are ok, apart from work that is under way")
    for covered in covered_copies(view) if view.backup_series else ():
        if series := covered.series:
            labels = [name_of(series), covered.copy.node_id]
            verdict = verdict_of(view, series, covered, int(time.time()), zone_of)
            taken.add_metric(labels, verdict.last_good.taken_s if verdict.last_good else 0)
            size.add_metric(labels, verdict.last_good.size_bytes if verdict.last_good else 0)
            is_ok.add_metric(labels, int(not verdict.faults))
            failures.add_metric(labels, series.last.failures)
    yield from (taken, size, failures, is_ok)
    states = {name_of(target): target.state.taken_s for target in view.backup_targets.values()}
    yield gauges("raftswarm_state_backup_timestamp_seconds", "When the state was last backed up", "target", states)


def _task_metrics(view: View) -> Iterator[Metric | None]:
    states: Counter[int] = Counter()
    waiting: Counter[int] = Counter()
    for number, task in enumerate(view.tasks.values()):
        status = task.status
        states[status.state] += 1
        if status.waiting_for:
            waiting[status.waiting_for] += 1
        if number % _TASKS_AT_ONCE == 0:
            yield None
    by_state = {state_name(state): count for state, count in states.items()}
    yield gauges("raftswarm_tasks", "Tasks by observed state", "state", by_state)
    reasons = {label(TaskStatus.WaitingFor, reason): count for reason, count in waiting.items()}
    yield gauges("raftswarm_tasks_waiting", "Tasks without a node, by what they wait for", "for", reasons)


def _service_metrics(view: View) -> Iterator[Metric | None]:
    desired: dict[str, float] = {}
    running: dict[str, float] = {}
    completed: dict[str, float] = {}
    text = "1 for the state of the service's last update"
    updates = GaugeMetricFamily("raftswarm_service_update_state", text, labels=["service", "state"])
    for service in view.services.values():
        name, now = service.spec.annotations.name, progress(view, service.id)
        desired[name], running[name] = now.wanted, now.running
        if is_job(service.spec):
            completed[name] = now.completed
        if state := service.update_status.state:
            updates.add_metric([name, label(UpdateStatus.State, state)], 1)
        yield None
    yield gauges("raftswarm_service_tasks_desired", "Tasks that the service should have", "service", desired)
    yield gauges("raftswarm_service_tasks_running", "Tasks of the service that run", "service", running)
    yield gauges("raftswarm_job_tasks_completed", "Tasks of the job that are complete", "service", completed)
    yield updates
