"""Shows that the invariants notice a missing rule: each story passes, and breaks its invariant without the rule.

PYTHONHASHSEED=0 python -m tests.data_safety.faults [STORY...]
"""

import sys
from collections.abc import Callable
from typing import NamedTuple
from unittest.mock import patch

from swarm_manager.core.orchestrate.readiness.awaited_ports import awaited_ports

from tests.data_safety.oracle import Violation
from tests.data_safety.rules import replaced
from tests.data_safety.run import parse, seeded_run
from tests.data_safety.search import kind_of


class Fault(NamedTuple):
    steps: str
    invariant: str
    rule: str  #: a function of `core.orchestrate`, or the full name of another
    stand_in: Callable


def _spare_uncalled_ports(proof, named, sockets):
    awaited = awaited_ports(proof, named, sockets)
    return awaited if named or proof.before.reached_ports else awaited._replace(is_indispensable=False)


_API, _DB = (f"stack front,{role} started 1 order=stop-first good" for role in ("api", "db"))
_EARLY = "swarm_worker.core.early_checks"
_OLD_PORT = f"{_API}; deploy 0=republished+crashes; close-ports"
FAULTS = {
    "early-checks": Fault(
        f"{_API} checked; deploy 0=slow; scale 2; reboot n1",
        "early traffic",
        f"{_EARLY}.reports_sockets",
        lambda _: False,
    ),
    "old-data": Fault(f"{_DB} checked; crash 1", "early traffic", "slots.early_checks.mounts_proven_by", lambda *_: []),
    "new-data": Fault(f"{_DB} checked", "no early check on new data", f"{_EARLY}._data_paths", lambda *_: set()),
    "migration": Fault(f"{_API}; migrate-late 0", "goes on", "updates.resuming.can_retry", lambda *_: False),
    "rollback": Fault(
        "stack front,migrate,db started 1 order=stop-first good; deploy all=good; stack-rollback; crash 0",
        "runs once",
        "updates.skipped_one_shots.must_skip",
        lambda *_: False,
    ),
    "shown-port": Fault(_OLD_PORT, "ports are shown", "verdicts.failure_notes.lingering_ports", lambda _: []),
    "closed-port": Fault(
        _OLD_PORT, "closes at once", "removals.deferred_removals.without_kept_ports", lambda old, _: old
    ),
    "serving": Fault(
        f"{_DB}; lose-port 1",
        "serving is true",
        "verdicts.failure_notes._what_serves",
        lambda *_: "Now serving: 1 task.",
    ),
    "changes": Fault(
        f"{_API}; deploy 1=good 0=crashes", "changes are named", "verdicts.failure_notes._changed_with", lambda *_: []
    ),
    "plan": Fault(
        "stack front,api looks-up 1 order=stop-first; deploy 1=renamed",
        "restarts are planned",
        "removals.stale_clients.clients_to_restart",
        lambda *_: [],
    ),
    "no-port": Fault(
        f"{_API} uncalled; lose-port 1",
        "a success listens",
        "readiness.awaited_ports.awaited_ports",
        _spare_uncalled_ports,
    ),
    "late-answer": Fault(
        "replicate 3 0; rejoin-slowly n1; wait 31; answer n1",
        "asks first",
        "volumes.data_search.newcomers",
        lambda _: set(),
    ),
}


def violation_in(story):
    """Play the story without the repair that ends a history. Return what it breaks; empty if all is well."""
    steps = parse(FAULTS[story].steps)
    with seeded_run(0, kind_of(steps)) as run:
        try:
            for step in steps:
                run.take(step)
        except Violation as violation:
            return str(violation)
    return ""


def violation_without_rule(story):
    fault = FAULTS[story]
    with (patch if fault.rule.startswith("swarm_") else replaced)(fault.rule, fault.stand_in):
        return violation_in(story)


def main():
    has_failed = False
    for story in sys.argv[1:] or FAULTS:
        with_rule, without = violation_in(story), violation_without_rule(story)
        print(f"{story}: {with_rule or 'passes'}; without its rule: {without or 'PASSES'}", flush=True)
        has_failed |= bool(with_rule) or not without.startswith(FAULTS[story].invariant)
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
