"""The histories of `scripts/soak twins` are the same for a seed, and its table excuses only what it names."""

from dataclasses import replace
from itertools import pairwise

import pytest
import yaml

from tests.e2e.twins.differences import DIFFERENCES
from tests.e2e.twins.histories import OVERWRITE_FLAGS, Outage, Step, draw
from tests.e2e.twins.projects import Flaw, Owner, Project
from tests.e2e.twins.witnesses import Server, Turn, Witnesses, allowed, explain, is_hopeless, services_in_step

USUAL_STEPS = [step for seed in range(30) for step in draw(seed).steps]

GOOD = Project()
CONF = ("/public/1.html:page 1", "/site.conf:conf 1")
DB = Server("db", "1", ("/own/step-1",), ("/data/step-1",), node="n1")
WEB = Server("web", "1", ("/own/step-1",), project_files=CONF, node="n2")
NEW_DB, NEW_WEB = replace(DB, own_files=()), replace(WEB, own_files=())
MIGRATED = ("began/migration-2", "ended/migration-2")


def seen(*servers, **others):
    witnesses = Witnesses(servers=tuple(sorted(servers)), **others)
    return replace(witnesses, answers=witnesses.due_answers())


def outcomes(step, compose, before=(DB, WEB), struck=""):
    return allowed(Turn(step, seen(*before), struck, client="n1"), compose, DIFFERENCES)


def on(project, command="", **details):
    return Step(project, project, project, command, **details)


def up(project, earlier=GOOD):
    return Step(project, project, earlier, "up -d")


def test_a_seed_decides_its_history():
    assert draw(3) == draw(3)
    assert len({draw(seed).steps for seed in range(30)}) == 30


@pytest.mark.parametrize("episodes", [0, 5])
def test_every_history_meets_the_outages_in_the_same_order(episodes):
    for seed in range(200):
        assert [step.outage for step in draw(seed, episodes).steps if step.outage] == list(Outage)


def test_the_usual_histories_have_every_command_flaw_and_long_one_shot():
    words = {word for step in USUAL_STEPS for word in step.command.split()}
    assert words >= {
        "up",
        "--wait",
        "--force-recreate",
        "restart",
        "stop",
        "start",
        "kill",
        "down",
        "run",
        "exec",
        "cp",
        "scale",
        "--scale",
        "tool",
        *OVERWRITE_FLAGS,
    }
    flaws = {(step.deployed.flaw, step.deployed.awaits_migration) for step in USUAL_STEPS}
    assert flaws >= {(Flaw.MIGRATION, True), (Flaw.MIGRATION, False)}
    assert {flaw for flaw, _ in flaws} == {None, *Flaw}
    held = {(step.command.split()[0], step.outage) for step in USUAL_STEPS if step.is_held}
    assert held >= {(command, outage) for command in ("up", "run") for outage in (Outage.DRAIN, Outage.LEADER)}
    assert any(step.loses_client for step in USUAL_STEPS)
    assert {step.crash for step in USUAL_STEPS} == {"", "db", "web"}


@pytest.mark.parametrize("part", ["has_uploads", "has_worker", "has_pictures", "has_notes", "has_state"])
def test_replicas_meet_every_outage_with_each_thing_that_they_write(part):
    shared = [step for step in USUAL_STEPS if getattr(step.deployed, part) and (step.deployed.replicas or 1) > 1]
    assert {step.outage for step in shared} == {None, *Outage}


def test_the_usual_histories_bring_edits_in_every_way_and_give_every_answer_to_a_conflict():
    assert {step.command.split()[0] for step in USUAL_STEPS if step.brings_edit} == {"up", "restart", "start"}
    assert {step.command.split()[0] for step in USUAL_STEPS if step.meets_conflict} == {"up", "restart"}
    answers = {answer.project.notes_owner for step, answer in pairwise(USUAL_STEPS) if step.meets_conflict}
    assert answers == {None, *Owner}


def test_only_a_folder_of_the_cluster_lags_after_up():
    lagging = [step for step in USUAL_STEPS if step.deploys and step.unsent]
    assert {step.deployed.notes_owner for step in lagging} == {Owner.CLUSTER}
    assert {path.partition("/")[0] for step in lagging for path, _ in step.unsent} == {"notes"}


def test_files_are_plain_unless_a_conflict_has_asked_for_a_key():
    for seed in range(30):
        for step in draw(seed).steps:
            text = step.project.compose_file("name", "recorder")
            assert "x-" not in text
            assert not any("deploy" in service for service in yaml.safe_load(text)["services"].values())
            if step.meets_conflict:
                break


def test_a_description_has_the_edits_and_commands_up_to_a_step():
    history = replace(draw(0), steps=(up(GOOD), up(replace(GOOD, release=2)), on(GOOD, "down")))
    assert history.describe(2).splitlines()[1:] == ["   1. compose up -d", "   2. edit release=2; compose up -d"]


@pytest.mark.parametrize(
    "step",
    [
        on(GOOD, "restart"),
        on(GOOD, "start"),
        on(GOOD, outage=Outage.LEADER),
        on(GOOD, "up -d", outage=Outage.LEADER),
        on(GOOD, "run -d web true", outage=Outage.LEADER),
        on(replace(GOOD, web_restart="always"), crash="web"),
        on(replace(GOOD, web_restart="always", db_restart="always"), outage=Outage.REBOOT),
        up(replace(GOOD, release=2)),
        up(replace(GOOD, setting=2)),
        up(replace(GOOD, release=2, flaw=Flaw.MIGRATION, awaits_migration=False)),
    ],
)
def test_an_everyday_step_may_not_differ_at_all(step):
    for compose in (seen(DB, WEB), seen(NEW_DB, one_shots=MIGRATED, failed=True)):
        assert outcomes(step, compose, struck="n1") == {compose: ()}


def test_a_crashing_release_must_fail_and_leave_the_earlier_one():
    found = outcomes(up(replace(GOOD, release=2, flaw=Flaw.CRASHES)), seen(DB), before=(DB, WEB, WEB))
    assert set(found) == {seen(DB, WEB, WEB, failed=True), seen(DB, WEB, NEW_WEB, failed=True)}


def test_a_release_that_has_written_to_its_data_must_not_fall_back():
    assert set(outcomes(up(replace(GOOD, release=2, flaw=Flaw.CONVERTS)), seen(DB))) == {seen(DB, failed=True)}


def test_a_failed_migration_must_run_once_and_leave_the_earlier_container():
    compose = seen(DB, failed=True, one_shots=MIGRATED)
    found = outcomes(up(replace(GOOD, release=2, flaw=Flaw.MIGRATION)), compose)
    assert set(found) == {seen(DB, WEB, failed=True, one_shots=MIGRATED)}


def test_only_a_return_to_the_release_that_serves_may_keep_its_container():
    bad = replace(GOOD, release=2, flaw=Flaw.CRASHES)
    assert set(outcomes(up(GOOD, bad), seen(DB, NEW_WEB))) == {seen(DB, NEW_WEB), seen(DB, WEB)}
    third = seen(DB, replace(NEW_WEB, release="3"))
    assert set(outcomes(up(replace(GOOD, release=3), bad), third)) == {third}


@pytest.mark.parametrize(
    ("step", "compose"), [(on(GOOD, crash="web"), seen(DB)), (on(GOOD, outage=Outage.REBOOT), seen())]
)
def test_a_server_without_a_policy_must_return_with_its_files(step, compose):
    assert set(outcomes(step, compose)) == {seen(DB, WEB)}


def test_an_edit_must_come_in_a_new_container_and_not_before_it_is_sent():
    web = replace(WEB, project_files=("/public/2.html:page 2", "/site.conf:conf 2"))
    unsent = (("public/1.html", "page 1"), ("public/2.html", None), ("site.conf", "conf 1"))
    assert set(outcomes(on(GOOD, "restart db", unsent=unsent), seen(DB, web))) == {seen(DB, WEB)}
    brought = outcomes(on(GOOD, "restart web", brings_edit=True), seen(DB, web))
    assert set(brought) == {seen(DB, replace(web, own_files=()))}


def test_a_conflict_must_fail_before_any_migration_or_new_container():
    compose = seen(DB, replace(NEW_WEB, release="2"), one_shots=MIGRATED)
    assert set(outcomes(on(GOOD, "up -d", meets_conflict=True), compose)) == {seen(DB, WEB, failed=True)}


@pytest.mark.parametrize("step", [on(GOOD, "scale web=2"), on(GOOD, "restart", brings_edit=True)])
def test_no_row_excuses_a_replica_that_lacks_a_mark_or_a_checkout_that_lacks_a_dump(step):
    web = replace(WEB, volume_files=("/data/step-1-web:kept",), project_files=("/notes/step-1-web:kept",))
    (outcome,) = outcomes(step, seen(DB, web, web, dumps=("latest:command-2",)))
    assert [replace(server, own_files=web.own_files) for server in outcome.of("web")] == [web, web]
    assert outcome.dumps == ("latest:command-2",)


def test_a_drain_costs_only_the_files_outside_mounts_on_that_node():
    before = (DB, WEB, replace(WEB, node="n1"))
    found = outcomes(on(GOOD, outage=Outage.DRAIN), seen(*before), before, struck="n1")
    assert set(found) == {seen(NEW_DB, WEB, NEW_WEB)}


def test_a_run_that_loses_its_own_manager_must_end_and_must_not_report_success():
    step, compose = on(GOOD, "run web migrate", outage=Outage.LEADER), seen(DB, WEB, one_shots=MIGRATED)
    assert set(outcomes(step, compose, struck="n1")) == {replace(compose, failed=True)}
    assert set(outcomes(step, compose, struck="n2")) == {compose}


def test_an_explanation_names_what_differs_and_the_rows_that_applied():
    found = outcomes(on(GOOD, crash="web"), seen(DB))
    text = explain(seen(DB, WEB, one_shots=("began/migration-1",)), found)
    (reason,) = found[seen(DB, WEB)]
    assert text.split() == f"allowing for: {reason} one_shots wanted: none found: began/migration-1".split()


def test_a_wait_goes_on_only_while_it_may_help():
    wanted = [seen(DB, WEB, one_shots=MIGRATED)]
    assert not is_hopeless(seen(one_shots=MIGRATED[:1]), wanted)
    assert is_hopeless(seen(one_shots=MIGRATED[:1] * 2), wanted)
    assert is_hopeless(seen(failed=True), wanted)


def test_only_services_with_the_same_replicas_get_the_same_files():
    assert services_in_step(seen(DB, WEB), seen(NEW_DB, WEB, WEB)) == {"db"}
