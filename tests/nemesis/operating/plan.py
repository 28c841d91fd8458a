"""The steps of a run. They are drawn before anything runs, so a seed is a plan."""

import enum
import random
from collections.abc import Collection
from dataclasses import dataclass


class Procedure(enum.StrEnum):
    """Each is a method of `Operator`."""

    GROW = "grow"
    RESTART = "restart"
    DEMOTE = "demote"
    REPAIR = "repair"
    LEAVE = "leave"
    REPLACE = "replace"
    REVERT = "revert"
    RECOVER = "recover"
    RESTORE = "restore"
    STALLED_DISK = "stalled_disk"
    CLOSED_PORT = "closed_port"


class Kind(enum.StrEnum):
    KILL = "kill"
    STALL = "stall"
    CLOSE = "close"


class Role(enum.StrEnum):
    """Who has a role shows only when the step begins."""

    FIRST = "first"  # the manager that was last the only one
    LEADER = "leader"
    FOLLOWER = "follower"


OUTAGES = (Procedure.STALLED_DISK, Procedure.CLOSED_PORT)

_RETURNS = (Procedure.DEMOTE, Procedure.REPAIR)
_LEAVE_ONE_MANAGER = (Procedure.RECOVER, Procedure.RESTORE)
_MOST_COMMANDS = 4  # of a procedure


@dataclass(frozen=True)
class Fault:
    """A short fault that begins `after_s` after the operator has typed a command."""

    kind: Kind
    hits_leader: bool  # otherwise the subject of the step
    after_s: float
    lasts_s: float


@dataclass(frozen=True)
class Step:
    procedure: Procedure
    subject: Role
    faults: tuple[Fault | None, ...] = ()  # for its commands, in order

    def __str__(self) -> str:
        return f"{self.procedure} ({self.subject})"


def plan(seed: int, procedures: Collection[Procedure] = frozenset(Procedure)) -> list[Step]:
    """Return steps that begin with one manager, and have each of these procedures.

    Three seeds in four begin with the history in which a manager meets its own past: it restarts alone with a snapshot,
    gets two peers, and then returns empty under its id.
    """
    rng = random.Random(seed)
    deck = [procedure for procedure in Procedure if procedure in procedures and procedure != Procedure.GROW]
    rng.shuffle(deck)
    opening = [Procedure.GROW]
    if seed % 4:
        returns = [procedure for procedure in deck if procedure in _RETURNS]
        opening = [Procedure.RESTART, Procedure.GROW, *returns[:1]]
    steps = [_step(rng, procedure, Role.FIRST) for procedure in opening]
    for procedure in deck:
        if procedure not in opening:
            steps.append(_step(rng, procedure, _subject(rng, procedure)))
        if procedure in _LEAVE_ONE_MANAGER:
            steps.append(_step(rng, Procedure.GROW, Role.FIRST))
    return steps


def _subject(rng: random.Random, procedure: Procedure) -> Role:
    if procedure in OUTAGES:
        return rng.choice([Role.LEADER, Role.LEADER, Role.FOLLOWER])
    return rng.choice(list(Role))


def _step(rng: random.Random, procedure: Procedure, subject: Role) -> Step:
    if procedure in OUTAGES:
        return Step(procedure, subject)
    return Step(procedure, subject, tuple(_fault(rng) for _ in range(_MOST_COMMANDS)))


def _fault(rng: random.Random) -> Fault | None:
    if rng.random() < 0.6:
        return None
    return Fault(rng.choice(list(Kind)), rng.random() < 0.5, rng.uniform(0, 2), rng.uniform(1, 4))
