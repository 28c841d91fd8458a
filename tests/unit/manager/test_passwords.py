"""How often a stranger can guess a user's password, and what the state keeps of it."""

from ipaddress import IPv4Address

import pytest
from swarm_api.ca_pb2 import LoginRequest, SetPasswordRequest
from swarm_api.objects_pb2 import User
from swarm_api.security import password
from swarm_api.security.identity import GUEST
from swarm_manager.ca.user_certificates import new_admin
from swarm_manager.control.passwords import PasswordRpcs
from swarm_manager.core.state import codec
from swarm_manager.errors import ManagerError
from swarm_manager.rpc import budget
from swarm_manager.rpc.auth import LOCAL_ADMIN, Caller, set_caller

from tests.unit.manager.stores import MemoryStore, cluster


async def test_guesses_are_remembered_however_many_names_are_tried(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(budget, "_MANY", 300)
    monkeypatch.setattr(password, "matches", lambda text, hashed: False)
    ann = User(id="u1", password_hash=password.NO_ONE)
    ann.spec.annotations.name = "ann"
    store = MemoryStore()
    store.put(cluster(), ann)
    rpcs = PasswordRpcs(store)

    async def guess(name: str, address: int) -> str:
        set_caller(Caller(GUEST, "", address=f"ipv4:{IPv4Address(address)}:1"))
        with pytest.raises(ManagerError) as refused:
            await rpcs.Login(LoginRequest(user=name, password="a guess"))
        return str(refused.value)

    for address in range(100):
        assert "the password is wrong" in await guess("ann", address)
    assert "too many attempts" in await guess("ann", 100)
    for address in range(1000, 1200):
        assert "the password is wrong" in await guess(f"no-one-{address}", address)
    assert "too many attempts" in await guess("ann", 101)


async def test_of_a_password_that_the_manager_hashes_only_the_hash_is_kept() -> None:
    set_caller(LOCAL_ADMIN, "SetPassword")
    digests = set()
    for text in ("the first password", "another password"):
        store, ann = MemoryStore(), new_admin("ann")
        store.put(cluster(), ann)
        await PasswordRpcs(store).SetPassword(SetPasswordRequest(user="ann", password=text, request_id="r1"))
        assert password.matches(text, store.snapshot.users[ann.id].password_hash)
        assert text.encode() not in b"".join(codec.dump(store.snapshot))
        digests.add(store.snapshot.requests["r1"].fingerprint)
    assert len(digests) == 1


async def test_a_long_name_with_a_wrong_last_character_does_not_hang_the_manager() -> None:
    with pytest.raises(ManagerError, match="the password is wrong"):
        await PasswordRpcs(MemoryStore()).Login(LoginRequest(user="a" * 62 + "!", password="a guess"))
