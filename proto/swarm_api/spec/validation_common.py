"""Validation of the parts that several specs share: durations, resources, placement, dependencies."""

from collections.abc import Callable, Iterable, Iterator

from google.protobuf.duration_pb2 import Duration

from swarm_api.defaults import MAX_REPLICAS
from swarm_api.spec.affinities import AffinityError, parse_affinity
from swarm_api.spec.constraints import ConstraintError, known_key, parse_constraint
from swarm_api.specs_pb2 import Placement
from swarm_api.types_pb2 import ResourceRequirements, Share

MIN_MEMORY_BYTES = 6 * 2**20  # Docker refuses less
_MAX_DURATION_S = 10 * 365 * 24 * 3600

MAX_TEXT_LENGTH = 1024  # of what managers match against regular expressions
_MAX_PLACEMENT_RULES = 100


def duration_problems(field: str, **durations: Duration) -> Iterator[str]:
    """Negative and invalid durations."""
    for name, duration in durations.items():
        if duration.seconds < 0 or duration.nanos < 0:
            yield f"{field}.{name} is negative; a duration is zero or more."
        elif duration.seconds > _MAX_DURATION_S or duration.nanos >= 1_000_000_000:
            yield f"{field}.{name} is not a duration of less than ten years."


def share_problems(field: str, share: Share) -> Iterator[str]:
    """Shares that are zero or too large."""
    if share.HasField("percent"):
        if not 1 <= share.percent <= 99:
            yield f"{field} is {share.percent} %; a share of the tasks is 1 to 99 %."
    elif not 1 <= share.tasks <= MAX_REPLICAS:
        yield f"{field} is {share.tasks} tasks; use 1 to {MAX_REPLICAS}, or a percentage."


def resource_problems(wanted: ResourceRequirements) -> Iterator[str]:
    """Limits and reservations that contradict each other, or that Docker refuses."""
    limits, reservations = wanted.limits, wanted.reservations
    for name, unit, size in (("nano_cpus", "CPUs", 10**9), ("memory_bytes", "MiB", 2**20)):
        limit, reserved = getattr(limits, name), getattr(reservations, name)
        for part, amount in (("limits", limit), ("reservations", reserved)):
            if amount < 0:
                yield f"task.resources.{part}.{name} is negative."
        if 0 < limit < reserved:
            yield (
                f"task.resources.reservations.{name} is {reserved / size:.4g} {unit}, more than the "
                f"{limit / size:.4g} {unit} of task.resources.limits.{name}."
            )
    if 0 < limits.memory_bytes < MIN_MEMORY_BYTES:
        yield f"task.resources.limits.memory_bytes is {limits.memory_bytes} bytes; Docker needs at least 6 MiB."
    if limits.pids < 0:
        yield "task.resources.limits.pids is negative."
    for name, count in reservations.generic.items():
        if count < 0:
            yield f"task.resources.reservations.generic asks for {count} of {name}."


def placement_problems(placement: Placement) -> Iterator[str]:
    """Constraints, affinities and preferences that cannot be parsed."""
    rules = [*placement.constraints, *(one.pattern for one in placement.affinities)]
    rules += [one.descriptor for one in placement.preferences]
    if len(rules) > _MAX_PLACEMENT_RULES or any(len(text) > MAX_TEXT_LENGTH for text in rules):
        yield f"task.placement has at most {_MAX_PLACEMENT_RULES} rules of at most {MAX_TEXT_LENGTH} characters."
        return
    for text in placement.constraints:
        try:
            parse_constraint(text)
        except ConstraintError as error:
            yield f"task.placement.constraints: {error}"
    for affinity in placement.affinities:
        try:
            parse_affinity(affinity)
        except AffinityError as error:
            yield f"task.placement.affinities: {error}"
    for preference in placement.preferences:
        try:
            known_key(preference.descriptor, f"The preference {preference.descriptor!r}")
        except ConstraintError as error:
            yield f"task.placement.preferences: {error}"
    if placement.strategy not in Placement.Strategy.values():
        yield "task.placement.strategy must be spread, binpack or random."


def find_cycle(services: Iterable[str], awaited: Callable[[str], Iterable[str]]) -> list[str]:
    """The names in the first cycle of services that wait for each other, the first one again at the end; or none.

    The search begins at `services`; `awaited` returns the names that a service depends on.
    """
    done: set[str] = set()
    for start in services:
        trail: list[str] = []
        stack: list[tuple[str, int]] = [(start, 0)]
        while stack:
            name, depth = stack.pop()
            del trail[depth:]
            if name in trail:
                return [*trail[trail.index(name) :], name]
            trail.append(name)
            if name not in done:
                stack.extend((following, depth + 1) for following in awaited(name))
                done.add(name)
    return []


def cycle_problem(cycle: list[str]) -> str:
    """What is wrong with a cycle that `find_cycle` found."""
    return f"depends_on has a cycle: {' -> '.join(cycle)}."
