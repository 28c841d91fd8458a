"""The problems of an autoscaled service: it has no more to give, or cannot be autoscaled any more."""

from collections.abc import Iterator

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service
from swarm_api.overview_pb2 import SEVERITY_WARNING, Problem
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.autoscale.obstacles import why_fixed
from swarm_manager.core.autoscale.rules import SHRINK_AFTER_S
from swarm_manager.core.autoscale.step import is_autoscaled
from swarm_manager.core.overview.problems import sentence
from swarm_manager.core.releases import revisions_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns, seconds_ns, timestamp

#: Even the shortest peak keeps its replicas for half of this.
_AT_MAX_NS = seconds_ns(2 * SHRINK_AFTER_S)
_LOOK_AGAIN_NS = seconds_ns(60)


def autoscale_problems(view: View, service: Service, now_ns: int) -> Iterator[Problem]:
    """Yield the service's problem, if it has one."""
    if not is_autoscaled(service):
        return
    name, most = name_of(service), service.spec.autoscale.max_replicas
    if reason := why_fixed(view, service):
        yield Problem(
            kind="autoscale_off",
            severity=SEVERITY_WARNING,
            title=f"{name} is no longer autoscaled",
            reason=sentence(reason),
            remedy=Remedy(
                action="Remove that, or give the service a fixed number of replicas.",
                cli=f"remove that, or run 'swarm-cli service update --no-autoscale {name}'",
            ),
        )
    elif (since_ns := _at_max_since_ns(service)) and now_ns >= since_ns + _AT_MAX_NS:
        yield Problem(
            kind="autoscale_at_max",
            severity=SEVERITY_WARNING,
            title=f"{name} stays at its maximum of {most} replicas",
            reason="It gets no more if its load rises, and may be overloaded already.",
            remedy=Remedy(
                action="Raise its maximum or its target, or find out what causes the load.",
                cli=f"allow more with 'swarm-cli service update --autoscale-max {2 * most} {name}'",
            ),
            since=timestamp(since_ns),
        )


def next_look_ns(service: Service, now_ns: int) -> int:
    """Return when the problems may differ although the service and its tasks do not; 0 if never."""
    return now_ns + _LOOK_AGAIN_NS if is_autoscaled(service) else 0


def _at_max_since_ns(service: Service) -> int:
    """Return since when the service has had its maximum; 0 if it has fewer replicas, or no range to move in."""
    settings = service.spec.autoscale
    if not settings.min_replicas < settings.max_replicas == service.spec.replicated.replicas:
        return 0
    since_ns = max(ns(service.meta.created_at), ns(service.autoscaled.at))
    for revision in revisions_of(service)[:-1]:
        if revision.spec.autoscale != settings or revision.spec.replicated != service.spec.replicated:
            since_ns = max(since_ns, ns(revision.replaced_at))
    return since_ns
