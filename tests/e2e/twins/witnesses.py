"""What is seen on each side after a step, and how the two are compared. Pure.

A new witness is a field here, which sides.py fills.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace

from tests.e2e.twins.histories import Step

NOTHING = "nothing"


@dataclass(frozen=True, order=True)
class Server:
    """A container whose program answers. Each of its files is `PATH:TEXT`."""

    service: str
    release: str
    own_files: tuple[str, ...] = ()  #: outside mounts
    volume_files: tuple[str, ...] = ()
    project_files: tuple[str, ...] = ()
    node: str = field(default="", compare=False, repr=False)


@dataclass(frozen=True)
class Witnesses:
    """Each field is compared."""

    failed: bool = False  #: the step's command
    one_shots: tuple[str, ...] = ()  #: each `began/NAME` and `ended/NAME` since the previous step, sorted
    servers: tuple[Server, ...] = ()  #: sorted
    answers: frozenset[str] = frozenset({NOTHING})  #: the releases that a container gets when it asks for `web`
    dumps: tuple[str, ...] = ()  #: each `NAME:TEXT` in the checkout's ./dumps, sorted

    def of(self, service: str) -> list[Server]:
        return [server for server in self.servers if server.service == service]

    def with_servers(self, service: str, servers: Iterable[Server]) -> "Witnesses":
        """Return these witnesses with other replicas of a service, and with the answers that follow from that."""
        others = [server for server in self.servers if server.service != service]
        changed = replace(self, servers=tuple(sorted([*others, *servers])))
        return replace(changed, answers=changed.due_answers())

    def due_answers(self) -> frozenset[str]:
        return frozenset(server.release for server in self.of("web")) or frozenset({NOTHING})


@dataclass(frozen=True)
class Turn:
    """What a difference may depend on."""

    step: Step
    before: Witnesses  #: of the cluster
    struck: str = ""  #: the node that was drained, or whose manager was killed
    client: str = ""  #: the node whose manager takes the commands


#: Takes what would be right without this difference. Returns all that is right with it; nothing if it does not apply.
Difference = Callable[[Turn, Witnesses], Sequence[Witnesses]]


def allowed(turn: Turn, compose: Witnesses, table: Mapping[str, Difference]) -> dict[Witnesses, tuple[str, ...]]:
    """Return what the cluster may show, each with the rows of the table that make it differ from docker compose."""
    outcomes: dict[Witnesses, tuple[str, ...]] = {compose: ()}
    for reason, difference in table.items():
        outcomes = {
            instead: reasons if instead == outcome else (*reasons, reason)
            for outcome, reasons in outcomes.items()
            for instead in difference(turn, outcome) or [outcome]
        }
    return outcomes


def is_hopeless(found: Witnesses, outcomes: Iterable[Witnesses]) -> bool:
    """Return whether waiting cannot help: no exit code changes, and no one-shot is undone."""
    happened = Counter(found.one_shots)
    return not any(found.failed == outcome.failed and happened <= Counter(outcome.one_shots) for outcome in outcomes)


def explain(found: Witnesses, outcomes: Mapping[Witnesses, Sequence[str]]) -> str:
    """Return how the cluster differs from the nearest outcome that is allowed."""
    nearest = min(outcomes, key=lambda outcome: len(_differing(outcome, found)))
    lines = [f"  allowing for: {reason}" for reason in outcomes[nearest]]
    for name in _differing(nearest, found):
        wanted, seen = getattr(nearest, name), getattr(found, name)
        lines += [f"  {name}", f"    wanted: {_shown(wanted)}", f"    found:  {_shown(seen)}"]
    return "\n".join(lines)


def services_in_step(compose: Witnesses, cluster: Witnesses) -> set[str]:
    """Return the services that have the same replicas on both sides. Only these can be given the same files."""

    def releases(side: Witnesses, service: str) -> list[str]:
        return [server.release for server in side.of(service)]

    services = {server.service for server in compose.servers}
    return {service for service in services if releases(compose, service) == releases(cluster, service)}


def _differing(one: Witnesses, other: Witnesses) -> list[str]:
    return [each.name for each in fields(Witnesses) if getattr(one, each.name) != getattr(other, each.name)]


def _shown(value: object) -> str:
    if isinstance(value, tuple | frozenset):
        return "\n            ".join(map(str, sorted(value))) or "none"
    return str(value)
