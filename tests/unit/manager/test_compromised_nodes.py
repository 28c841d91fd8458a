"""One command for a machine that someone else controls."""

import pytest
from swarm_api.ca_pb2 import RenewNodeCertificateRequest
from swarm_api.control_pb2 import RemoveCompromisedNodeRequest, RemoveCompromisedNodeResponse
from swarm_api.images.registry_logins import REGISTRY_LABEL
from swarm_api.naming import BUILDER_LABEL
from swarm_api.objects_pb2 import Secret, Service, Task, User
from swarm_api.security.identity import utc_now
from swarm_api.security.trust_digest import trust_digest
from swarm_api.types_pb2 import NodeRole
from swarm_manager.ca import pki
from swarm_manager.ca.rotation import trusted
from swarm_manager.ca.unlock_key import new_unlock_key
from swarm_manager.control.all_rpcs import ControlRpcs
from swarm_manager.control.node_certificates import NodeCertificateRpcs
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import RefusedError
from swarm_manager.leader.ca_rotation import CaRotator
from swarm_manager.rpc.auth import USER, WORKER, Caller, set_caller
from swarm_manager.store.interface import MemberStatus

from tests.unit.manager.in_process_manager import CA
from tests.unit.manager.stores import MemoryStore, cluster, node
from tests.unit.manager.valid_requests import CSR


@pytest.fixture
def store() -> MemoryStore:
    """Managers m1 (leads), m2 and m3; w1 ran a task that reads `password`, of two secrets."""
    made = MemoryStore()
    begun = cluster()
    begun.root_ca.certificate_pem, begun.root_ca.key_pem = CA.certificate_pem, CA.key_pem
    begun.unlock_key = new_unlock_key()
    secrets = [Secret(id=name) for name in ("password", "token")]
    for secret in secrets:
        secret.spec.annotations.name = secret.id
    service = Service(id="s1")
    service.spec.annotations.name = "web"
    service.spec.task.container.image = "registry.example.com:5000/web:1"
    service.spec.task.container.secrets.add(secret_id="password", secret_name="password")
    task = Task(id="t1", service_id="s1", slot=1, node_id="w1", spec=service.spec.task)
    ann = User(id="u1")
    ann.spec.annotations.name = "ann"
    ann.spec.roles.add(role="admin")
    ann.certificates.add(fingerprint="f1")
    ann.certificates.add(fingerprint="f2")
    managers = [node(name, NodeRole.NODE_ROLE_MANAGER) for name in ("m1", "m2", "m3")]
    made.put(begun, *managers, node("w1"), *secrets, service, task, ann)
    made.members = {
        one.id: MemberStatus(one.id, f"10.0.0.{number}:2378", voter=True, reachable=True)
        for number, one in enumerate(managers, 1)
    }
    set_caller(Caller(USER, "ann", fingerprint="f2"))
    return made


async def remove(store: MemoryStore, name: str) -> RemoveCompromisedNodeResponse:
    return await ControlRpcs(store).RemoveCompromisedNode(RemoveCompromisedNodeRequest(id=name, request_id="r"))


async def test_a_workers_exposure_is_what_its_tasks_could_read(store: MemoryStore) -> None:
    answer = await remove(store, "w1")
    assert [(secret.name, list(secret.services)) for secret in answer.secrets] == [("password", ["web"])]
    assert (list(answer.registries), list(answer.users)) == (["registry.example.com:5000"], [])
    assert (answer.was_manager, answer.unlock_key_changes) == (False, True)
    assert "w1" not in store.snapshot.nodes
    assert "w1" in store.snapshot.cluster.revoked_nodes


async def test_a_builder_may_have_had_every_login_to_a_registry(store: MemoryStore) -> None:
    builder = node("w2")
    builder.spec.annotations.labels[BUILDER_LABEL] = "true"
    store.put(
        builder, Secret(id="l1", spec={"annotations": {"name": "login", "labels": {REGISTRY_LABEL: "r.example"}}})
    )
    assert [secret.name for secret in (await remove(store, "w2")).secrets] == ["login"]


async def test_a_manager_knew_every_secret_and_could_have_any_certificate_issued(store: MemoryStore) -> None:
    answer = await remove(store, "m3")
    assert [secret.name for secret in answer.secrets] == ["password", "token"]
    assert list(answer.users) == ["ann"]
    (ann,) = store.snapshot.users.values()
    assert [one.HasField("revoked_at") for one in ann.certificates] == [True, False], "the caller's own stays"


async def test_a_demoted_manager_knew_as_much(store: MemoryStore) -> None:
    demoted = node("m4", NodeRole.NODE_ROLE_MANAGER)
    demoted.spec.role = NodeRole.NODE_ROLE_WORKER
    store.put(demoted)
    set_caller(Caller(WORKER, "m4"))
    await NodeCertificateRpcs(store).RenewNodeCertificate(RenewNodeCertificateRequest(csr_pem=CSR))
    assert store.snapshot.nodes["m4"].role == NodeRole.NODE_ROLE_WORKER
    set_caller(Caller(USER, "ann", fingerprint="f2"))
    answer = await remove(store, "m4")
    assert (answer.was_manager, len(answer.secrets), list(answer.users)) == (True, 2, ["ann"])


async def test_new_keys_are_made_when_the_manager_can_no_longer_read_them(store: MemoryStore) -> None:
    before, rotator = copy_of(store.snapshot.cluster), CaRotator(store)
    await remove(store, "m3")
    await rotator.replace_exposed(1)
    assert store.snapshot.cluster.unlock_key == before.unlock_key, "it is still a member, and is sent every commit"
    del store.members["m3"]
    await rotator.replace_exposed(1)
    after = store.snapshot.cluster
    assert after.unlock_key not in ("", before.unlock_key)
    assert {after.root_ca.join_tokens.worker, after.root_ca.join_tokens.manager}.isdisjoint(
        {before.root_ca.join_tokens.worker, before.root_ca.join_tokens.manager}
    )
    assert after.root_ca.rotation.force
    await rotator.replace_exposed(1)
    assert store.snapshot.cluster == after, "once"


async def test_a_next_ca_that_the_node_knew_is_replaced_as_well(store: MemoryStore) -> None:
    known = copy_of(store.snapshot.cluster)
    next_ca = pki.create_ca("c1", utc_now())
    known.root_ca.rotation.certificate_pem, known.root_ca.rotation.key_pem = next_ca.certificate_pem, next_ca.key_pem
    store.put(known)
    rotator = CaRotator(store)
    await remove(store, "w1")
    await rotator.replace_exposed(1)
    seen = set()
    for _ in range(4):
        root = store.snapshot.cluster.root_ca
        seen.add(root.certificate_pem)
        for one in store.snapshot.nodes.values():
            changed = copy_of(one)
            changed.description.trusted_ca = trust_digest(trusted(root))
            store.put(changed)
        await rotator.step(1)
    root = store.snapshot.cluster.root_ca
    assert not root.HasField("rotation")
    assert root.certificate_pem not in seen


async def test_the_leader_does_not_make_new_keys_for_itself(store: MemoryStore) -> None:
    with pytest.raises(RefusedError, match="leads the cluster"):
        await remove(store, "m1")
    store.members["m2"] = MemberStatus("m2", "10.0.0.2:2378", voter=True, reachable=False)
    with pytest.raises(RefusedError, match="they need 2"):
        await remove(store, "m3")
