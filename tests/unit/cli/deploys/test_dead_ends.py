"""A first `up` that cannot succeed says the cause once, and does not wait for its timeout."""

from pathlib import Path

import pytest
import yaml
from swarm_api.client.waiting import Convergence
from swarm_api.types_pb2 import TASK_STATE_REJECTED
from swarm_cli.render.progress import progress as display
from swarm_manager.core.orchestrate.verdicts.dead_ends import is_at_dead_end
from swarm_worker.engine.registry import _is_final

from tests.unit.cli.deploys.plain_project import DEPLOY_WITHOUT_WAITING
from tests.unit.core import simulated

pytestmark = pytest.mark.long

NO_LOGIN = "registry.test needs a login"


@pytest.fixture(autouse=True)
def _terminal(monkeypatch):
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)


@pytest.fixture
def refusing(monkeypatch):
    """Let the registry refuse the image `web:missing`, which otherwise is only out of reach."""
    plain_report = simulated.report

    def report(*arguments, **named):
        made = plain_report(*arguments, **named)
        if made.status.state == TASK_STATE_REJECTED:
            made.status.err, made.status.image_refused = NO_LOGIN, True
        return made

    monkeypatch.setattr(simulated, "report", report)


def up(project, flags="", seconds=100, command="up", **images):
    services = {name: {"image": f"web:{tag}", "restart": "on-failure"} for name, tag in images.items()}
    Path("compose.yaml").write_text(yaml.safe_dump({"name": "shop", "services": services}))
    return project.do(f"{command} {flags}", seconds)


def is_dead_end(project, since_version=0):
    return is_at_dead_end(project.cluster.snapshot, project.cluster.service("shop_web"), since_version)


def test_a_refused_image_ends_the_wait_with_one_cause(empty, refusing):
    done = up(empty, web="missing", worker="missing")
    assert done.code == 4
    assert f"shop_web, shop_worker cannot start: {NO_LOGIN}" in done.err
    assert done.err.count(NO_LOGIN) == 1


def test_so_does_that_of_a_new_service_in_a_stack_that_runs(empty, refusing):
    assert up(empty, web="1").code == 0
    assert "shop_worker cannot start" in up(empty, web="1", worker="missing").err


def test_a_chosen_timeout_is_waited_for(empty, refusing):
    assert "Not converged within" in up(empty, "--timeout 0.1", web="missing").err


def test_refusals_before_the_write_do_not_count(empty, refusing):
    up(empty, command=DEPLOY_WITHOUT_WAITING, web="missing")
    assert is_dead_end(empty)
    assert not is_dead_end(empty, empty.cluster.snapshot.index)


def test_a_registry_that_is_away_may_come_back(empty):
    up(empty, command=DEPLOY_WITHOUT_WAITING, web="missing")
    assert not is_dead_end(empty)


def test_a_crash_loop_ends_the_wait(empty):
    done = up(empty, web="crash", db="1")
    assert done.code == 4
    assert "shop_web cannot start: exit code 1" in done.err


def test_a_program_may_crash_until_its_database_listens(empty):
    up(empty, command=DEPLOY_WITHOUT_WAITING, web="crash", db="deaf")
    assert not is_dead_end(empty)
    empty.cluster.run(220)
    assert is_dead_end(empty)


@pytest.mark.parametrize(
    ("answer", "is_final"),
    [
        ("pull access denied for app, repository does not exist", True),
        ('failed to resolve reference "r.test/app:1": r.test/app:1: not found', True),
        ("manifest for r.test/app:1 not found: manifest unknown", True),
        ("dial tcp 10.0.0.1:5000: connect: connection refused", False),
        ("toomanyrequests: unauthorized users have a rate limit", False),
        ("received unexpected http status: 503 service unavailable", False),
    ],
)
def test_only_a_clear_no_of_a_registry_is_final(answer, is_final):
    assert _is_final(answer) is is_final


def test_a_log_has_one_line_for_a_pull_and_one_for_a_crash_loop(capsys):
    pull = [(f"task 1 is preparing: fetching its image: {size} MB of 80 MB", "") for size in range(8)]
    steps = ("is restarting", "has just been restarted", "is ready")
    crashes = [(f"task 1 {step}: 12:0{minute} no key", f"12:0{minute} no key") for minute in range(5) for step in steps]
    shown = display(quiet=False, clock=iter(range(0, 10_000, 40)).__next__)
    for reason, failure in (*pull, *crashes):
        shown.show([Convergence("id", "web", False, 1, 0, reason, done=False, latest_failure=failure)])
    assert len(capsys.readouterr().err.splitlines()) == 2
