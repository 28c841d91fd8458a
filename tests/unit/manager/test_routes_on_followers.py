"""Only the leader's probes show that a route serves, so a follower asks it even for a stale listing."""

import grpc
import pytest
from swarm_api.routes_pb2 import ListRoutesRequest, ListRoutesResponse
from swarm_manager.control.routes import RouteRpcs
from swarm_manager.rpc.permissions import read_rules
from swarm_manager.rpc.status import StatusError

from tests.unit.manager.routed_store import HOST, RoutedStore

STALE = ListRoutesRequest(names=["web"], stale=True)


def follower(leader_id):
    store = RoutedStore()
    store.route(HOST)
    store.leads, store.leader_id = False, leader_id
    return store


async def test_the_leader_answers():
    leaders = ListRoutesResponse(routes=[{"judgement": {"state": "serving"}}])

    async def ask(method, request):
        assert method in read_rules()
        assert request == ListRoutesRequest(names=["web"])
        return leaders.SerializeToString()

    assert await RouteRpcs(follower("m2"), ask=ask).ListRoutes(STALE) == leaders


@pytest.mark.parametrize("leader_id", ["", "m2"])
async def test_without_its_answer_the_own_copy_is_shown(leader_id):
    async def ask(method, request):
        raise StatusError(grpc.StatusCode.UNAVAILABLE, "No manager leads.")

    listed = await RouteRpcs(follower(leader_id), ask=ask).ListRoutes(STALE)
    assert [status.service for status in listed.routes] == ["web"]
