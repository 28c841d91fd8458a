"""Who has a copy of a volume or folder. The state keeps each claim as `SERVICE/SLOT` or `SERVICE/*` in `users`."""

from collections.abc import Callable, Iterable
from typing import NamedTuple

from swarm_api.backup_state_pb2 import BackupSeriesSpec
from swarm_api.objects_pb2 import Task, Volume

MAX_USERS = 10_000  # claims that a volume remembers, beyond one for each node: it must fit into an entry of the log

#: A copy, or the backups of one, which remember its claims.
Claimed = Volume.NodeData | BackupSeriesSpec


class Claim(NamedTuple):
    """The claim of a slot, or of a whole service.

    A global service claims a volume as a whole, and a folder with the slot 0. A whole service also claims the folders
    at which it was placed.
    """

    service: str
    slot: int | None = None

    def __str__(self) -> str:
        return f"{self.service}/{'*' if self.slot is None else self.slot}"


def claim_of(task: Task) -> Claim:
    """Return the claim that the task has on its volumes."""
    return Claim(task.service_annotations.name, task.slot or None)


def claims_on(copy: Claimed) -> list[Claim]:
    """Return the claims, in the order in which they were made."""
    return list(map(parse_claim, copy.users))


def has_claim(copy: Claimed, claim: Claim) -> bool:
    """Say whether the copy has this very claim."""
    return str(claim) in copy.users


def count_claims(volume: Volume) -> int:
    """Count the claims on all copies."""
    return sum(len(copy.users) for copy in volume.data)


def maker_of(copy: Claimed) -> str:
    """Name the service that had the copy first; empty if none had it."""
    return parse_claim(copy.users[0]).service if copy.users else ""


def services_of(copy: Claimed) -> list[str]:
    """Name the services that have or had the copy."""
    return sorted({claim.service for claim in claims_on(copy)})


def slots_of(copy: Claimed, service: str) -> set[int]:
    """Return the slots of the service that claim the copy."""
    return {claim.slot for claim in claims_on(copy) if claim.service == service and claim.slot is not None}


def add_claim(copy: Claimed, claim: Claim) -> None:
    """Add a claim, unless the copy has it."""
    if not has_claim(copy, claim):
        copy.users.append(str(claim))


def set_claims(copy: Claimed, claims: Iterable[Claim]) -> None:
    """Replace all claims."""
    copy.users[:] = list(dict.fromkeys(map(str, claims)))


def drop_claims(volume: Volume, copy: Volume.NodeData, is_dropped: Callable[[Claim], bool]) -> None:
    """Take claims from a copy. The volume forgets a copy that loses its last one."""
    set_claims(copy, [claim for claim in claims_on(copy) if not is_dropped(claim)])
    if not copy.users:
        volume.data.remove(copy)


def parse_claim(user: str) -> Claim:
    """Return the claim that the state keeps in this form."""
    service, _, slot = user.partition("/")
    return Claim(service, int(slot) if slot.isdecimal() else None)
