"""A deploy sends only those pieces of its files that the managers lack."""

import itertools
import random

import grpc
import pytest
from swarm_api.client.errors import InvalidRequestError, RequestError
from swarm_api.control_pb2 import DeployStackRequest, SendFilePiecesRequest
from swarm_api.kinds import CONFIG
from swarm_api.spec._outlines import PIECE_BYTES, digest_of
from swarm_api.spec.archives import PART_BYTES, archives_of, join
from swarm_manager.rpc.status import StatusError

pytestmark = pytest.mark.long
SIZE_BYTES = 600_000
MOUNTS = ["./site:/site:ro", "./site:/site"]


def picture(seed, size_bytes=SIZE_BYTES):
    return random.Random(seed).randbytes(size_bytes // 2).hex().encode()


def site_of(world, mount=MOUNTS[0]):
    checkout = world.checkout("laptop", {"site/index.html": "hello"}, mount=mount)
    (checkout.folder / "site/a.jpg").write_bytes(picture(1))
    (checkout.folder / "site/b.jpg").write_bytes(picture(2))
    return checkout


def bytes_of_deploy(world, checkout):
    world.cluster.requests.clear()
    world.up(checkout)
    return sum(request.ByteSize() for request in world.cluster.requests)


def stored_files(world):
    (parts,) = archives_of(world.cluster.service("shop_web").spec.task.container).values()
    archive = join(world.cluster.get(CONFIG, part.config_name).spec.data for part in parts)
    return {entry.path.decode(): entry.data for entry in archive.entries}


@pytest.mark.parametrize("mount", MOUNTS)
def test_no_file_is_sent_twice(world, mount):
    checkout = site_of(world, mount)
    assert bytes_of_deploy(world, checkout) > 2 * SIZE_BYTES
    assert bytes_of_deploy(world, checkout) < SIZE_BYTES / 20
    (checkout.folder / "site/a.jpg").write_bytes(picture(3, 100_000))
    assert bytes_of_deploy(world, checkout) < 100_000 + SIZE_BYTES / 20
    assert stored_files(world)["a.jpg"] == picture(3, 100_000)
    assert stored_files(world)["b.jpg"] == picture(2)


def test_a_small_file_is_not_sent_twice_either(world):
    checkout = world.checkout("laptop", {}, mount="./logo.png:/logo.png:ro")
    (checkout.folder / "logo.png").write_bytes(picture(1, 200_000))
    world.up(checkout)
    assert bytes_of_deploy(world, checkout) < 10_000


@pytest.mark.parametrize("mount", MOUNTS)
def test_tiny_files_are_not_sent_twice(world, mount):
    files = {f"site/{number}.txt": picture(number, 100).decode() for number in range(500)}
    checkout = world.checkout("laptop", files, mount=mount)
    world.up(checkout)
    world.cluster.requests.clear()
    world.up(checkout)
    assert not any(picture(7, 100) in request.SerializeToString() for request in world.cluster.requests)
    assert stored_files(world)["7.txt"] == picture(7, 100)


@pytest.mark.parametrize("mount", MOUNTS)
def test_managers_that_run_out_of_time_store_the_rest_in_further_calls(world, mount, monkeypatch):
    time_left = itertools.cycle([10, 1])
    monkeypatch.setattr("swarm_manager.control.archive_parts.time_left_s", lambda: next(time_left))
    world.up(site_of(world, mount))
    deploys = [request for request in world.cluster.requests if isinstance(request, DeployStackRequest)]
    assert len(deploys) > 2 * SIZE_BYTES / PART_BYTES
    assert stored_files(world)["a.jpg"] == picture(1)
    assert stored_files(world)["b.jpg"] == picture(2)


def test_an_interrupted_deploy_goes_on(world):
    checkout = site_of(world)
    request = DeployStackRequest(name="shop")
    request.configs.add(annotations={"name": "shop_picture"}, data=picture(1)[:400_000])

    def interrupt(sent_bytes, _total_bytes):
        if sent_bytes > 2 * PIECE_BYTES:
            world.cluster.fails_next.append(StatusError(grpc.StatusCode.INTERNAL, "Interrupted."))

    with pytest.raises(RequestError, match="Interrupted"):
        world.client.stacks.deploy(request, on_sent=interrupt)
    assert bytes_of_deploy(world, checkout) < 2 * SIZE_BYTES - PIECE_BYTES


def test_another_stack_gets_no_piece_of_this_one(world):
    world.up(site_of(world))
    digest = digest_of(picture(1)[:PIECE_BYTES])
    for stack, missing in (("shop", []), ("blog", [digest])):
        request = DeployStackRequest(name=stack, dry_run=True, configs=[{"annotations": {"name": f"{stack}_copy"}}])
        request.outlines.add(configs=[f"{stack}_copy"], spans=[{"digest": digest}])
        assert world.client.connection.call(lambda stub: stub.DeployStack, request).missing_pieces == missing


def test_one_piece_cannot_make_a_request_of_any_size(world):
    piece = picture(1, PIECE_BYTES)
    call = world.client.connection.call
    call(lambda stub: stub.SendFilePieces, SendFilePiecesRequest(stack="shop", pieces=[piece]))
    request = DeployStackRequest(name="shop", outlines=[{"spans": [{"digest": digest_of(piece)}] * 10_000}])
    with pytest.raises(InvalidRequestError, match="at most 24 MiB"):
        call(lambda stub: stub.DeployStack, request)
