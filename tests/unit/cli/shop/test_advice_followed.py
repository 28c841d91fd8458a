"""A user who does what a message says arrives: after a failed deploy, a lost node, and a refusal."""

from contextlib import aclosing

import grpc
import pytest
from swarm_api.kinds import USER
from swarm_manager.core.access.subjects import grants_of
from swarm_manager.rpc import auth
from swarm_manager.rpc.authorization import admits
from swarm_manager.rpc.status import StatusError

from tests.unit.cli.shop.advice import commands_in, faults_of
from tests.unit.cli.shop.running import DATA_NODE, DEPLOYER, HEALTHY, NODE_DOWN, VIEWER
from tests.unit.manager.in_process_manager import RULES
from tests.unit.overview_reader import OverviewReader
from tests.unit.served_cluster import in_background, on_loop

pytestmark = [pytest.mark.long, pytest.mark.rest]


def read_problems(shop):
    """Return the problems that the page and alerts show the deployer."""

    async def read():
        page = OverviewReader()
        stream = shop.cluster.door.stream(auth.Caller(auth.USER, DEPLOYER), "/swarm.v1.Overview/WatchOverview", b"")
        async with aclosing(stream):
            while page.apply(await anext(stream)).more:
                pass
        return page.problems

    return in_background(read()).result()


def only_card(shop):
    """Return the one problem without a cause. The fake nodes all differ from their records."""
    problems = (problem for problem in read_problems(shop) if problem.kind != "machine_changed")
    (card,) = (problem for problem in problems if not problem.cause_id)
    return card


def problems_on_the_page(shop, subject):
    problems = read_problems(shop)
    return "\n".join(f"{problem.reason} {problem.remedy.cli}" for problem in problems if subject in problem.title)


@pytest.mark.parametrize("face", ["up", "page"])
@pytest.mark.parametrize("broken", ["shop_migrate", "shop_web"])
def test_the_advice_after_a_failed_deploy_leads_back_to_the_old_release(shop_in, broken, face):
    shop = shop_in(HEALTHY)
    old = shop.images_of("shop_web")
    failed = shop.release(breaks=broken)
    assert failed.code == 1
    card = only_card(shop)
    assert card.title == f"The update of {broken} has failed"
    assert card.impact == "Visitors of https://shop.localhost still get the earlier version."
    if broken == "shop_migrate":
        assert "No task serves" not in card.reason
        assert "Now serving: the earlier version of shop_web." in failed.err
        assert "Blocked, because shop_migrate has failed" in " ".join(shop.must("service ls").out.split())
        for listing in ("ps", "stack ps shop", "service ps shop_web"):
            assert "shop_web: Blocked, because shop_migrate has failed" in shop.must(listing).err
    said = failed.err if face == "up" else problems_on_the_page(shop, f"update of {broken}")
    first = next(line for line in commands_in(said) if line.split()[1] not in ("ps", "logs"))
    shop.must(first, DEPLOYER)
    shop.cluster.run(600)
    assert shop.images_of("shop_web") == old
    for service in ("shop_web", "shop_migrate", "shop_report"):
        assert shop.cluster.service(service).spec.task.container.image_pin == old[0]
    assert problems_on_the_page(shop, "shop_") == ""


@pytest.mark.parametrize("is_removed", [False, True], ids=["down", "removed"])
@pytest.mark.parametrize("face", ["service ps --no-trunc", "service restart --timeout 0.1", "page"])
def test_the_advice_for_a_lost_node_restores_the_backups(shop_in, face, is_removed):
    shop = shop_in(NODE_DOWN)
    if is_removed:
        shop.must(f"node rm {DATA_NODE}")
    for service in ("shop_db", "shop_receipts"):
        if face == "page":
            said = problems_on_the_page(shop, f"{service}.1")
        else:
            done = shop.run(f"{face} {service}", DEPLOYER)
            said = done.out + done.err
        restore_as_advised(shop, said, service)


def test_the_problem_of_a_lost_node_itself_names_the_restore(shop_in):
    shop = shop_in(NODE_DOWN)
    card = only_card(shop)
    shop.must(commands_in(card.remedy.cli)[0] + " --yes", DEPLOYER)
    shop.cluster.run(120)
    assert shop.cluster.running("shop_db")
    assert shop.cluster.running("shop_receipts")


@pytest.mark.parametrize(
    "line",
    ["volume backup shop_data new.backup", "volume move shop_data n3", "volume rm shop_data", "backups run shop_data"],
)
def test_a_command_that_needs_the_lost_data_names_their_backup(shop_in, line):
    shop = shop_in(NODE_DOWN)
    restore_as_advised(shop, shop.run(line, DEPLOYER).err, "shop_db")


def restore_as_advised(shop, said, service):
    first = commands_in(said)[0]
    assert first.startswith("backups restore"), said
    assert "Restored" in shop.must(f"{first} --yes", DEPLOYER).out
    assert [task.node_id for task in shop.cluster.running(service)] in (["n1"], ["n3"])


def test_the_advice_names_the_replica_whose_data_are_lost(shop_in):
    shop = shop_in(HEALTHY)
    shop.must("service update --label-add swarm.per-replica=true --replicas 2 shop_db")
    on_loop(shop.write_data)
    shop.must("backups run")
    shop.get_into(NODE_DOWN)
    first = commands_in(shop.must("ps --no-trunc db").out)[0]
    shop.must(f"{first} --yes")
    assert {task.node_id for task in shop.cluster.running("shop_db")} == {"n1", "n3"}


def test_a_backup_whose_target_is_gone_is_not_advised(shop_in):
    shop = shop_in(NODE_DOWN)
    shop.must("backup-target rm --force offsite")
    assert commands_in(shop.must("ps --no-trunc db").out)[0].startswith("volume restore")


@pytest.mark.parametrize(
    "line",
    [
        "backups run",
        "backups run shop_data",
        "backups restore --yes /srv/shop/receipts",
        "backups test",
        "volume move shop_data n3",
        "volume rm shop_spare",
        "volume restore --node n3 shop_copy data.backup",
        "registry login other.test -u ann --password-stdin --namespace shop",
        "up --build",
        "scale web=3",
        "stack rollback shop",
        "exec web ls",
        "run web ls",
        "down",
    ],
)
def test_the_advised_role_is_enough_and_keeps_to_the_namespace(shop_in, line):
    shop = shop_in(HEALTHY)
    (advice,) = set(commands_in(shop.run(line, VIEWER).err))
    shop.must(advice)
    shop.must(line, VIEWER)
    assert {binding.namespace for binding in shop.cluster.get(USER, VIEWER).spec.roles} == {"shop"}
    assert shop.run("secret rm blog_secret", VIEWER).code == 1


def test_advice_keeps_to_a_namespace_within_another(shop_in):
    shop = shop_in(HEALTHY)
    shop.must("user create eve --role viewer --namespace shop_eu")
    line = "service create -d --name shop_eu_cache --cap-add SYS_ADMIN redis:7"
    for _ in ("the role", "the policy"):
        said = shop.run(line, "eve").err
        assert list(faults_of(said, "shop_eu")) == []
        shop.must(*commands_in(said))
    shop.must(line, "eve")


def test_a_viewer_of_the_cluster_is_advised_only_the_namespace_in_question(shop_in):
    shop = shop_in(HEALTHY)
    shop.must("user create eve --role viewer")
    said = shop.run("backups run shop_data", "eve").err
    assert commands_in(said) == ["user update eve --role-add deployer --namespace shop"]


@pytest.mark.parametrize("name", ["", "busybox", "busybox:local", "*", "/srv/data", "blog_web"])
def test_no_rpc_advises_a_role_beyond_the_namespace(shop_in, name):
    """The page, the JSON API and Docker's API pass on these refusals."""
    shop = shop_in(HEALTHY)
    allowed = grants_of(shop.cluster.snapshot, shop.cluster.get(USER, VIEWER))
    for path, rule in RULES.items():
        if rule.request_streams or rule.response_streams or admits(rule, allowed):
            continue
        fields = (field for field in rule.request_type.DESCRIPTOR.fields if field.name in ("id", "name", "volume"))
        request = rule.request_type(**{field.name: name for field in fields if field.type == field.TYPE_STRING})
        call = shop.cluster.door.handle(auth.Caller(auth.USER, VIEWER), path, request.SerializeToString())
        with pytest.raises(StatusError) as refused:
            in_background(call).result()
        assert refused.value.code == grpc.StatusCode.PERMISSION_DENIED, path
        assert list(faults_of(str(refused.value), "shop")) == [], path
