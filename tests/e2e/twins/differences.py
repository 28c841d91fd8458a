"""The differences from docker compose that we mean. Any other fails the test. Pure."""

from collections.abc import Mapping
from dataclasses import replace

from tests.e2e.twins.histories import Outage
from tests.e2e.twins.projects import Flaw
from tests.e2e.twins.witnesses import Difference, Server, Turn, Witnesses


def _up_fails(turn: Turn, due: Witnesses) -> list[Witnesses]:
    crashes = turn.step.deployed.flaw in (Flaw.CRASHES, Flaw.CONVERTS)
    return [replace(due, failed=True)] if turn.step.deploys and crashes else []


def _earlier_release_serves(turn: Turn, due: Witnesses) -> list[Witnesses]:
    step, earlier = turn.step, turn.before.of("web")
    if step.deployed.web_fails and step.deployed.flaw is not Flaw.CONVERTS:
        outcomes = [due.with_servers("web", earlier)]
        if step.deploys and step.deployed.flaw is Flaw.CRASHES:  # one slot has tried it, and may have a new container
            outcomes.append(due.with_servers("web", [*map(_renewed, earlier[:1]), *earlier[1:]]))
        return outcomes
    is_taken_back = step.earlier.web_fails and {server.release for server in earlier} == {str(step.deployed.release)}
    return [due, due.with_servers("web", earlier)] if is_taken_back else []


def _server_heals(turn: Turn, due: Witnesses) -> list[Witnesses]:
    step = turn.step
    struck = ("db", "web", "worker") if step.outage is Outage.REBOOT else filter(None, [step.crash])
    for service in struck:
        if not step.deployed.restart_of(service):
            due = due.with_servers(service, turn.before.of(service))
    return [due]


def _edit_is_sent(turn: Turn, due: Witnesses) -> list[Witnesses]:
    servers = [_with_lines(server, dict(turn.step.unsent)) for server in due.of("web")]
    if turn.step.brings_edit:
        servers = [_renewed(server) for server in servers]
    return [due.with_servers("web", servers)] if servers != due.of("web") else []


def _conflict_changes_nothing(turn: Turn, due: Witnesses) -> list[Witnesses]:
    return [replace(turn.before, failed=True, one_shots=())] if turn.step.meets_conflict else []


def _moved_replica_is_new(turn: Turn, due: Witnesses) -> list[Witnesses]:
    if turn.step.outage is not Outage.DRAIN:
        return []
    moved = [server.service for server in turn.before.servers if server.node == turn.struck]
    for service in moved:
        replicas, count = sorted(due.of(service), reverse=True), moved.count(service)
        due = due.with_servers(service, [*map(_renewed, replicas[:count]), *replicas[count:]])
    return [due]


def _client_of_run_fails(turn: Turn, due: Witnesses) -> list[Witnesses]:
    words = turn.step.command.split()
    is_attached = words[:1] == ["run"] and "-d" not in words
    has_lost_manager = turn.step.outage is Outage.LEADER and turn.struck == turn.client
    return [replace(due, failed=True)] if is_attached and has_lost_manager else []


def _renewed(server: Server) -> Server:
    return replace(server, own_files=())


def _with_lines(server: Server, lines: Mapping[str, str | None]) -> Server:
    """Return the server with these lines in these files of the project. It lacks a file whose line is None."""
    others = [file for file in server.project_files if file[1:].partition(":")[0] not in lines]
    changed = [f"/{path}:{line}" for path, line in lines.items() if line is not None]
    return replace(server, project_files=tuple(sorted([*others, *changed])))


#: In the order in which they apply.
DIFFERENCES: dict[str, Difference] = {
    "`up -d` fails for a release that crashes, because a smoke test would pass against the earlier one": _up_fails,
    "the earlier release outlives a bad one that has not written to its data, so the site stays up": (
        _earlier_release_serves
    ),
    "a server without `restart` returns after a crash or reboot, because a cluster is there to heal": _server_heals,
    "an edit comes with a command and a new container, or never with `x-files: cluster`, as nodes have no checkout": (
        _edit_is_sent
    ),
    "a command that meets a file which both sides have changed fails and keeps all, because either may matter": (
        _conflict_changes_nothing
    ),
    "a drained replica loses its files outside mounts, because a container cannot change nodes": _moved_replica_is_new,
    "a `run` whose own manager dies goes on, but its client fails, because the output is lost": _client_of_run_fails,
}
