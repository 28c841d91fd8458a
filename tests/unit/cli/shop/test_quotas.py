"""The shop under a quota, and in a cluster whose state is full."""

from pathlib import Path

import pytest
from swarm_api.kinds import name_of
from swarm_manager.core.invariants import index_drift

from tests.unit.cli.shop.advice import commands_in
from tests.unit.cli.shop.running import DEPLOYER, HEALTHY, NODE_DOWN
from tests.unit.cli.shop.test_advice_followed import problems_on_the_page

pytestmark = [pytest.mark.long, pytest.mark.rest]


def fill_the_state(shop):
    Path("large").write_text("x" * 400_000)
    for number in range(3):
        shop.must(f"config create blog_{number} large")
    shop.must("cluster update --max-state-size 1m")


def refusal(shop, line):
    before = shop.state()
    done = shop.run(line, DEPLOYER)
    assert done.code != 0, line
    assert shop.state() == before
    return done.err


def memory_limits(shop):
    return [task.spec.resources.limits.memory_bytes >> 20 for task in shop.cluster.running("shop_web")]


def test_a_full_cluster_can_be_operated(shop_in):
    shop = shop_in(NODE_DOWN)
    shop.must("service scale -d shop_web=3")
    fill_the_state(shop)
    shop.must("cluster update --namespace shop --max-services 1 --max-replicas 1 --max-memory 9m")
    shop.must("backups restore --yes shop_data")
    for line in (
        "backups run shop_data",
        "stack deploy -d -c compose.yaml shop",
        "service scale -d shop_web=1",
        "service rollback -d shop_web",
        "service update -d --force shop_web",
        "service restart -d shop_web shop_report",
        "stack rollback -d shop",
        "token create --user dora",
        "node update --availability drain n3",
        "node activate n3",
        "stop -d",
        "config rm shop_spare",
        "down -d",
    ):
        shop.must(line)
    assert index_drift(shop.cluster.snapshot) == []


def test_the_warning_names_what_takes_the_room_and_its_advice_helps(shop_in):
    shop = shop_in(HEALTHY)
    fill_the_state(shop)
    shop.must("cluster update --namespace blog --max-services 1")
    said = shop.must("info").out
    assert "1.15 MiB in namespace blog" in said
    assert "namespace /" not in said  # the record of a folder is named by its path
    for limited in (shop.must("info", DEPLOYER).out, problems_on_the_page(shop, "The state")):
        assert "in namespace shop" in limited
        assert "blog" not in limited
    assert "blog" not in shop.must("cluster inspect", DEPLOYER).out
    for line in ("scale web=3", "secret create shop_new text", "volume create shop_new", "network create shop_new"):
        assert "over its limit" in refusal(shop, line)
    shop.must(next(line for line in commands_in(said) if "state" in line))
    assert problems_on_the_page(shop, "The state") == ""
    shop.must("scale web=3", DEPLOYER)


def test_a_stack_is_refused_whole_and_the_advice_admits_it(shop_in):
    shop = shop_in(HEALTHY)
    shop.must("cluster update --namespace shop --max-services 5 --max-replicas 6")
    file = Path("compose.yaml")
    file.write_text(
        file.read_text().replace("services:\n", "services:\n  agent: {image: 'nginx:1.27', deploy: {mode: global}}\n")
    )
    assert "6 services" in refusal(shop, "run web true")
    for line in ("up --dry-run", "up"):
        said = refusal(shop, line)
        assert "6 services (1 more, at most 5) and 9 replicas (3 more, at most 6)" in said
    [advice] = commands_in(said)
    refusal(shop, advice)
    shop.must(advice)
    shop.must("up", DEPLOYER)
    assert "9 of 9" in shop.must("info", DEPLOYER).out


def test_the_default_memory_limit_comes_with_the_next_release(shop_in):
    shop = shop_in(HEALTHY)
    shop.must("cluster update --namespace shop --max-memory 1g")
    assert "need a memory limit" in refusal(shop, "scale web=3")
    for old, default in ((0, 64), (64, 128)):
        shop.must(f"cluster update --namespace shop --default-memory-limit {default}m")
        specs = {name_of(service): service.spec for service in shop.cluster.snapshot.services.values()}
        shop.must("up", DEPLOYER)
        assert all(shop.cluster.service(name).spec == spec for name, spec in specs.items())
        assert memory_limits(shop) == [old, old]
        assert shop.release().code == 0
        assert memory_limits(shop) == [default, default]
    assert "--max-memory 1152m" in refusal(shop, "scale web=7")
    shop.must("stack rollback shop", DEPLOYER)
    assert memory_limits(shop) == [64, 64]


def test_a_rollback_brings_a_removed_service_back_without_a_newer_default(shop_in):
    shop = shop_in(HEALTHY)
    shop.must("service rm shop_web")
    shop.must("cluster update --namespace shop --default-memory-limit 8m")
    shop.must("stack rollback shop", DEPLOYER)
    assert memory_limits(shop) == [0, 0]


def test_overlapping_runs_of_a_job_end_at_the_quota(shop_in):
    shop = shop_in(HEALTHY)
    shop.must("cluster update --namespace blog --max-replicas 2")
    flags = "--mode replicated-job --schedule '* * * * *' --concurrency allow --constraint node.id==none"
    shop.must(f"service create -d --name blog_job {flags} nginx:1.27")
    shop.cluster.run(300)
    job = shop.cluster.service("blog_job")
    assert len(shop.cluster.snapshot.tasks_of_service(job.id)) == 2
    assert "quota" in job.schedule_status.runs[0].message
    assert "3 replicas" in shop.run("service restart -d blog_job").err


@pytest.mark.parametrize("unfinished", ["--canary 1", "--update-order start-first --constraint-add node.id==none"])
def test_the_old_memory_limit_counts_until_its_update_is_over(shop_in, unfinished):
    shop = shop_in(HEALTHY)
    shop.must("service update -d --limit-memory 512m shop_web")
    shop.cluster.run(30)
    shop.must("cluster update --namespace shop --max-memory 1g")
    shop.must(f"service update -d {unfinished} --limit-memory 16m shop_web")
    assert 512 in memory_limits(shop)
    assert "in memory limits" in refusal(shop, "service scale -d shop_web=3")


def test_what_was_stopped_starts_again_in_a_full_cluster(shop_in):
    shop = shop_in(HEALTHY)
    fill_the_state(shop)
    shop.must("cluster update --namespace shop --max-memory 1g")
    for line in ("start", "up"):
        shop.must("stop -d", DEPLOYER)
        shop.must(line, DEPLOYER)
        assert memory_limits(shop) == [0, 0]
    shop.must("service update -d --limit-memory 64m shop_web", DEPLOYER)
