"""The URLs, ports and next runs that end a deploy."""

import contextlib
from collections.abc import Iterable, Sequence

from swarm_api.client._polling import poll
from swarm_api.client.errors import ClientError
from swarm_api.control_pb2 import Filter
from swarm_api.objects_pb2 import Service
from swarm_api.routes_pb2 import ListRoutesResponse

from swarm_cli.actions.show_ports import show_published_ports
from swarm_cli.local_cluster import is_local_cluster
from swarm_cli.render.output import echo, note
from swarm_cli.render.runs import next_run
from swarm_cli.session import Session

_PROBE_WAIT_S = 5.0
_PLAN_WAIT_S = 1.0


def show_urls(session: Session, stack: str, *, awaits_probes: bool = False) -> None:
    """Print the URLs of a stack's routes, if it has any. `awaits_probes` gives the nodes a moment to try them."""
    if session.client.connection.is_simulated:
        return
    # The deploy has succeeded, also if this manager is too old to list routes or has just failed.
    with contextlib.suppress(ClientError):
        answer = _probed_routes(session, stack, _PROBE_WAIT_S if awaits_probes else 0.0)
        if routes := [route for route in answer.routes if route.stack == stack]:
            from swarm_cli.render.routes import print_urls, warn_of_proxies

            warn_of_proxies(answer.proxies)
            print_urls(routes)
            if is_local_cluster(session.client):
                _note_names_that_lead_elsewhere(host for route in routes for host in route.route.hosts)


def _note_names_that_lead_elsewhere(hosts: Iterable[str]) -> None:
    """On a local cluster, the URL of a real site would show that site instead of the trial."""
    if others := sorted({host for host in hosts if host.rpartition(".")[2] != "localhost"}):
        note(
            f"Only names that end in .localhost lead to this computer; for {', '.join(others)}, put 127.0.0.1 into "
            "/etc/hosts, or give curl '--connect-to ::127.0.0.1:'."
        )


def show_ports_and_runs(session: Session, service_ids: Sequence[str]) -> None:
    """Print to standard error when these services run next, and where their published ports answer."""
    if not service_ids:
        return
    with contextlib.suppress(ClientError):
        for services in poll(lambda: session.client.services.list(Filter(ids=service_ids)), _PLAN_WAIT_S):
            if not any(map(_awaits_plan, services)):
                break
        for service in services:
            if not _awaits_plan(service) and (text := next_run(service, service.spec.schedule.time_zone)):
                echo(f"{service.spec.annotations.name}: {text}", err=True)
        show_published_ports(session, services)


def _awaits_plan(service: Service) -> bool:
    """Say whether the next run is still that of an earlier schedule."""
    schedule = service.spec.schedule
    return bool(schedule.expression) and not schedule.suspended and service.schedule_status.schedule != schedule


def _probed_routes(session: Session, stack: str, wait_s: float) -> ListRoutesResponse:
    for answer in poll(lambda: session.client.routes.list([stack]), wait_s):
        if not any(route.awaits_probe for route in answer.routes):
            break
    return answer
