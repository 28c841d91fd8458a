"""A commit that fails gets advice that a follow can take."""

from types import SimpleNamespace

import pytest
from swarm_api.client.errors import ClientError
from swarm_api.types_pb2 import Remedy
from swarm_manager.git_checkout.deploy_process import _explained


@pytest.mark.parametrize(("rpc", "needs_checkout"), [("DeployStack", True), ("FollowStack", False)])
def test_only_an_option_of_a_deploy_needs_a_checkout(rpc: str, needs_checkout: bool) -> None:
    error = ClientError("It was refused.")
    error.detail = SimpleNamespace(remedy=Remedy(rpc=rpc, field="overwrite"))
    assert ("in a checkout" in _explained(error)) == needs_checkout
