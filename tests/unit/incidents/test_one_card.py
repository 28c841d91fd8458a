"""Each ordinary incident is one card, and one message for people. Nothing that outlasts it goes untold."""

import pytest
from swarm_api.overview_pb2 import SEVERITY_ERROR, Repair
from swarm_api.specs_pb2 import Permission, RoleBinding
from swarm_api.types_pb2 import TASK_STATE_REJECTED
from swarm_manager.core.access.grants import Grants
from swarm_manager.core.alerts.ledger import alerting_of
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.overview.route_faults import forget_past_outages
from swarm_manager.core.routes.error_rate import ErrorRate
from swarm_manager.core.routes.probes import Probes
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.objects import copy_of

from tests.unit.incidents.pager import Paged


@pytest.fixture
def cluster():
    return Paged()


def with_database(cluster, node="n1"):
    cluster.add("db", node=node, is_site=False)
    cluster.add("shop", needs="db")
    cluster.add("blog", needs="db")


def fail_migration(cluster):
    cluster.add("migrate", is_site=False)
    cluster.add("shop_web", needs="migrate")
    cluster.end_image("migrate:2")
    cluster.update("migrate", image="migrate:2")
    cluster.update("shop_web", image="shop_web:2")
    cluster.watch(100)


def test_a_failed_migration_says_that_the_old_release_serves_and_what_it_blocks(cluster):
    fail_migration(cluster)
    (card,) = cluster.cards()
    assert card.title == "The update of migrate has failed"
    assert card.severity == SEVERITY_ERROR
    assert card.impact == "Visitors of https://shop_web.test still get the earlier version."
    assert card.reason.endswith("Blocked by it: shop_web.")
    assert cluster.phone == [card.title]
    assert card.impact in cluster.last_text
    assert progress(cluster.snapshot, cluster.service("shop_web").id).blocked_by == "migrate"


def test_a_first_migration_that_fails_speaks_for_the_site_that_never_started(cluster):
    cluster.add("migrate", is_site=False, image="bad:1")
    cluster.end_task(cluster.running("migrate")[0])
    cluster.add("shop", needs="migrate")
    cluster.watch(400)
    (card,) = cluster.cards()
    assert card.impact == "Visitors of https://shop.test get errors."
    assert cluster.phone == ["migrate.1 has failed"]


def test_a_card_names_no_service_that_the_user_may_not_see(cluster):
    fail_migration(cluster)
    permission = Permission(verbs=["get"], kinds=["service"])
    (card,) = cluster.cards(Grants([RoleBinding(role="r", namespace="migrate")], {"r": [permission]}))
    assert "shop" not in str(card)


def test_the_old_release_is_not_said_to_serve_once_it_crashes(cluster):
    fail_migration(cluster)
    cluster.crash("shop_web")
    cluster.watch(100)
    assert not any("earlier version" in card.impact for card in cluster.cards())
    assert "Visitors of https://shop_web.test get errors." in cluster.last_text
    assert len(cluster.phone) == 2


def test_an_update_that_waits_for_a_running_migration_is_not_blocked(cluster):
    cluster.add("migrate", is_site=False)
    cluster.add("web", needs="migrate")
    cluster.update("migrate", image="migrate:2")
    cluster.update("web", image="web:2")
    cluster.run(20)
    waiting = progress(cluster.snapshot, cluster.service("web").id)
    assert "migrate" in waiting.waiting_for
    assert not waiting.blocked_by


def test_a_crash_loop_with_a_route(cluster):
    cluster.add("shop")
    cluster.crash("shop")
    cluster.watch(200)
    (card,) = cluster.cards()
    assert card.impact == "Visitors of https://shop.test get errors."
    assert cluster.phone == ["shop.1 does not start"]
    assert cluster.program == ["shop.1 does not start", "https://shop.test is down"]
    cluster.mend("shop")
    cluster.watch(400)
    assert cluster.phone == ["shop.1 does not start", "Resolved: shop.1 does not start"]
    assert len(cluster.program) == 4


def test_an_image_that_several_services_lack(cluster):
    cluster.end_image("app:1", TASK_STATE_REJECTED)
    for name in ("shop", "blog"):
        cluster.add(name, image="app:1")
    cluster.watch(100)
    (card,) = cluster.cards()
    assert card.impact == "Visitors of https://blog.test, https://shop.test get errors."
    assert len(cluster.phone) == 1


def test_a_database_that_is_down_with_its_dependants(cluster):
    with_database(cluster)
    cluster.crash("db", "shop")
    cluster.watch(200)
    (card,) = cluster.cards()
    assert card.impact.startswith("Visitors of https://shop.test get errors. Requests to https://blog.test may fail")
    assert cluster.phone == ["db.1 does not start"]
    cluster.crash("blog")
    cluster.watch(100)
    assert cluster.phone == ["db.1 does not start", "Update: db.1 does not start"]
    assert "https://blog.test, https://shop.test get errors" in cluster.last_text


def test_the_errors_of_a_quiet_site_end_when_its_database_is_back(cluster):
    with_database(cluster)
    cluster.crash("db")
    cluster.run(100)
    (route_id,) = (route.id for route in route_table(cluster.snapshot).of_service(cluster.service("shop").id))
    probes = Probes()
    rate = probes.error_rates[route_id] = ErrorRate()
    rate.add(12, 12, cluster.now.seconds)
    rate.judge(0, cluster.now.seconds)
    forget_past_outages(probes, cluster.snapshot, cluster.now_ns, cluster.now.seconds)
    assert rate.is_high
    cluster.mend("db")
    cluster.run(400)
    forget_past_outages(probes, cluster.snapshot, cluster.now_ns, cluster.now.seconds)
    assert not rate.is_high


def test_a_consequence_that_outlasts_its_cause_is_sent_then(cluster):
    with_database(cluster)
    cluster.crash("db", "shop")
    cluster.watch(100)
    cluster.mend("db")
    cluster.watch(400)
    assert cluster.phone[0] == "db.1 does not start"
    assert sorted(cluster.phone[1:]) == ["Resolved: db.1 does not start", "shop.1 does not start"]
    assert cluster.program.count("shop.1 does not start") == 1


def test_what_failed_before_the_database_stays_an_incident_of_its_own(cluster):
    with_database(cluster)
    cluster.crash("shop")
    cluster.watch(100)
    cluster.crash("db")
    cluster.watch(100)
    assert len(cluster.cards()) == 2


def test_the_silence_of_a_cause_hides_no_consequence(cluster):
    with_database(cluster)
    stored = copy_of(alerting_of(cluster.snapshot))
    stored.silences.add(pattern="db", ends_s=cluster.now.seconds + 999)
    cluster.put(stored)
    cluster.crash("db", "shop")
    cluster.watch(100)
    assert "shop.1 does not start" in cluster.phone


def test_a_dead_node_with_sites(cluster):
    with_database(cluster, "n2")
    cluster.add("wiki", node="n2")
    cluster.lose("n2")
    cluster.crash("shop")
    cluster.watch(200)
    (card,) = cluster.cards()
    assert card.impact.startswith("Visitors of https://shop.test, https://wiki.test get errors.")
    assert cluster.phone == ["Node n2 is down"]
    assert "doctor" not in cluster.last_text


def test_a_full_disk(cluster):
    node = copy_of(cluster.snapshot.nodes["n2"])
    node.description.disk.size_bytes = 100
    node.description.disk.is_full = True
    cluster.put(node)
    cluster.add("shop", node="n2")
    cluster.watch(100)
    (card,) = cluster.cards()
    assert card.impact == "Visitors of https://shop.test get errors."
    assert card.repairs[0].action == Repair.ACTION_FREE_SPACE
    assert cluster.phone == ["The disk of n2 is full"]


@pytest.mark.parametrize("incident", ["migration", "database"])
def test_alerts_that_0_4_has_stored_neither_fire_again_nor_end(incident):
    cluster = Paged()
    if incident == "migration":
        fail_migration(cluster)
    else:
        with_database(cluster)
        cluster.crash("db", "shop")
        cluster.watch(100)
    stored = copy_of(alerting_of(cluster.snapshot))
    for alert in stored.open:
        alert.cause_id = ""
        alert.ClearField("is_held_back")
        alert.is_error = alert.kind != "update_paused"
    cluster.put(stored)
    assert len(stored.open) > 1
    told = list(cluster.phone), list(cluster.program)
    cluster.watch(400)
    assert (cluster.phone, cluster.program) == told
