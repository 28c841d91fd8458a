"""Tries random sequences of commands and faults, and shrinks one that fails.

scripts/soak data --seeds 5000
scripts/soak data --releases --seeds 1000
scripts/soak data --plain --seeds 1000
scripts/soak data --stacks --seeds 1000
scripts/soak data --backups --seeds 1000
scripts/soak data --containers --seeds 1000
scripts/soak data --budgets --seeds 1000
scripts/soak data --replicas --seeds 1000
scripts/soak data --first 17 --steps 'deploy db a 1 order=stop-first; cut n1; heal n1'
"""

import argparse
import sys
from collections.abc import Iterator
from random import Random

from tests.data_safety import backup_run, budget_run, container_run, plain_run, release_run, replica_run, stack_run
from tests.data_safety.run import Run, Step, parse, play
from tests.data_safety.world import HOSTS

#: What may come next. The steps of one entry keep their order, but others may come between them.
_EPISODES = (
    "deploy {role} {volume} {mode} {option}",
    "deploy app {volume} {mode} {option}; swap-volumes",
    "update {role}",
    "rename {role}",
    "rollback",
    "scale {role} {count}",
    "stop; start",
    "down; up",
    "drain {host}; activate {host}",
    "cut {host}; heal {host}",
    "cut {host}; rescue {host}",
    "cut {host}; follow-advice",
    "drain {host}; follow-advice",
    "stop; prune {host}",
    "reboot {host}",
    "restart-daemon {host}",
    "unhealthy {host}",
    "deploy db {volume} {mode} readiness=yes; unhealthy {host}; ready {host}",
    "leave {host}; join {host}",
    "leave-running {host}; join {host}",
    "node-rm {host}",
    "prune {host}",
    "volume-rm a",
    "follow-advice",
    "failover {count}",
    "sleep",
)
_WORDS = {
    "role": ("db", "db", "app"),
    "volume": ("a", "a", "a", "a", "b", "per-slot", "per-name", "image", "none"),
    "mode": ("1", "1", "1", "2", "2", "3", "global"),
    "option": ("order=stop-first", "order=start-first", "strategy=binpack", "rebalance=yes", "on_disconnect=keep"),
    "count": "01234",
    "host": (HOSTS[0], *HOSTS),  # the first gets the first task
}


def generate(
    seed: int,
    length: int = 12,
    *,
    releases: bool = False,
    plain: bool = False,
    stacks: bool = False,
    backups: bool = False,
    containers: bool = False,
    budgets: bool = False,
    replicas: bool = False,
) -> list[Step]:
    """Each seed uses only some kinds of episodes, so that rare combinations are frequent in some sequences."""
    random = Random(seed)
    first, episodes, choices = "deploy db {volume} {mode} {option}", _EPISODES, _WORDS
    if releases or plain or stacks or backups or containers or budgets or replicas:
        theme = container_run if containers else backup_run
        theme = replica_run if replicas else theme
        theme = budget_run if budgets else theme
        theme = release_run if releases else theme
        theme = plain_run if plain else theme
        theme = stack_run if stacks else theme
        first, episodes, choices = theme.FIRST_EPISODE, theme.EPISODES, _WORDS | theme.WORDS
    kinds = random.sample(episodes, random.randint(4, 12))
    timed: list[tuple[float, str]] = []
    for start, episode in enumerate([first, *random.choices(kinds, k=length)]):
        commands = episode.format(**{key: random.choice(words) for key, words in choices.items()}).split("; ")
        timed += [(start + number * random.uniform(0, 4), command) for number, command in enumerate(commands)]
    haste = random.choice((0.1, 0.5, 0.9))
    return [Step(command, random.randrange(40) if random.random() < haste else None) for _, command in sorted(timed)]


def kind_of(steps: list[Step]) -> type[Run]:
    first = steps[0].command.split()[0] if steps else ""
    if first == "begin":
        return release_run.ReleaseRun
    if first == "plain":
        return plain_run.PlainRun
    if first == "stack":
        return stack_run.StackRun
    if first == "replicate":
        return replica_run.ReplicaRun
    if first == "members":
        return budget_run.BudgetRun
    if first == "compose-up":
        return container_run.ContainerRun
    return backup_run.BackupRun if first == "set-up" else Run


def failure_of(steps: list[Step], seed: int) -> Exception | None:
    try:
        play(steps, seed, kind_of(steps))
    except Exception as error:  # noqa: BLE001 - a crash is a finding, too
        return error
    return None


def shrink(steps: list[Step], seed: int, failure: Exception) -> tuple[list[Step], Exception]:
    """Simplify the sequence for as long as it breaks the same rule."""
    for simpler in _simplifications(steps):
        found = failure_of(simpler, seed) if kind_of(simpler) is kind_of(steps) else None
        if found is not None and getattr(found, "rule", type(found)) == getattr(failure, "rule", type(failure)):
            return shrink(simpler, seed, found)
    return steps, failure


def _simplifications(steps: list[Step]) -> Iterator[list[Step]]:
    if (calm := [Step(step.command) for step in steps]) != steps:
        yield calm
    for size in (8, 3, 1):
        yield from (steps[:at] + steps[at + size :] for at in reversed(range(0, len(steps), size)))
    yield from ([*steps[:at], calm[at], *steps[at + 1 :]] for at in range(len(steps)) if steps[at] != calm[at])


def check(steps: list[Step], seed: int) -> str:
    """Return what breaks, with the command that repeats it; empty if all is well."""
    if (failure := failure_of(steps, seed)) is None:
        return ""
    steps, failure = shrink(steps, seed, failure)
    command = f"scripts/soak data --first {seed} --steps '{'; '.join(map(str, steps))}'"
    return "\n    ".join([str(failure) or repr(failure), command, *getattr(failure, "__notes__", ())])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--seeds", type=int, default=5000, help="how many to try")
    parser.add_argument("--length", type=int, default=12, help="episodes in a sequence")
    parser.add_argument("--releases", action="store_true", help="bad releases, migrations and rollbacks")
    parser.add_argument("--plain", action="store_true", help="releases of a site without health checks and settings")
    parser.add_argument("--stacks", action="store_true", help="stacks in which any service may change or fail")
    parser.add_argument("--backups", action="store_true", help="backups, restores, and lost nodes and clusters")
    parser.add_argument("--containers", action="store_true", help="containers of Docker's API that bind folders")
    parser.add_argument("--replicas", action="store_true", help="replicas that start empty when their node is lost")
    parser.add_argument("--budgets", action="store_true", help="overlapping disruptions of a service with a budget")
    parser.add_argument("--steps", type=parse, help="play only this sequence")
    args = parser.parse_args()
    if args.steps:
        play(args.steps, args.first, kind_of(args.steps))
        return 0
    failures = 0
    for seed in range(args.first, args.first + args.seeds):
        steps = generate(
            seed,
            args.length,
            releases=args.releases,
            plain=args.plain,
            stacks=args.stacks,
            backups=args.backups,
            containers=args.containers,
            budgets=args.budgets,
            replicas=args.replicas,
        )
        if text := check(steps, seed):
            failures += 1
            print(text, flush=True)
    print(f"{failures} of {args.seeds} sequences failed")
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main())
