"""A request is refused for the cluster's version only by the latest state."""

import pytest
from swarm_api.images_pb2 import ImportImageRequest, InspectImageRequest
from swarm_api.releases import RELEASE
from swarm_manager.errors import RefusedError, UnavailableError
from swarm_manager.rpc.permissions import read_rules
from swarm_manager.rpc.skew import checking_features

from tests.unit.manager.stores import cluster
from tests.unit.manager.test_auth import Store

RULES = read_rules()
INSPECT = "/swarm.v1.Images/InspectImage"
IMPORT = "/swarm.v1.Images/ImportImage"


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

    return await checking_features({INSPECT: count}, RULES, store)[INSPECT](InspectImageRequest())


async def with_a_stream(store):
    """Return how many requests reach the servicer."""

    async def count(requests):
        return len([request async for request in requests])

    async def one_request():
        yield ImportImageRequest()

    return await checking_features({IMPORT: count}, RULES, store)[IMPORT](one_request())


@pytest.mark.parametrize("call", [with_one_request, with_a_stream])
async def test_a_manager_that_is_behind_takes_what_the_cluster_has(call):
    assert await call(just_started(RELEASE)) == 1


@pytest.mark.parametrize("call", [with_one_request, with_a_stream])
async def test_a_refusal_names_the_version_that_the_cluster_has_now(call):
    with pytest.raises(RefusedError, match=r"this cluster is at 0\.2:"):
        await call(just_started("0.2"))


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
