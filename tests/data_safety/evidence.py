"""Compares what the manager says of a stack with the processes, sockets and disks of its world."""

from swarm_manager.core.overview.services import service_row

from tests.data_safety.oracle import require
from tests.data_safety.plain_world import NO_ANSWER
from tests.data_safety.stack_world import image_of, service_of


def check_ports(world, listing):
    """Each published port that answers is in the overview."""
    rows = (service_row(service, listing.progress[service.id], []) for service in listing.services)
    shown = {port.published_port for row in rows for port in row.ports}
    for port in world.published_ports() - shown:
        require(world.by_port(port) == {NO_ANSWER}, "ports are shown", f"{port} answers, and {shown} are shown")


def check_traffic(world):
    """A task with a health check gets traffic soon after it listens, unless its data are new."""
    targets = world.traffic_targets()
    for host in filter(world.is_connected, world.hosts.values()):
        for process in host.running():
            if process.task.id in targets:
                host.served.add(process.task.service_id)
            else:
                require(not host.is_overdue(process), "early traffic", f"{service_of(process)} listens in vain")


def check_report(world, wait, before):
    """Check the answer to a deploy. `before` has the image of each service, all of which listened until then."""
    listening = set(map(service_of, world.listeners()))
    changed = {service_of(one) for one in world.listeners() if image_of(one) not in before.values()} & before.keys()
    for name in sorted(before.keys() & wait.progress.keys()):
        waited = wait.progress[name]
        if waited.verdict == waited.VERDICT_CONVERGED:
            require(name in listening, "a success listens", f"{name} has converged without a port")
        if waited.verdict == waited.VERDICT_UPDATE_PAUSED:
            notes = " ".join(waited.notes)
            require(name in listening or "serving" not in notes, "serving is true", f"{name} has no port: {notes}")
            unnamed = sorted(other for other in changed - {name} if other not in notes)
            require(not unnamed, "changes are named", f"{unnamed} have changed, and {name} says: {notes}")
