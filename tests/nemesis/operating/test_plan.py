"""A seed is a plan."""

from tests.nemesis.operating.plan import OUTAGES, Kind, Procedure, Role, plan
from tests.nemesis.operating.procedures import Operator

SEEDS = range(40)


def test_a_seed_is_a_plan() -> None:
    assert plan(1) == plan(1)
    assert plan(1) != plan(5)


def test_every_plan_has_all_procedures() -> None:
    for seed in SEEDS:
        assert {step.procedure for step in plan(seed)} == set(Procedure)


def test_the_operator_knows_every_procedure() -> None:
    assert [procedure for procedure in Procedure if not hasattr(Operator, procedure)] == []


def test_a_lone_manager_only_restarts_or_grows_and_no_run_ends_with_one() -> None:
    for seed in SEEDS:
        is_alone = True
        for step in plan(seed):
            if is_alone:
                assert step.procedure in (Procedure.RESTART, Procedure.GROW)
                assert step.subject == Role.FIRST
                is_alone = step.procedure == Procedure.RESTART
            else:
                assert step.procedure != Procedure.GROW
                is_alone = step.procedure in (Procedure.RECOVER, Procedure.RESTORE)
        assert not is_alone


def test_most_plans_begin_with_the_return_of_the_first_manager_in_either_way() -> None:
    openings = [[str(step) for step in plan(seed)[:3]] for seed in SEEDS]
    for way in ("demote", "repair"):
        assert openings.count(["restart (first)", "grow (first)", f"{way} (first)"]) >= len(SEEDS) // 4


def test_every_procedure_meets_every_kind_of_fault_at_its_first_command() -> None:
    steps = [step for seed in SEEDS for step in plan(seed) if step.procedure not in OUTAGES]
    met = {(step.procedure, step.faults[0].kind) for step in steps if step.faults[0]}
    assert met == {(step.procedure, kind) for step in steps for kind in Kind}
