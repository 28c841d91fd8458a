"""Which writes and containers must still be there."""

from collections.abc import Collection, Iterable
from dataclasses import dataclass


class Violation(AssertionError):
    """A promise was not kept."""


@dataclass(frozen=True)
class Container:
    host: str
    service: str
    task_id: str
    id: str


class Ledger:
    """The acknowledged writes, by name. Writers add to it from their threads."""

    def __init__(self) -> None:
        self.acknowledged: list[str] = []
        self.excused: set[str] = set()

    def owed(self) -> set[str]:
        """Return the writes that a read must show if it begins now."""
        return set(self.acknowledged.copy()) - self.excused

    def excuse_all_but(self, kept: Collection[str]) -> None:
        """Accept the loss that a recovery or a restore announces."""
        self.excused |= self.owed().difference(kept)


def check_writes(owed: set[str], found: Collection[str], manager: str) -> None:
    """`found` is the answer to a linearizable read that began after `owed` was taken."""
    if lost := sorted(owed.difference(found)):
        raise Violation(f"{manager} has lost {len(lost)} of {len(owed)} acknowledged writes, such as {lost[:5]}")


def check_containers(pinned: Iterable[Container], running: Collection[Container]) -> None:
    """A container that runs again under another id was interrupted, too."""
    if gone := sorted(f"{container.service} on {container.host}" for container in pinned if container not in running):
        raise Violation(f"containers have stopped on machines that stayed in the cluster: {', '.join(gone)}")
