"""A registry that is busy has said nothing about an image."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from swarm_api.registries_pb2 import ResolveImageRequest
from swarm_worker.engine import registry
from swarm_worker.rpc.registries import RegistryRpcs
from swarm_worker.tasks.runtime import RefusedError, UnavailableError

DIGEST = "sha256:" + "a" * 64
busy = pytest.mark.parametrize("answer", ["toomanyrequests: retry later", "unexpected status: 503 Service Unavailable"])


@pytest.fixture(autouse=True)
def without_pauses(monkeypatch):
    monkeypatch.setattr(registry, "_BUSY_PAUSES_S", (0, 0))
    monkeypatch.setattr(registry, "node_login", lambda _: {})


async def resolve(errors):
    def inspect_distribution(*_, **__):
        if errors:
            raise RefusedError(errors.pop())
        return {"Descriptor": {"digest": DIGEST}}

    api = SimpleNamespace(call=lambda _: nullcontext(SimpleNamespace(inspect_distribution=inspect_distribution)))
    worker = SimpleNamespace(_engine=SimpleNamespace(api=api))
    return await RegistryRpcs.ResolveImage(worker, ResolveImageRequest(image="registry.example/app:1"))


@busy
async def test_it_is_asked_again(answer):
    assert (await resolve([answer] * 2)).digest == DIGEST


@busy
async def test_one_that_stays_busy_has_not_refused(answer):
    with pytest.raises(UnavailableError):
        await resolve([answer] * 3)


async def test_one_that_lacks_the_image_is_asked_once():
    with pytest.raises(RefusedError):
        await resolve(["manifest unknown"])
