"""Nothing voluntary takes a second member down, and what had to wait goes on by itself."""

import pytest
from swarm_api.backups_pb2 import RunBackupsRequest
from swarm_api.control_pb2 import UpdateServiceRequest
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.errors import RefusedError

from tests.data_safety.budget_run import BudgetRun
from tests.data_safety.run import parse, play, seeded_run
from tests.data_safety.search import check, generate
from tests.sampling import sampled

SEEDS = 3  # `scripts/soak data --budgets` tries more


@pytest.mark.parametrize("seed", sampled(range(SEEDS), short=1))
def test_random_sequences(process, seed):
    if failure := process.apply(check, (generate(seed, 4, budgets=True), seed)):
        pytest.fail(failure, pytrace=False)


@pytest.mark.parametrize("consistency", ["stop", "pause"])
def test_the_backups_of_replicas_take_turns(consistency):
    world = play(parse(f"members replicated 1 {consistency}; back-up"), 0, BudgetRun).world
    assert [len(series.records) for series in world.snapshot.backup_series.values()] == [1, 1, 1]


@pytest.fixture
def degraded():
    with seeded_run(0, BudgetRun) as run:
        for step in parse("members replicated 1 stop; cut n1; update; back-up"):
            run.take(step)
        yield run


def test_a_backup_gives_up_and_names_the_missing_member(degraded):
    degraded.world.now_ns += 601 * SECOND_NS
    degraded._rest()
    errors = [series.last.error for series in degraded.world.snapshot.backup_series.values()]
    assert sum("allows 1 unavailable task, and task 1" in error for error in errors) == 2
    with pytest.raises(RefusedError, match="--ignore-budget"):
        degraded._manager.request(RunBackupsRequest(volumes=["s_data"]))


@pytest.mark.parametrize(
    "forced",
    [
        RunBackupsRequest(ignore_budget=True),
        UpdateServiceRequest(id="s_db", command="COMMAND_RESUME", ignore_budget=True),
    ],
)
def test_what_waits_can_be_forced(degraded, forced):
    degraded._manager.request(forced)
    with pytest.raises(AssertionError, match="of 3 members serve"):
        degraded._rest()
