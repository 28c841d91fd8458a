"""One nftables table, kept equal to its rules.

A change is one transaction that touches only the chains and elements that differ: packets see the old or the new
state (but see `nat_chains`), and the round robin of the other services keeps its position.  Changes by an operator or
another program are found by comparing listings; the complete table is then written again.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import lru_cache, partial
from hashlib import blake2b
from typing import Protocol, TypeVar

from swarm_worker.net.errors import CommandError
from swarm_worker.net.families import Family
from swarm_worker.net.kernel.commands import run

K = TypeVar("K")
V = TypeVar("V")
_DYNAMIC_ELEMENTS = re.compile(r"(\n\s*flags dynamic)\n\s*elements = \{[^}]*\}")
_SLOTS = 256
_SEED = "0x7377"  # the same on every node
_IN_TURN = "numgen inc"  # not every kernel has it


class Rules(Protocol):
    """The wanted contents of a table, and the nft commands that lead there."""

    def full(self) -> str:
        """Commands that write the complete table, whatever it contains."""

    def change(self, old: "Rules") -> str:
        """Commands that turn a table with the contents `old`, of the same type, into this one; empty if equal."""


class Table:
    """One of the worker's own tables."""

    def __init__(self, name: str, family: str = "ip") -> None:
        self.name = name
        self._family = family
        self._rules: Rules | None = None  # its contents, as far as we know
        self._listing: str | None = None  # nft's listing of exactly these rules
        self._lacks_numgen = False

    @property
    def is_written(self) -> bool:
        """Whether the last apply() succeeded."""
        return self._rules is not None

    def apply(self, rules: Rules, *, verify: bool = False) -> None:
        """Write what differs from the last call; with `verify`, all of it if another program may have changed it.

        Raises CommandError, and then leaves the table unchanged.
        """
        if verify and (self._listing is None or self._list() != self._listing):
            self._rules = None
        commands = rules.change(self._rules) if self._rules is not None else rules.full()
        if commands:
            self._listing = None
            self._write(rules, commands)
        self._rules = rules
        if verify and commands:
            self._listing = self._list()

    def remove(self) -> None:
        """Remove the table, if it exists. Raises CommandError."""
        if self.exists():
            run(["nft", "delete", "table", self._family, self.name])
        self._rules = self._listing = None

    def exists(self) -> bool:
        return f"table {self._family} {self.name}\n" in run(["nft", "list", "tables", self._family])

    def _write(self, rules: Rules, commands: str) -> None:
        """Run the commands. If nft refuses them, another program may have changed the table: write all of it."""
        try:
            self._run(commands)
        except CommandError:
            self._rules = self._listing = None
            self._lacks_numgen = _IN_TURN in rules.full() and takes_only_hash(self._family)
            self._run(rules.full())

    def _run(self, commands: str) -> None:
        run(["nft", "-f", "-"], by_hash(commands, self._family) if self._lacks_numgen else commands)

    def _list(self) -> str | None:
        """The table without the elements that packets add to it; None if it is gone, or nft cannot list it."""
        try:
            return _DYNAMIC_ELEMENTS.sub(r"\1", run(["nft", "-s", "list", "table", self._family, self.name]))
        except CommandError:
            return None


def by_hash(commands: str, family: str) -> str:
    """Return the commands for a kernel without numgen, where the client's address and port choose the target."""
    return commands.replace(_IN_TURN, f"jhash {family} saddr . th sport")


def takes_only_hash(family: str) -> bool:
    """Return whether numgen is what nft refuses: it may also fail for a while whatever it is given."""
    trial = f"table {family} trial {{ chain trial {{ {_IN_TURN} mod 2 0; }}; }}"
    return not is_taken(trial) and is_taken(by_hash(trial, family))


def is_taken(commands: str) -> bool:
    """Return whether nft and the kernel would take the commands. Nothing is committed."""
    try:
        run(["nft", "--check", "-f", "-"], commands)
    except CommandError:
        return False
    return True


def elements(items: Mapping[str, str] | frozenset[str]) -> str:
    """The elements clause of a set or map; empty without items, because nft's grammar allows no empty clause."""
    if not items:
        return ""
    if isinstance(items, Mapping):
        return f" elements = {{ {', '.join(f'{key} : {items[key]}' for key in sorted(items))} }};"
    return f" elements = {{ {', '.join(sorted(items))} }};"


def nat_chains(hook: str, priority: int, *rules: str) -> Iterator[str]:
    """The lines of two base chains with the same rules, at this priority and the next.

    A packet that passes while a transaction is committed may follow the old rules, and find their maps empty already.
    Its connection would be refused.  The second chain sees only packets that are not translated yet, and the new rules.
    """
    for name, own_priority in ((hook, priority), (f"{hook}_again", priority + 1)):
        yield f"  chain {name} {{"
        yield f"    type nat hook {hook} priority {own_priority};"
        yield from (f"    {rule}" for rule in rules)
        yield "  }"


def element_command(table: str, verb: str, name: str, element: str) -> str:
    """The command that adds (`add`) or deletes (`delete`) an element of a set or map; `table`: `ip sw_vip`."""
    return f"{verb} element {table} {name} {{ {element} }}"


@dataclass(frozen=True)
class Targets:
    """Where new connections are sent. `affinity`: those from one client address to the same one."""

    addresses: tuple[str, ...]  # or "address . port"; not empty
    affinity: bool = False

    def choice(self, family: Family) -> str:
        """The expression that gives a new connection its target."""
        if self.affinity:
            numbered = ", ".join(f"{slot} : {target}" for slot, target in enumerate(_slots(self.addresses)))
            return f"jhash {family.nft} saddr mod {_SLOTS} seed {_SEED} map {{ {numbered} }}"
        numbered = ", ".join(f"{number} : {target}" for number, target in enumerate(self.addresses))
        return f"{_IN_TURN} mod {len(self.addresses)} map {{ {numbered} }}"


@lru_cache(maxsize=256)
def _slots(targets: tuple[str, ...]) -> tuple[str, ...]:
    """The target of each slot, the same on every node. When targets come or go, as few slots as possible change."""

    def weight(slot: int, target: str) -> bytes:
        return blake2b(f"{slot} {target}".encode(), digest_size=8).digest()

    return tuple(max(targets, key=partial(weight, slot)) for slot in range(_SLOTS))


def stale_keys(old: Mapping[K, V], new: Mapping[K, V]) -> list[K]:
    """Keys to delete: missing in `new`, or with another value there (nft cannot replace an element of a map)."""
    return [key for key, value in old.items() if new.get(key) != value]


def changed_items(old: Mapping[K, V], new: Mapping[K, V]) -> dict[K, V]:
    """Items to write: missing in `old`, or with another value there."""
    return {key: value for key, value in new.items() if old.get(key) != value}
