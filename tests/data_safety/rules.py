"""Shows that the digests guard each rule between services: switching it off changes one.

PYTHONHASHSEED=0 python -m tests.data_safety.rules
"""

import sys
from contextlib import ExitStack, contextmanager
from pkgutil import resolve_name
from unittest.mock import patch

from tests.data_safety.digests import digest_of

_SEEDS = 200
#: Each function of `core.orchestrate`, with what it returns where its rule does not apply.
RULES = {
    "dependencies.missing_images._leaves_old_release": False,
    "dependencies.missing_images._updates_to_pause": frozenset(),
    "dependencies.missing_images._is_still_stuck": False,
    "dependencies.missing_images.rolled_back_without_image": "",
    "dependencies.unproven_dependencies._has_yet_to_listen": False,
    "dependencies.unproven_dependencies._are_cluster_peers": False,
    "dependencies.unproven_dependencies._gains_names": False,
    "dependencies.conditions.has_fallen_back": False,
    "dependencies.conditions.accepts_old_dependency": False,
    "dependencies.own_dependencies._required": [],
    "updates.skipped_one_shots.must_skip": False,
    "dependencies.conditions._any_version_meets": False,
    "dependencies.update_blockers.blocking_service": None,
    "updates.update_failures.fallen_dependency": "",
    "dependencies.graph.restarted_with": [],
    "removals.stale_clients._askers": frozenset(),
    "removals.stale_clients._depends_on": False,
    "slots.parted_tasks.networks_to_join": [],
    "readiness.renames.renamed_from": None,
    "readiness.renames._has_dependent_of": False,
    "removals.deferred_removals._may_keep": False,
    "removals.retiring._must_hand_over_data": False,
    "removals.retiring._in_the_way": frozenset(),
}


def function_of(rule):
    return resolve_name(f"swarm_manager.core.orchestrate.{rule}")


@contextmanager
def replaced(rule, stand_in):
    """Replace the function in all modules that have imported it."""
    function = function_of(rule)
    with ExitStack() as patches:
        for name, module in list(sys.modules.items()):
            if name.startswith("swarm_manager.") and vars(module).get(function.__name__) is function:
                patches.enter_context(patch.object(module, function.__name__, stand_in))
        yield


def _watched(rule, applied):
    function = function_of(rule)

    def watch(*arguments, **keywords):
        result = function(*arguments, **keywords)
        if result != RULES[rule]:
            applied.add(rule)
        return result

    return replaced(rule, watch)


def guarded_by(seed, rules):
    """Return those of the rules without which this seed's history has another digest."""
    applied, guarded = set(), set()
    with ExitStack() as watches:
        for rule in rules:
            watches.enter_context(_watched(rule, applied))
        digest = digest_of("stacks", seed)
    for rule in applied:
        with replaced(rule, lambda *_, rule=rule, **__: RULES[rule]):
            if digest_of("stacks", seed) != digest:
                guarded.add(rule)
    return guarded


def main():
    unguarded = set(sys.argv[1:] or RULES)
    for seed in range(_SEEDS):
        for rule in sorted(guarded_by(seed, unguarded)):
            print(f"{rule} changes seed {seed}", flush=True)
            unguarded.remove(rule)
        if not unguarded:
            return 0
    return f"No digest changes without {', '.join(sorted(unguarded))}."


if __name__ == "__main__":
    sys.exit(main())
