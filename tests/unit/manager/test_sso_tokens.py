"""The tokens of a user from single sign-on end 30 days after the last login."""

import time

import pytest
from swarm_api.control_pb2 import FinalizeUpgradeRequest
from swarm_api.kinds import USER
from swarm_api.releases import PREVIOUS_RELEASE
from swarm_manager.ca import user_certificates, web_sessions
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.times import SECOND_NS, timestamp
from swarm_manager.errors import DeniedError

from tests.unit.manager.test_oidc import SignOn, sso  # noqa: F401 - a fixture

DAY_NS = 86_400 * SECOND_NS
SESSION = web_sessions.SESSION


def give_token_and_session(sign_on: SignOn, name: str) -> None:
    user = copy_of(sign_on.store.snapshot.named(USER, name))
    ends_at = timestamp(time.time_ns() + 365 * DAY_NS)
    user.certificates.add(fingerprint="token", ends_at=ends_at)
    user.certificates.add(fingerprint="session", ends_at=ends_at, kind=SESSION)
    sign_on.store.put(user)


def refusal_after(sign_on: SignOn, days: int, name: str = "ann") -> DeniedError | None:
    return user_certificates.refusal(sign_on.store.snapshot, name, "token", time.time_ns() + days * DAY_NS)


async def test_only_a_login_prolongs_tokens_and_sessions(sso):  # noqa: F811
    ann = copy_of(await sso.log_in())
    ann.oidc.last_login_at.seconds -= 20 * 86_400
    sso.store.put(ann)
    for name in ("ann", "root"):
        give_token_and_session(sso, name)
    sso.config.mappings[0].roles[0].role = "viewer"
    await sso.save()  # which rewrites the user
    assert refusal_after(sso, 9) is None
    assert "single sign-on was more than 30 days ago" in str(refusal_after(sso, 11))
    assert refusal_after(sso, 300, "root") is None
    session = web_sessions.WebProof(SESSION, "session", ann.id)
    with pytest.raises(DeniedError, match="30 days"):
        web_sessions.find(sso.store.snapshot, session, time.time_ns() + 11 * DAY_NS)

    await sso.log_in()
    assert refusal_after(sso, 29) is None
    assert refusal_after(sso, 31) is not None


async def test_in_an_upgraded_cluster_the_days_count_from_finalize(sso):  # noqa: F811
    cluster = copy_of(sso.store.snapshot.cluster)
    cluster.version = str(PREVIOUS_RELEASE)
    sso.store.put(cluster)
    await sso.log_in()
    give_token_and_session(sso, "ann")
    assert refusal_after(sso, 300) is None
    await sso.control.FinalizeUpgrade(FinalizeUpgradeRequest())
    assert refusal_after(sso, 29) is None
    assert refusal_after(sso, 31) is not None
