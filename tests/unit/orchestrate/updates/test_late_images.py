"""A failed update goes on when the image comes that it has lacked."""

import pytest

from tests.data_safety.answers import answers_of
from tests.data_safety.release_world import release_of
from tests.data_safety.run import parse, seeded_run
from tests.data_safety.stack_run import StackRun

pytestmark = pytest.mark.rest

deploys = pytest.mark.parametrize("deploy", ["0=unpushed", "all=good 0=unpushed", "all=good 0=renamed+unpushed"])


def running_releases(run):
    return {release_of(process.task) for host in run.world.hosts.values() for process in host.running()}


def after(steps):
    """Return the releases that run, and whether the deploy has succeeded."""
    with seeded_run(0, StackRun) as run:
        for step in parse(f"stack front,api started 1 order=stop-first; {steps}"):
            run.take(step)
        running = running_releases(run)
        latest = answers_of(run.world).history.revisions[0]
    return running, latest.outcome == latest.OUTCOME_SUCCEEDED


@deploys
def test_the_old_release_serves_until_the_image_arrives(deploy):
    assert after(f"deploy {deploy}; look") == ({"1-good"}, False)
    running, has_succeeded = after(f"deploy {deploy}; push")
    assert "2-unpushed" in running
    assert has_succeeded


@pytest.mark.parametrize("command", ["pause 0", "service-rollback 0", "stack-rollback"])
def test_a_users_word_stands(command):
    running, _ = after(f"deploy all=good 0=unpushed; {command}; push")
    assert running == {"1-good"}


@pytest.mark.parametrize("migration", ["migrate", "job"])
@pytest.mark.parametrize("commits", [1, 2])
def test_a_migration_runs_when_its_image_arrives(migration, commits):
    with seeded_run(0, StackRun) as run:
        deploys = "deploy all=unpushed; " * commits
        for step in parse(f"stack front,{migration} started 1 order=stop-first; {deploys}push; look"):
            run.take(step)
        assert running_releases(run) == {f"{commits + 1}-unpushed"}


@pytest.mark.parametrize("migration", ["migrate", "job"])
def test_so_does_one_that_has_tried_to_pull_it(migration):
    with seeded_run(0, StackRun) as run:
        deploys = "deploy 1=crashes; deploy all=good 1=unpushed"
        for step in parse(f"stack front,{migration} started 1 order=stop-first; {deploys}; push; look"):
            run.take(step)
        assert running_releases(run) == {"3-good"}


def test_of_two_late_images_the_first_does_not_go_live_alone():
    with seeded_run(0, StackRun) as run:
        *before, look, push = parse("stack front,api started 1 order=stop-first; deploy all=unpushed; look; push")
        for step in before:
            run.take(step)
        run.world.push("api/web:2-unpushed")
        run.take(look)
        assert running_releases(run) == {"1-good"}
        run.take(push)
        assert running_releases(run) == {"2-unpushed"}


def test_an_update_whose_pull_fails_again_keeps_waiting():
    with seeded_run(0, StackRun) as run:
        *before, look, push = parse("stack front,api started 1 order=stop-first; deploy 0=unpushed; look; push")
        for step in before:
            run.take(step)
        run.push()
        del run.world.engines.registry["front/web:2-unpushed"]
        run.take(look)
        assert running_releases(run) == {"1-good"}
        run.take(push)
        assert "2-unpushed" in running_releases(run)
