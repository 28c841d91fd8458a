"""Words what an incident means for sites and services. Not every user may see their names, so those are kept apart."""

from collections.abc import Iterable, MutableMapping

from swarm_api.alert_state_pb2 import Alert
from swarm_api.kinds import SERVICE
from swarm_api.overview_pb2 import Problem

from swarm_manager.core.access.grants import Grants

_MAX_LENGTH = 150  # of each list


def impact(problem: Problem | Alert) -> str:
    """Say what visitors get now."""
    wordings = (
        (problem.down_sites, "Visitors of {} get errors."),
        (problem.dependent_sites, "Requests to {} may fail, as they depend on a service that is down."),
        (problem.earlier_sites, "Visitors of {} still get the earlier version."),
        (problem.serving_sites, "Visitors of {} are still served."),
    )
    return " ".join(wording.format(_listed(sites, "sites")) for sites, wording in wordings if sites)


def full_reason(alert: Alert) -> str:
    """Return the reason, after what visitors get and the services that are down or blocked."""
    return " ".join(filter(None, (impact(alert), _with_services(alert, alert.subject))))


def down_names(problem: Problem | Alert) -> str:
    """Return the sites and services that are down, as a part of a sentence."""
    lists = (_listed(problem.down_sites, "sites"), _listed(problem.down_services, "services"))
    return " and ".join(filter(None, lists))


def show_permitted_names(problem: Problem | Alert, allowed: Grants, subject: str) -> None:
    """Remove the names that the user may not see, and write the others into the texts."""
    for names in (problem.down_services, problem.blocked_services):
        names[:] = [name for name in names if allowed.may("get", SERVICE.noun, name)]
    for sites in _sites_of(problem):
        for url, service in list(sites.items()):
            if not allowed.may("get", SERVICE.noun, service):
                del sites[url]
    if isinstance(problem, Alert):
        problem.reason = full_reason(problem)
    else:
        problem.impact = impact(problem)
        problem.reason = _with_services(problem, subject)


def copy_names(source: Problem | Alert, alert: Alert) -> None:
    """Give the alert the names of sites and services that the source has, and no others."""
    alert.down_services[:] = source.down_services
    alert.blocked_services[:] = source.blocked_services
    for sites, wanted in zip(_sites_of(alert), _sites_of(source), strict=True):
        sites.clear()
        sites.update(wanted)


def _sites_of(problem: Problem | Alert) -> list[MutableMapping[str, str]]:
    return [problem.down_sites, problem.dependent_sites, problem.earlier_sites, problem.serving_sites]


def _with_services(problem: Problem | Alert, subject: str) -> str:
    is_only_itself = not problem.kind.startswith(("node_", "disk_")) and problem.down_services == [subject]
    down = "" if is_only_itself else _listed(problem.down_services, "services")
    blocked = _listed(set(problem.blocked_services).difference(problem.down_services), "services")
    sentences = (down and f"Down because of it: {down}.", problem.reason, blocked and f"Blocked by it: {blocked}.")
    return " ".join(filter(None, sentences))


def _listed(unsorted: Iterable[str], plural: str) -> str:
    names = sorted(unsorted)
    shown = names[:1]
    for name in names[1:]:
        if len(", ".join([*shown, name])) > _MAX_LENGTH:
            return ", ".join([*shown, f"further {plural}"])
        shown.append(name)
    return ", ".join(shown)
