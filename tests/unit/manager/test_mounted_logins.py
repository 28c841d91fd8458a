"""No one can mount the login to a registry."""

import pytest
from swarm_api import control_pb2 as api
from swarm_api.images.registry_logins import login_secret, own_login
from swarm_api.kinds import SECRET
from swarm_api.objects_pb2 import Secret
from swarm_api.specs_pb2 import SecretSpec

from tests.unit.manager.stores import MemoryStore
from tests.unit.manager.test_permitted import Ask, ask, door, refused, store
from tests.unit.manager.test_team_policy import (
    REFUSED,
    before_finalize,
    changed_command,
    creation,
    problems,
    spec_of,
    stored,
)

__all__ = ["ask", "door", "store"]

HOST = "reg.example"
LOGIN = f"shop_registry.{HOST}"


@pytest.mark.parametrize("who", ["bob", "alice"])
async def test_no_one_mounts_a_login_or_makes_it_a_plain_secret(store: MemoryStore, ask: Ask, who: str) -> None:
    store.put(Secret(id="login", spec=login_secret("shop", HOST, "ann", "token")))
    assert "is a login" in refused(await ask(who, "CreateService", creation("shop_look", secret=LOGIN)), REFUSED)
    elsewhere = login_secret("shop", "other.example", "ann", "")
    for spec in (SecretSpec(), SecretSpec(annotations={"labels": elsewhere.annotations.labels})):
        said = refused(await ask(who, "UpdateSecret", api.UpdateSecretRequest(id=LOGIN, spec=spec)), REFUSED)
        assert "keeps the label" in said
    renewed = login_secret("shop", HOST, "ann", "next")
    await ask(who, "UpdateSecret", api.UpdateSecretRequest(id=LOGIN, spec=renewed))
    assert (store.snapshot.named(SECRET, LOGIN) or Secret()).spec.data == b"next"


async def test_a_mounted_secret_does_not_become_a_login(store: MemoryStore, ask: Ask) -> None:
    login = own_login(spec_of("shop_web"), "ann", "token")
    name = login.annotations.name
    await ask("bob", "CreateSecret", api.CreateSecretRequest(spec=SecretSpec(annotations={"name": name}, data=b"x")))
    await ask("bob", "CreateService", creation("shop_look", secret=name))
    for spec in (login, SecretSpec(annotations=login.annotations)):
        refused(await ask("alice", "UpdateSecret", api.UpdateSecretRequest(id=name, spec=spec)), REFUSED)
    assert (store.snapshot.named(SECRET, name) or Secret()).spec.data == b"x"


async def test_a_login_that_was_mounted_before_the_upgrade_stays_until_a_deploy(store: MemoryStore, ask: Ask) -> None:
    before_finalize(store)
    store.put(Secret(id="login", spec=login_secret("shop", HOST, "ann", "token")))
    await ask("bob", "CreateService", creation("shop_look", secret=LOGIN))
    await ask("alice", "FinalizeUpgrade", api.FinalizeUpgradeRequest())
    assert problems(store) == [f"login_mounted/{stored(store, 'shop_look').id}"]
    scaled = api.UpdateServiceRequest(id="shop_look", spec=stored(store, "shop_look").spec)
    scaled.spec.replicated.replicas = 3
    await ask("bob", "UpdateService", scaled)
    await ask("bob", "UpdateSecret", api.UpdateSecretRequest(id=LOGIN, spec=login_secret("shop", HOST, "ann", "next")))
    spec = stored(store, "shop_look").spec
    assert spec.replicated.replicas == 3
    assert store.snapshot.secrets[spec.task.container.secrets[0].secret_id].spec.data == b"next"
    assert "secret create" in refused(await ask("bob", "UpdateService", changed_command(store, "shop_look")), REFUSED)
