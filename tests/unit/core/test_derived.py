"""What is derived step by step equals what the plain computation gives, for any two views."""

import random

import pytest
from swarm_api.kinds import SERVICE, TASK
from swarm_api.objects_pb2 import Service, Task
from swarm_api.types_pb2 import TASK_STATE_ASSIGNED
from swarm_manager.core.state import trail
from swarm_manager.core.state.derived import Excerpts, Lookup, TasksOf, changed_ids
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.transaction import Transaction

IDS = [f"s{number}" for number in range(12)]


def variables(service: Service) -> list[str]:
    return list(service.spec.task.container.env)


def with_variables(service_id: str, env: list[str]) -> Service:
    return Service(id=service_id, spec={"task": {"container": {"env": env}}})


def change(txn: Transaction, dice: random.Random) -> None:
    service_id = dice.choice(IDS)
    task = Task(id=str(dice.random()), service_id=service_id)
    match dice.randrange(7):
        case 0:
            txn.delete(SERVICE.number, service_id)
        case 1:
            txn.put(TASK.number, task)
        case 2:
            txn.add_tasks({task.id: task})
        case 3:
            txn.delete(TASK.number, min(txn.tasks, default=""))
        case 4 if txn.unassigned:
            task.CopyFrom(txn.tasks[min(txn.unassigned)])
            task.MergeFrom(Task(node_id="n1", status={"state": TASK_STATE_ASSIGNED}))
            txn.assign_tasks({"n1": {task.id: task}})
        case _:
            txn.put(SERVICE.number, with_variables(service_id, dice.sample("abc", dice.randrange(3))))


@pytest.mark.parametrize("kept_steps", [4, trail.KEPT_STEPS])
def test_views_on_any_branch_and_in_any_order_get_the_plain_result(kept_steps, monkeypatch):
    monkeypatch.setattr(trail, "KEPT_STEPS", kept_steps)
    dice, views = random.Random(kept_steps), [Snapshot()]
    lookup, excerpts = Lookup(SERVICE, variables), Excerpts(SERVICE, lambda service: variables(service) or None)
    tasks_of, chosen = TasksOf(), IDS[:3]
    for index in range(500):
        txn = Transaction(dice.choice(views[-4:]))
        change(txn, dice)
        views.append(txn.snapshot(index))
        view, other = dice.choices([txn, *views[-8:], dice.choice(views)], k=2)

        for field in ("services", "tasks_by_service"):
            differing = {key for key in IDS if getattr(view, field).get(key) is not getattr(other, field).get(key)}
            assert changed_ids(other, view, field) == differing
        if index % 100 == 0:
            chosen = dice.sample(IDS, 6)
        assert dict(tasks_of.of(view, chosen)) == {key: view.tasks_of_service(key) for key in chosen}
        plain = {service.id: variables(service) for service in view.services.values() if variables(service)}
        assert dict(excerpts.of(view)) == plain
        assert {service.id for service in lookup.find(view, "a")} == {key for key in plain if "a" in plain[key]}


def test_a_change_that_does_not_matter_leaves_the_same_objects():
    txn, lookup, excerpts = Transaction(Snapshot()), Lookup(SERVICE, variables), Excerpts(SERVICE, variables)
    txn.put(SERVICE.number, with_variables("web", ["a"]))
    index, parts = lookup.ids_by_key(txn), excerpts.of(txn)
    txn.put(SERVICE.number, with_variables("web", ["a"]))
    assert lookup.ids_by_key(txn) is index
    assert excerpts.of(txn) is parts


def test_a_trail_keeps_the_latest_steps_and_does_not_grow():
    steps = [None]
    for _ in range(4 * trail.KEPT_STEPS):
        steps.append(trail.Trail(steps[-1], "services", "web"))
    assert trail.written_between(steps[-trail.KEPT_STEPS], steps[-1], "services") == {"web"}
    assert trail.written_between(steps[-2 * trail.KEPT_STEPS - 1], steps[-1], "services") is None
