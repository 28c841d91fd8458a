"""A request is refused for the cluster's version only by the latest state."""

import pytest
from swarm_api.containers_pb2 import ExecRequest
from swarm_api.control_pb2 import UpdateNodeRequest
from swarm_api.releases import PREVIOUS_RELEASE, RELEASE
from swarm_manager.errors import RefusedError, UnavailableError
from swarm_manager.rpc.permissions import read_rules
from swarm_manager.rpc.skew import checking_features

from tests.unit.manager.stores import cluster
from tests.unit.manager.test_auth import Store
from tests.unit.previous_release import sample_features  # noqa: F401 - a fixture

pytestmark = pytest.mark.usefixtures("sample_features")

RULES = read_rules()
UPDATE = "/swarm.v1.Control/UpdateNode"
EXEC = "/swarm.v1.Containers/Exec"


def just_started(version):
    """Return the store of a manager that is empty until it has caught up with a cluster of this version."""
    latest = cluster()
    latest.version = str(version)
    store = Store()
    store.news.append(latest)
    return store


async def with_one_request(store):
    """Return how many requests reach the servicer."""

    async def count(_request):
        return 1

    request = UpdateNodeRequest(spec={"availability": "NODE_AVAILABILITY_MAINTENANCE"})
    return await checking_features({UPDATE: count}, RULES, store)[UPDATE](request)


async def with_a_stream(store):
    """Return how many requests reach the servicer."""

    async def count(requests):
        return len([request async for request in requests])

    async def one_request():
        yield ExecRequest(start={"detach": True})

    return await checking_features({EXEC: count}, RULES, store)[EXEC](one_request())


@pytest.mark.parametrize("call", [with_one_request, with_a_stream])
async def test_a_manager_that_is_behind_takes_what_the_cluster_has(call):
    assert await call(just_started(RELEASE)) == 1


@pytest.mark.parametrize("call", [with_one_request, with_a_stream])
async def test_a_refusal_names_the_version_that_the_cluster_has_now(call):
    with pytest.raises(RefusedError, match=f"this cluster is at {PREVIOUS_RELEASE}:"):
        await call(just_started(PREVIOUS_RELEASE))


async def test_a_manager_that_cannot_catch_up_advises_no_upgrade():
    store = just_started(RELEASE)
    store.cut_off = True
    with pytest.raises(UnavailableError):
        await with_one_request(store)


async def test_a_request_that_is_admitted_needs_no_quorum():
    store = just_started(RELEASE)
    await store.catch_up()
    store.cut_off = True
    assert await with_one_request(store) == 1
