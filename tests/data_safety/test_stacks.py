"""Deploys of several services, and the digests that guard their rules in a refactoring."""

import pytest

from tests.data_safety.answers import answers_of
from tests.data_safety.digests import digest_of
from tests.data_safety.faults import FAULTS, violation_in
from tests.data_safety.rules import RULES, function_of, guarded_by
from tests.data_safety.run import parse, seeded_run
from tests.data_safety.search import check
from tests.data_safety.stack_run import StackRun
from tests.sampling import sampled

SEEDS = 8  # `scripts/soak data --stacks` tries more
DISAGREEMENTS = {
    "a renamed service crashes": "stack front,api started 1 order=stop-first; deploy 0=renamed+crashes; push",
    "a first release dies before it listens": "stack front,api started 1 order=stop-first dies-late",
}


@pytest.mark.parametrize("story", DISAGREEMENTS)
def test_the_wait_the_listing_and_the_history_agree(process, story):
    assert process.apply(check, (parse(DISAGREEMENTS[story]), 0)) == ""


@pytest.mark.parametrize("seed", sampled(range(SEEDS), short=1))
def test_random_deploys(process, seed):
    assert "FAILED" not in process.apply(digest_of, ("stacks", seed))


@pytest.mark.parametrize("story", sampled(list(FAULTS), short=2))
def test_what_is_reported_is_what_runs(process, story):
    assert process.apply(violation_in, (story,)) == ""


@pytest.mark.rest
def test_a_digest_repeats_and_changes_without_a_rule(process):
    assert process.apply(digest_of, ("stacks", 0)) == process.apply(digest_of, ("stacks", 0))
    rule = next(rule for rule in RULES if rule.endswith("_may_keep"))
    assert any(process.apply(guarded_by, (seed, {rule})) for seed in range(SEEDS))


def test_the_listed_rules_exist():
    assert all(callable(function_of(rule)) for rule in RULES)


@pytest.mark.rest
def test_a_leader_may_die_while_it_replaces_a_job_that_waits(process):
    steps = parse(
        "stack front,api,job,db started 3 order=stop-first good; deploy all=moved 0=quits +6; deploy 2=crashes"
    )
    assert process.apply(check, (steps, 59)) == ""


@pytest.mark.parametrize(
    ("changes", "verdict"), [("stop 0", "VERDICT_CONVERGED"), ("stop 0; start", "VERDICT_STOPPED")]
)
def test_the_rollback_of_a_later_change_does_not_fail_a_deploy(changes, verdict):
    with seeded_run(0, StackRun) as run:
        for step in parse(f"stack front,api started 1 order=stop-first; {changes}; service-rollback 0"):
            run.take(step)
        waited = answers_of(run.world).wait.progress["s_front0"]
    assert waited.verdict == getattr(waited, verdict)


def test_a_failure_names_a_changed_service_that_awaits_its_health_check(process):
    steps = parse("stack front,db started 1 order=stop-first good checked; deploy all=good 1=crashes")
    assert process.apply(check, (steps, 239)) == ""


def test_a_task_may_crash_during_a_roll_call(process):
    steps = parse("stack front,db optional 2 on_failure=rollback good checked; deploy all=good 3=crashes +10; crash 3")
    assert process.apply(check, (steps, 15)) == ""
