"""The commands of an ordinary day: `status`, `rollback`, and the help that leads to them."""

import json
import re

import pytest
from swarm_api.kinds import STACK
from swarm_cli import main
from swarm_manager.core.orchestrate.verdicts.stack_outcome import judged
from swarm_manager.core.state.objects import copy_of

from tests.unit.cli.shop.advice import parse
from tests.unit.cli.shop.running import ADMIN, DATA_NODE, DEPLOYER, FAILED_DEPLOY, HEALTHY, NODE_DOWN

pytestmark = pytest.mark.long

SCREEN_COLUMNS, SCREEN_LINES = 80, 24


def test_status_of_a_healthy_shop_names_its_parts_and_no_problem(shop_in):
    shop = shop_in(HEALTHY)
    assert shop.run("status").code == 6, "the addresses of these nodes differ from their records"
    for node in ("n1", "n2", "n3"):
        shop.must(f"node update --accept {node}")
    done = shop.run("status", DEPLOYER)
    assert done.code == 0
    assert re.search(r"^Stacks +running: shop$", done.out, re.MULTILINE)
    assert re.search(r"^Backups +ok: .*shop_data", done.out, re.MULTILINE)
    assert done.out.endswith("No problems.\n")


def test_status_after_the_loss_of_a_node_fits_a_screen_and_fails(shop_in):
    shop = shop_in(NODE_DOWN)
    shop.must("node update --accept n1")
    shop.must("node update --accept n3")
    done = shop.run("status", ADMIN)
    assert done.code == 5
    assert re.search(rf"^Nodes +down: {DATA_NODE}; ready: n1, n3$", done.out, re.MULTILINE)
    assert f"Problem: Node {DATA_NODE} is down" in done.out
    assert "No problems" not in done.out
    assert len(done.out.splitlines()) < SCREEN_LINES


def test_status_as_json_has_the_same_problems_and_exit_code(shop_in):
    shop = shop_in(FAILED_DEPLOY)
    as_text, as_json = shop.run("status"), shop.run("status --format json")
    causes = [problem["title"] for problem in json.loads(as_json.out)["problems"] if not problem["cause_id"]]
    assert causes
    assert re.findall(r"^(?:Problem|Warning): (.*)", as_text.out, re.MULTILINE) == causes
    assert as_json.code == as_text.code == 5


def test_rollback_takes_the_project_back_to_the_release_that_worked(shop_in):
    shop = shop_in(HEALTHY)
    old = shop.images_of("shop_web")
    assert shop.release(breaks="shop_migrate").code == 1
    shop.must("rollback", DEPLOYER)
    shop.cluster.run(600)
    for service in ("shop_web", "shop_migrate"):
        assert shop.cluster.service(service).spec.task.container.image_pin == old[0]


def test_a_second_rollback_goes_further_back(shop_in):
    shop = shop_in(HEALTHY)
    second = shop.images_of("shop_web")
    assert shop.release().code == 0
    third = shop.images_of("shop_web")
    shop.must("rollback")
    assert shop.images_of("shop_web") == second
    assert "undoes it" in shop.run("stack rollback --dry-run").err
    shop.must("rollback")
    assert shop.images_of("shop_web") not in (second, third)
    assert "no earlier revision that worked" in shop.run("rollback").err


def test_rollback_undoes_a_change_by_hand_and_keeps_the_latest_revision(shop_in):
    shop = shop_in(HEALTHY)
    latest = shop.images_of("shop_web")
    stack = copy_of(shop.cluster.get(STACK, "shop"))  # the shop runs no loop that records outcomes
    stack.history[0].CopyFrom(judged(shop.cluster.snapshot, stack, stack.history[0], shop.cluster.core.now_ns))
    shop.cluster.put(stack)
    shop.must("service update --env-add BY=hand shop_web")
    assert "past the latest one" in shop.run("stack rollback --dry-run").err
    shop.must("rollback")
    assert shop.images_of("shop_web") == latest
    assert "BY=hand" not in shop.cluster.service("shop_web").spec.task.container.env


def test_rollback_with_the_name_of_a_service_changes_nothing(shop_in):
    shop = shop_in(HEALTHY)
    before = shop.state()
    done = shop.run("rollback web")
    assert done.code == 2
    assert "'swarm-cli service rollback SERVICE'" in done.err
    assert shop.state() == before


def test_the_short_help_fits_a_screen_and_names_real_commands(swarm):
    lines = swarm("--help").out.splitlines()
    assert len(lines) < SCREEN_LINES
    assert max(map(len, lines)) <= SCREEN_COLUMNS
    names = [line.strip().partition("  ")[0] for line in lines if line.startswith("  ")]
    assert {"up", "status", "rollback"} <= set(names)
    assert [parse(name).name for name in names] == names


def test_help_has_every_command_and_explains_each(swarm):
    listed = re.findall(r"^  ([a-z][a-z-]*)  ", swarm("help").out, re.MULTILINE)
    assert sorted(listed) == sorted(main.ENTRIES)
    assert swarm("help", "backups", "target", "add").out == swarm("backups", "target", "add", "--help").out
    assert "did you mean 'status'" in swarm("help", "statuss").err


@pytest.mark.parametrize("name", ["pg_data", "."])
def test_restore_of_a_volume_points_to_the_right_command_before_it_asks(swarm, name):
    done = swarm("restore", name)
    assert done.code == 2
    assert f"'swarm-cli backups restore {name}'" in done.err
    assert "passphrase" not in done.err
