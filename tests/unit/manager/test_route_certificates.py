"""The certificates of routes that need no ACME CA, the rules of orders, and who gets to see keys."""

import time
from ipaddress import ip_address

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, NoEncryption, PrivateFormat
from cryptography.x509.verification import PolicyBuilder, Store
from swarm_api.addresses import is_ip
from swarm_api.certificates_pb2 import GetRouteCaRequest, SetAcmeRequest
from swarm_api.control_pb2 import RemoveCompromisedNodeRequest, WatchRequest
from swarm_api.ids import new_id
from swarm_api.objects_pb2 import Cluster, Secret
from swarm_api.route_certificates_pb2 import AcmeConfig, Certificate, CertifiedKey
from swarm_api.routing_pb2 import Route
from swarm_api.security.identity import load_certificate, load_key
from swarm_manager.ca.route_certificates import create_route_ca, issue, new_key_pem
from swarm_manager.control.compromised_nodes import CompromisedNodeRpcs
from swarm_manager.control.watch import WatchRpcs
from swarm_manager.core.certificates import needs, orders
from swarm_manager.core.dispatch.routes import SHARED
from swarm_manager.core.state import codec
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import BadRequestError, NotFoundError, RefusedError
from swarm_manager.store.change_sets import ChangeSetBuilder

from tests.unit.manager.routed_store import DAY_S, HOST, RoutedStore
from tests.unit.manager.stores import node

OTHER_CA = create_route_ca(time.time())
OWN = issue(OTHER_CA, "*.example.com", time.time())
UNUSED_URL = "https://127.0.0.1:0/dir"


@pytest.fixture
def store() -> RoutedStore:
    return RoutedStore()


def pem_of(key: CertifiedKey) -> bytes:
    return key.chain_pem + key.key_pem


async def sent(store: RoutedStore) -> dict[str, bytes]:
    """Return what routing nodes get for each host, once the keeper is done."""
    await store.settle()
    return {item.certificate.hosts[0]: item.certificate.pem for item in SHARED["certificate"].items(store.snapshot)}


def set_secret(store: RoutedStore, data: bytes) -> None:
    changes = ChangeSetBuilder()
    for old in store.snapshot.secrets.values():
        changes.delete(old)
    changes.create(Secret(id=new_id(), spec={"annotations": {"name": "tls"}, "data": data}))
    store.apply(changes.change_set)


@pytest.mark.parametrize("host", [HOST, "*.apps.lan", "nas", "10.0.0.7", f"{'a' * 63}.internal"])
async def test_a_host_gets_a_certificate_of_the_printed_root(store: RoutedStore, host: str) -> None:
    root = (await store.rpcs.GetRouteCa(GetRouteCaRequest())).certificate_pem
    store.route(host)
    name = x509.IPAddress(ip_address(host)) if is_ip(host) else x509.DNSName(host.replace("*", "any"))
    verifier = PolicyBuilder().store(Store([load_certificate(root.encode())])).build_server_verifier(name)
    verifier.verify(load_certificate((await sent(store))[host]), [])
    assert store.status(host).judgement.state == ("untrusted" if host == HOST else "valid")


async def test_nothing_is_written_without_https(store: RoutedStore) -> None:
    store.route(HOST, schemes=Route.SCHEMES_HTTP)
    assert not await sent(store)
    assert not store.snapshot.cluster.HasField("route_ca")


async def test_the_cluster_renews_its_certificates_and_drops_them_with_the_route(store: RoutedStore) -> None:
    store.route("wiki.lan")
    first = await sent(store)
    store.advance(59 * DAY_S)
    assert await sent(store) == first
    store.advance(2 * DAY_S)
    assert (second := await sent(store)) != first
    await store.renew("Wiki.lan")
    assert await sent(store) != second
    store.route()
    await store.settle()
    assert not store.snapshot.certificates
    with pytest.raises(NotFoundError):
        await store.renew("wiki.lan")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
async def test_a_secret_is_read_in_any_order_and_encoding(store: RoutedStore, encoding: str) -> None:
    text = (OWN.key_pem + OTHER_CA.chain_pem + OWN.chain_pem).decode()
    set_secret(store, text.replace("\n", "\r\n").encode(encoding))
    store.route(HOST, certificate_secret="tls")
    assert await sent(store) == {HOST: OWN.chain_pem + OTHER_CA.chain_pem + OWN.key_pem}


def with_key(key: object, encryption: object) -> bytes:
    return OWN.chain_pem + key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, encryption)


UNUSABLE = {
    "no private key": lambda: OWN.chain_pem,
    "no readable certificate": lambda: OWN.key_pem,
    "does not belong": lambda: OWN.chain_pem + new_key_pem(),
    "encrypted": lambda: with_key(load_key(OWN.key_pem), BestAvailableEncryption(b"word")),
    "RSA of 2048": lambda: with_key(rsa.generate_private_key(65537, 1024), NoEncryption()),
    "expired on": lambda: pem_of(issue(OTHER_CA, HOST, time.time() - 100 * DAY_S)),
    "not valid before": lambda: pem_of(issue(OTHER_CA, HOST, time.time() + DAY_S)),
    "is for example.com, not for shop": lambda: pem_of(issue(OTHER_CA, "example.com", time.time())),
    "no subject alternative name": lambda: pem_of(OTHER_CA),
    "larger than 64 KiB": lambda: pem_of(OWN) * 200,
}


@pytest.mark.parametrize("reason", UNUSABLE)
async def test_an_unusable_secret_is_explained_and_replaces_no_good_version(store: RoutedStore, reason: str) -> None:
    bad = UNUSABLE[reason]()
    store.route(HOST, certificate_secret="tls")
    for data, origin, state in [
        (bad, "cluster", "failed"),
        (pem_of(OWN), "secret", "valid"),
        (bad, "secret", "not renewed"),
    ]:
        set_secret(store, data)
        await store.settle()
        assert (store.status().origin, store.status().judgement.state) == (origin, state)
    assert reason in store.status().judgement.reason


async def test_the_end_of_an_own_certificate_is_announced(store: RoutedStore) -> None:
    set_secret(store, pem_of(OWN))
    store.route(HOST, certificate_secret="tls")
    for days, origin, reason in [(80, "secret", "expires on"), (11, "cluster", "expired on")]:
        store.advance(days * DAY_S)
        await store.settle()
        assert store.status().origin == origin
        assert reason in store.status().judgement.reason
    with pytest.raises(RefusedError, match="comes from a secret"):
        await store.renew()


def with_account(cluster: Cluster) -> Cluster:
    changed = copy_of(cluster)
    changed.acme.config.directory = changed.acme.url = UNUSED_URL
    changed.acme.key_pem = new_key_pem()
    return changed


async def test_keys_are_in_snapshots_but_in_no_watch_event_or_audit_record(store: RoutedStore) -> None:
    await store.rpcs.GetRouteCa(GetRouteCaRequest())
    store.put(with_account(store.snapshot.cluster))
    store.route("wiki.lan")
    await store.settle()
    await store.renew("wiki.lan")
    store.change_cluster()
    view = store.snapshot
    shown = [line for log in (view.audit, view.events) for _, line in log.after(0)]
    async for message in WatchRpcs(store).Watch(WatchRequest(resume_from=1)):
        shown.append(message.SerializeToString())
        if message.version == view.index:
            break
    assert b"PRIVATE KEY" not in b"".join(shown)
    assert codec.load(b"".join(codec.dump(view))).certificates == view.certificates


@pytest.mark.parametrize("was_manager", [False, True])
async def test_what_a_compromised_node_knew_is_replaced_once_it_is_out(store: RoutedStore, was_manager: bool) -> None:
    lost = node("n2")
    lost.was_manager = was_manager
    store.put(lost, with_account(store.snapshot.cluster))
    set_secret(store, pem_of(OWN))
    store.route(HOST, "wiki.lan", certificate_secret="tls")
    before, root = await sent(store), store.snapshot.cluster.route_ca
    answer = await CompromisedNodeRpcs(store).RemoveCompromisedNode(RemoveCompromisedNodeRequest(id="n2"))
    assert [secret.name for secret in answer.secrets] == ["tls"]
    assert await sent(store) == before
    store.change_cluster(keys_exposed=False)
    assert (await sent(store))["wiki.lan"] != before["wiki.lan"]
    assert answer.route_ca_changes == (store.snapshot.cluster.route_ca != root) == was_manager
    assert bool(answer.acme_directory) == (not store.snapshot.cluster.acme.key_pem) == was_manager


def test_which_names_are_ordered() -> None:
    hosts = [HOST, "*.example.com", "a.test", "a.home.arpa", "a.localhost", "nas", "192.0.2.1"]
    assert [host for host in hosts if needs.can_order(host, AcmeConfig())] == hosts[:2]
    assert [host for host in hosts if needs.can_order(host, AcmeConfig(private_names=True))] == hosts[:4]


def test_leaders_that_die_in_every_attempt_stay_within_the_rate_limit() -> None:
    certificate, cluster, attempts = Certificate(), with_account(Cluster()), 0
    while (now_s := orders.next_order_s(certificate, cluster)) < 3600:
        orders.begin(certificate, cluster, b"key", now_s)
        attempts += 1
    assert attempts == orders.MAX_ATTEMPTS_AN_HOUR


def test_another_ca_or_a_compromised_node_makes_a_certificate_due() -> None:
    certificate, cluster = Certificate(acme={"source": UNUSED_URL, "renew_s": 500}), with_account(Cluster())
    assert orders.next_order_s(certificate, cluster) == 500
    assert orders.next_order_s(certificate, with_account(Cluster(route_key_generation=1))) == 0
    cluster.acme.config.directory += "2"
    assert orders.next_order_s(certificate, cluster) == 0


@pytest.mark.parametrize(
    ("config", "others", "reason"),
    [
        ({}, {}, "--accept-terms"),
        ({"directory": "http://127.0.0.1:0/"}, {}, "https:// URL"),
        ({"directory": f"{UNUSED_URL}\nx"}, {}, "https:// URL"),
        ({"email": "a@b.test,c@d.test"}, {}, "a single one"),
        ({"ca_pem": "text"}, {}, "PEM"),
        ({"ca_pem": "x" * 40000}, {}, "32 KiB"),
        ({}, {"eab_kid": "id"}, "needs both"),
    ],
)
async def test_bad_settings_are_refused(store: RoutedStore, config: dict, others: dict, reason: str) -> None:
    with pytest.raises(BadRequestError, match=reason):
        await store.rpcs.SetAcme(SetAcmeRequest(config={"directory": UNUSED_URL} | config, **others))
