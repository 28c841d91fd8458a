"""Wildcard certificates that hosts share, and the shares of namespaces in the cluster's orders."""

import asyncio

import pytest
from swarm_api.objects_pb2 import Group
from swarm_api.routing_pb2 import Route
from swarm_manager.acme_client.slots import Slots
from swarm_manager.ca.route_certificates import issue
from swarm_manager.core.certificates import needs, orders, shares
from swarm_manager.core.dispatch.routes import SHARED
from swarm_manager.core.state.objects import copy_of

from tests.unit.manager.routed_store import DAY_S, HOST, RoutedStore
from tests.unit.manager.test_route_certificates import OTHER_CA, UNUSED_URL, pem_of, sent, with_account

WILDCARD = "*.example.com"


@pytest.fixture
def store():
    made = RoutedStore()
    made.put(with_account(made.snapshot.cluster))
    return made


async def due(store):
    """Return the hosts that the leader would order now."""
    await store.settle()
    view = store.snapshot
    listed = (view.certificates[key] for key, _ in orders.agenda(view))
    return {needs.host_of(stored) for stored in listed if orders.next_order_s(stored, view.cluster) <= store.wall_s()}


async def attempt(store, host, problem=""):
    await store.settle()
    certificate, cluster, now_s = copy_of(store.certificate(host)), store.snapshot.cluster, int(store.wall_s())
    orders.begin(certificate, cluster, b"key", now_s)
    if problem:
        orders.fail(certificate, problem, now_s, is_outage=False, retry_after_s=0)
    else:
        orders.succeed(certificate, issue(OTHER_CA, host, now_s), now_s)
    store.put(certificate)
    return pem_of(certificate.acme)


async def test_stacks_share_the_wildcard_of_the_settings_and_its_renewals(store):
    cluster = copy_of(store.snapshot.cluster)
    cluster.acme.config.wildcards.append(WILDCARD)
    store.put(cluster)
    store.route(HOST, name="shop_web")
    store.route("wiki.example.com", name="wiki_web")
    for _ in range(2):
        assert await due(store) == {WILDCARD}
        pem = await attempt(store, WILDCARD)
        assert await sent(store) == {HOST: pem, "wiki.example.com": pem}
        assert store.status().judgement.state == "valid"
        await store.renew(HOST)


async def test_a_wildcard_covers_one_label_and_overrides_no_choice(store):
    store.route(WILDCARD, "example.com", "a.b.example.com", name="shop_web")
    store.route(HOST, name="shop_api", cluster_certificate=True)
    await attempt(store, WILDCARD)
    assert await due(store) == {"example.com", "a.b.example.com"}
    assert store.status().origin == "cluster"


@pytest.mark.parametrize("cause", ["age", "compromise"])
async def test_a_host_keeps_the_certificate_of_a_removed_wildcard_until_it_is_due(store, cause):
    store.route(WILDCARD, HOST)
    pem = await attempt(store, WILDCARD)
    await store.settle()
    store.route(HOST)
    assert not await due(store)
    if cause == "age":
        store.advance(61 * DAY_S)
    else:
        store.change_cluster(route_key_generation=1)
    assert await due(store) == {HOST}
    assert await sent(store) == {HOST: pem}


async def test_a_host_orders_its_own_before_a_failing_wildcard_ends(store):
    store.route(WILDCARD, HOST)
    await attempt(store, WILDCARD, "No hook.")
    assert HOST in await due(store)
    await attempt(store, WILDCARD)
    store.advance(61 * DAY_S)
    await attempt(store, WILDCARD, "No hook.")
    assert HOST not in await due(store)
    assert (store.status().judgement.state, store.status().remedy.target) == ("not renewed", WILDCARD)
    assert r"route renew \*.example.com'" in store.status().remedy.cli
    store.advance(16 * DAY_S)
    assert HOST in await due(store)
    own = await attempt(store, HOST)
    assert (await sent(store))[HOST] == own


def test_the_proxies_learn_for_which_hosts_nothing_is_ordered(store):
    store.route(HOST, "wiki.lan", name="shop_web")
    store.route(HOST, "mail.example.com", name="shop_mail", schemes=Route.SCHEMES_HTTP)
    (item,) = SHARED["proxy"].items(store.snapshot)
    assert not item.proxy.hosts_without_acme
    cluster = copy_of(store.snapshot.cluster)
    cluster.acme.thumbprint = "thumb"
    store.put(cluster)
    (item,) = SHARED["proxy"].items(store.snapshot)
    assert item.proxy.hosts_without_acme == ["mail.example.com", "wiki.lan"]


def spend_all(store, namespace, directory=UNUSED_URL, domain="example.com"):
    """Store a certificate for as many new names as the namespace may order, and return their number."""
    now_s = int(store.wall_s())
    for count in range(1000):
        certificate = needs.blank_certificate(f"{namespace}{count}.{domain}")
        certificate.namespace = namespace
        if shares.reason_to_wait(store.snapshot, certificate, directory, now_s):
            return count
        certificate.order.directory = directory
        certificate.order.attempts_s.append(now_s)
        certificate.order.first_issued_s = now_s
        store.put(certificate)
    raise AssertionError("there is no limit")


def test_each_namespace_leaves_half_of_the_orders(store):
    assert [spend_all(store, name) for name in "abc"] == [125, 63, 31]
    store.advance(orders.ORDER_WINDOW_S + 1)
    assert spend_all(store, "a") == 125


def test_a_team_leaves_half_of_the_new_names_of_a_shared_domain(store):
    roles = [{"role": "deployer", "namespace": "a"}]
    store.put(Group(id="g", spec={"annotations": {"name": "g"}, "roles": roles}), needs.blank_certificate("x.co.uk"))
    assert spend_all(store, "a", shares.LETS_ENCRYPT, "x.co.uk") == 25
    assert spend_all(store, "a", shares.LETS_ENCRYPT, "own.co.uk") == 100


def test_a_team_has_one_share_for_all_of_its_stacks():
    names = ["shop_2_web", "team_a_x", "team_b", "blog_web"]
    paying = [shares.paying_namespace(name, {"shop", "shop_2", "team_a", "team_b"}) for name in names]
    assert paying == ["shop", "team_a", "team_b", "blog"]


async def test_a_failure_counts_after_a_renewal_and_a_removal(store):
    store.route(HOST, name="shop_web")
    await attempt(store, HOST, "Refused.")
    await store.renew()
    store.route(name="shop_web")
    await store.settle()
    assert (store.certificate().namespace, len(store.certificate().order.attempts_s)) == ("shop", 1)


async def test_a_backlog_that_hangs_leaves_a_slot_to_others():
    slots, started, other_has_run = Slots(total=4, per_namespace=3), [], asyncio.Event()

    async def work(namespace):
        async with slots.take(namespace):
            started.append(namespace)
            if namespace == "b":
                other_has_run.set()
            await other_has_run.wait()

    await asyncio.wait_for(asyncio.gather(*map(work, "a" * 20 + "b")), 30)
    assert started.index("b") == 3
