"""Which services and sites an incident has taken down, and which still answer. `down_names` words it."""

from collections.abc import Iterable, Iterator, MutableMapping, Sequence

from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service
from swarm_api.overview_pb2 import Problem
from swarm_api.spec.modes import is_job
from swarm_api.spec.port_reach import ports_to_publish

from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.orchestrate.updates.failed_answers import is_failed_by_answers
from swarm_manager.core.overview.problem_kinds import OF_TASKS, OF_UPDATES
from swarm_manager.core.routes.hidden import hidden_by
from swarm_manager.core.routes.names import urls_of
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.update_states import ROLLING_BACK

#: An alert is stored several times, and many services may have one at once.
MAX_SERVICES, _MAX_SITES_OF_NODE, _MAX_SITES_OF_SERVICE, _MAX_URL = 50, 20, 5, 120

_Site = tuple[str, str]  # its URL, and the name of its service


def write_down_names(view: View, cause: Problem, down: set[str], dependent: set[str]) -> None:
    """Write into a problem the services with these ids that are down, their sites, and the sites that need them."""
    services = (view.services[service_id] for service_id in down)
    cause.down_services[:] = sorted(name_of(service) for service in services if not is_job(service.spec))[:MAX_SERVICES]
    down_sites = set(_sites(view, down))
    _write(cause, cause.down_sites, down_sites)
    _write(cause, cause.dependent_sites, set(_sites(view, down | dependent)) - down_sites)


def take_over_names(first: Problem, incident: Sequence[Problem]) -> None:
    """Write into the first cause what any problem of its incident names."""
    if len(incident) == 1:
        return
    first.down_services[:] = sorted({name for problem in incident for name in problem.down_services})[:MAX_SERVICES]
    blocked = {name for problem in incident for name in problem.blocked_services}
    first.blocked_services[:] = sorted(blocked)[:MAX_SERVICES]
    down_sites = {site for problem in incident for site in problem.down_sites.items()}
    dependent_sites = {site for problem in incident for site in problem.dependent_sites.items()}
    _write(first, first.down_sites, down_sites)
    _write(first, first.dependent_sites, dependent_sites - down_sites)


def write_serving_sites(
    view: View, first: Problem, incident: Sequence[Problem], without_answers: set[str], in_doubt: set[str]
) -> None:
    """Write into the first cause which sites of the incident's services still answer.

    Nothing is promised for the services whose ids are in `without_answers`, or whose names are in `in_doubt`.
    """
    hit = {problem.service_id for problem in incident if problem.kind in OF_TASKS | OF_UPDATES}
    services = [*map(view.services.get, hit), *(view.named(SERVICE, name) for name in first.blocked_services)]
    earlier: set[_Site] = set()
    serving: set[_Site] = set()
    for service in filter(None, services):
        name = name_of(service)
        if service.id in without_answers or name in in_doubt:
            continue
        versions = _serves_earlier(view, service)
        has_failing_answers = is_failed_by_answers(service) and not all(versions)
        if versions and not has_failing_answers:
            by_port = [(name, name)] if ports_to_publish(service.spec.endpoint) else []
            (earlier if all(versions) else serving).update(list(_sites(view, {service.id})) or by_port)
    _write(first, first.earlier_sites, earlier)
    _write(first, first.serving_sites, serving)


def _serves_earlier(view: View, service: Service) -> list[bool]:
    """Say of each task that is ready whether it has the version from before the latest update."""
    ready = filter(view.is_ready, view.tasks_of_service(service.id).values())
    if service.HasField("restart_asked_at"):
        return [False for _ in ready]
    is_outdated = outdated_test(view, service)
    goes_back = service.update_status.state in ROLLING_BACK
    return [is_outdated(task) != goes_back for task in ready]


def _write(problem: Problem, field: MutableMapping[str, str], sites: Iterable[_Site]) -> None:
    kept = dict(sorted(sites)[: _MAX_SITES_OF_NODE if problem.node_id else _MAX_SITES_OF_SERVICE])
    field.clear()
    field.update(kept)


def _sites(view: View, service_ids: set[str]) -> Iterator[_Site]:
    """Yield the URLs that only these services answer."""
    table = route_table(view)
    hidden = hidden_by(table) if service_ids else {}
    for service_id in service_ids:
        urls = {
            urls_of(route.route, table.config)[0].removesuffix("/")
            for route in table.of_service(service_id)
            if route.route.hosts
            and service_ids.issuperset(route.service_ids)
            and not (route.closed or route.id in hidden or route.route.HasField("redirect"))
        }
        for url in urls:
            if not any(url.startswith(f"{other}/") for other in urls):
                yield url[:_MAX_URL], name_of(view.services[service_id])
