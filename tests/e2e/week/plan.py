"""Which steps a seed plays."""

import random
from collections.abc import Sequence

from tests.e2e.week import annex, commands, faults, plain_releases, pushes
from tests.e2e.week.play import Step

_CHANGES = (
    commands.release_and_roll_back_the_stack,
    commands.release_and_roll_back_web,
    commands.scale,
    commands.restart,
    commands.run_a_report,
    commands.change_secrets,
    commands.back_up,
)
_FAULTS_IN_RELEASES = (faults.kill_the_leader_in_a_release, faults.reboot_a_node_in_a_release)
_BAD_RELEASES = (commands.release_that_crashes, commands.release_whose_migration_fails)
_ATTEMPTS = (commands.roll_back_the_migration, commands.roll_back_web, commands.insist, commands.force_the_report)
_WAYS_OUT = (commands.follow_the_advice, commands.roll_back_the_stack, commands.release)
_UPSETS = (
    faults.crash_web,
    faults.crash_all_containers,
    faults.reboot_a_node,
    faults.lose_a_node_for_a_while,
    commands.drain_and_rebalance,
    faults.reboot_all_nodes,
    faults.lose_a_node_with_its_data,
    faults.kill_the_leader,
    commands.restore_the_database,
    commands.restore_the_folder,
)
_IN_THE_ANNEX = (
    annex.drain_and_update_with_a_lagging_member,
    annex.lose_a_member_until_it_is_recreated,
    annex.cut_off_the_only_writer,
    annex.grow_through_a_failover,
)
_OF_THE_TWIN = (
    plain_releases.break_the_twin_and_mend_it_slowly,
    plain_releases.change_how_the_twin_is_reached,
    plain_releases.release_an_unreachable_twin,
    pushes.push_to_a_followed_twin,
)
#: No order may fail during these.
UNNOTICED = {*_CHANGES, *_BAD_RELEASES, *_ATTEMPTS, *_WAYS_OUT, *_OF_THE_TWIN, faults.kill_the_leader}


def steps_of(seed: int) -> list[Step]:
    """Return nine steps, four of them around a failed deploy. Ten consecutive seeds play every kind of step."""
    chance = random.Random(seed)

    def in_turn(steps: Sequence[Step], seeds_each: int = 1) -> Step:
        return steps[seed // seeds_each % len(steps)]

    meanwhile = chance.sample([in_turn(_ATTEMPTS), in_turn(_UPSETS)], 2)
    # An attempt meets the other bad release at its next turn.
    incident = [in_turn(_BAD_RELEASES, len(_ATTEMPTS)), *meanwhile, in_turn(_WAYS_OUT)]
    parts: list[list[Step]] = [
        incident,
        [in_turn(_CHANGES + _FAULTS_IN_RELEASES)],
        [chance.choice(_CHANGES + _FAULTS_IN_RELEASES)],
        [chance.choice(_UPSETS)],
        [in_turn(_IN_THE_ANNEX)],
        [in_turn(_OF_THE_TWIN)],
    ]
    chance.shuffle(parts)
    return [step for part in parts for step in part]
