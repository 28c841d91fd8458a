"""Whether examples/postgres-ha loses commits in faults that no one helps with, and how long its writes pause.

Measured   the longest time between two acknowledged rows, from before a fault until all members work again
Writer     one connection through `primary`, up to 20 commits a second, on a fourth node
Clients    eight more with libpq's default settings; half of them connect again for each row
Faults     power, cable, freeze   of a whole machine, with its manager and etcd; it returns once writes have resumed
           planned work           a drain, a restart of the database, an update of the whole stack, a switchover
Floor      Patroni's lease, at its minimum: no standby takes over from a dead primary before that ends
Checked    after each fault has healed, the primary has every row that was ever acknowledged
           after planned work, each default client writes again; after a dead machine, those that hang are counted

The first run makes an image of Debian 13, which takes some minutes.
"""

from __future__ import annotations

import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Sequence
from itertools import cycle, islice, pairwise
from pathlib import Path

from bench.arena import parser
from bench.figures import Check, Figure, Limit, Report
from testbed import requirements
from testbed.cluster import Testbed
from testbed.errors import TestbedError
from testbed.host import Host
from testbed.postgres_ha import DEFAULT_CLIENTS, WAIT_S, PostgresHa, containers, inside

LEASE_S = 20.0
PLANNED = ("drain", "restart", "update", "switchover")
# A fault, and whose machine it hits. `leader` is the managers' leader, whatever its member of the database is.
FAULTS = (
    *((kind, "primary") for kind in ("power", "drain", "cable", "restart", "freeze", "switchover", "update")),
    ("power", "leader"),
    ("cable", "primary"),
    ("freeze", "synchronous"),
    ("drain", "primary"),
    ("cable", "leader"),
)
_APART_S = 2.0  # of writes that the failed machine misses


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, faults=20).parse_args(argv)
    requirements.add_sbin_to_path()
    with Testbed(options.testbed) as testbed, tempfile.TemporaryDirectory() as folder:
        testbed.renew(4)
        example = PostgresHa(testbed, Path(folder))
        example.prepare()
        example.up()
        example.start_writer()
        example.start_default_clients()
        report = measure(example, list(islice(cycle(FAULTS), options.faults)))
    report.print()
    return 1 if report.failed else 0


def measure(example: PostgresHa, faults: Sequence[tuple[str, str]]) -> Report:
    report = Report("postgres")
    pauses: dict[tuple[str, bool], list[float]] = defaultdict(list)
    acknowledged: set[int] = set()
    lost: set[int] = set()
    hanging_after_planned: list[int] = []
    example.wait_whole()
    for number, (kind, aim) in enumerate(faults, 1):
        roles = {**example.roles(), "leader": example.swarm.leader()}
        hit = [role for role, host in roles.items() if host is roles[aim]]
        what = f"{number}. {kind} of {roles[aim].name} ({', '.join(hit)})"
        try:
            pause_s = _longest_pause(example, kind, roles[aim])
        except TestbedError as error:
            report.checks.append(Check(f"{what} heals", holds=False, seen=str(error)))
            break
        pauses[kind, "primary" in hit].append(pause_s)
        hanging = example.hanging_clients()
        if kind in PLANNED:
            hanging_after_planned.append(hanging)
        acknowledged.update(example.acknowledged(), example.acknowledged(client="defaults"))
        lost |= acknowledged - example.stored()
        rows = f"{len(lost)} of {len(acknowledged)} rows lost"
        print(f"  {what}: paused {pause_s:.1f} s, {rows}, {hanging} default clients hang", file=sys.stderr)
        if hanging:  # they must not count against the next fault
            example.remove_client("defaults")
            example.start_default_clients()
    report.figures += [_figure(kind, of_primary, samples) for (kind, of_primary), samples in sorted(pauses.items())]
    seen = f"{len(lost)} of {len(acknowledged)} in {sum(map(len, pauses.values()))} faults"
    report.checks.append(Check("no acknowledged row is lost", bool(acknowledged) and not lost, seen))
    seen = f"{sum(hanging_after_planned)} of {DEFAULT_CLIENTS} in {len(hanging_after_planned)} pieces of work"
    report.checks.append(Check("no default client hangs after planned work", not any(hanging_after_planned), seen))
    return report


def _longest_pause(example: PostgresHa, kind: str, victim: Host) -> float:
    began_s = time.time()
    example.wait_for_write(began_s)
    _inflict_and_heal(example, kind, victim)
    example.swarm.wait_ready(timeout_s=WAIT_S)
    example.wait_whole()
    example.wait_for_write(time.time())
    return max(later - earlier for earlier, later in pairwise(example.acknowledged(began_s).values()))


def _inflict_and_heal(example: PostgresHa, kind: str, victim: Host) -> None:
    def outlast() -> None:
        example.wait_for_write(time.time() + _APART_S)
        time.sleep(_APART_S)

    match kind:
        case "power":
            victim.power_off()
            outlast()
            example.testbed.power_on(victim)
        case "cable":
            example.testbed.switch.set_port(victim.name, up=False)
            outlast()
            example.testbed.switch.set_port(victim.name, up=True)
        case "freeze":
            victim.cgroup.freeze()
            try:
                outlast()
            finally:
                victim.cgroup.thaw()
        case "drain":
            example.set_availability(victim, "drain")
            example.swarm.wait(lambda: not containers(victim, "pg_db"), "the end of the drained member", WAIT_S)
            outlast()
            example.set_availability(victim, "active")
        case "restart":
            example.swarm.cli("service", "restart", "pg_db", timeout_s=WAIT_S)
        case "update":  # a new image replaces etcd, the database and the proxies
            (example.folder / "image" / "release").write_text(str(time.time()))
            example.up()
        case "switchover":
            inside(victim, "pg_db", "patronictl", "switchover", "--force")
            example.swarm.wait(lambda: example.roles().get("primary", victim) is not victim, "a new primary", WAIT_S)


def _figure(kind: str, of_primary: bool, pauses: list[float]) -> Figure:
    what = f"writes pause: {kind}, {'the primary' if of_primary else 'a standby'}"
    return Figure(what, "s", pauses, [LEASE_S], "the lease", [Limit("worst", 5 if kind in PLANNED else 25)])


if __name__ == "__main__":
    sys.exit(main())
