"""What a real BuildKit makes of the archives that clients send as a context."""

import asyncio
import gzip
import io
import json
import os
import tarfile
from pathlib import Path

import pytest
from swarm_api.builds_pb2 import BuildImageRequest, BuildStart
from swarm_api.defaults import ADDED_DOCKERFILE
from swarm_api.node_paths import NodePaths
from swarm_worker.engine.api import DockerApi
from swarm_worker.engine.http import EngineHttp
from swarm_worker.engine.images import DockerImages
from swarm_worker.images.service import ImageService
from swarm_worker.images.store import ImageStore
from swarm_worker.rpc.builds import BuildRpcs
from swarm_worker.tasks.runtime import RefusedError

from testbed.cluster import Testbed
from tests.engines import EACH_OTHER, fetched
from tests.unit.nameless_files import nameless_files_in
from tests.unit.worker.waiting import until

RECIPE = b"FROM busybox:local\nCOPY . /c\n"
PART_BYTES = 256 * 1024


@pytest.fixture(scope="module", params=["installed", *EACH_OTHER])
def host(request):
    engine = None if request.param == "installed" else fetched(request.param)
    with Testbed(f"wb{os.getpid()}") as bed:
        yield bed.up(1, images=["busybox:local"], engine=engine)[0]


class Builder:
    """The worker's builds on a host's engine."""

    def __init__(self, host, folder):
        self.host = host
        api = DockerApi(f"unix://{host.engine.socket}")
        self.http = EngineHttp(api)
        images = ImageService(ImageStore(DockerImages(api), folder), None, lambda: asyncio.sleep(0))
        self.rpcs = BuildRpcs(self.http, None, NodePaths(folder, Path("/dev/shm")), None, images)
        self.output = ""

    async def build(self, context, dockerfile="", *, is_whole=True):
        """Build the image `built`, and return its id."""

        async def requests():
            start = BuildStart(service="web", image="built", dockerfile=dockerfile, options={"tags": ["built"]})
            yield BuildImageRequest(start=start)
            for offset in range(0, len(context), PART_BYTES):
                yield BuildImageRequest(context=context[offset : offset + PART_BYTES])
            if is_whole:
                yield BuildImageRequest(context=b"")

        answers = [answer async for answer in self.rpcs.BuildImage(requests())]
        self.output = "".join(answer.output for answer in answers)
        return answers[-1].digest

    def run(self, script):
        command = ["docker", "run", "--rm", "--network=none", "--workdir=/c", "built", "sh", "-c", script]
        return self.host.run(command).stdout.splitlines()


@pytest.fixture
async def builder(host, tmp_path):
    made = Builder(host, tmp_path)
    yield made
    await made.rpcs._background.cancel()
    await made.http.close()


def entry(name, data=b"", **fields):
    info = tarfile.TarInfo(name)
    info.size = len(data)
    for field, value in fields.items():
        setattr(info, field, value)
    return info, io.BytesIO(data)


def archive(*entries, compression=""):
    file = io.BytesIO()
    with tarfile.open(fileobj=file, mode=f"w:{compression}") as tar:
        for info, data in entries:
            tar.addfile(info, data)
    return file.getvalue()


async def test_buildkit_can_read_a_context_twice(builder):
    """The program of a `# syntax` line does so, and the engine gives out a request's body only once."""
    await builder.build(archive(entry("Dockerfile", RECIPE)), "Dockerfile")
    assert "load remote build context" not in builder.output
    assert builder.run("ls -A") == ["Dockerfile"]


@pytest.mark.parametrize(
    ("asked", "name", "listed"),
    [
        ("", "Dockerfile", ["./Dockerfile"]),
        ("", "dockerfile", ["./dockerfile"]),
        ("./a/b/Recipe", "a/b/Recipe", ["./a/b/Recipe"]),
        ("link", "a/Recipe", ["./a/Recipe"]),
        (ADDED_DOCKERFILE, ADDED_DOCKERFILE, []),
    ],
)
async def test_the_dockerfile_is_found(builder, asked, name, listed):
    await builder.build(archive(entry(name, RECIPE), entry("link", type=tarfile.SYMTYPE, linkname=name)), asked)
    assert builder.run("find -type f") == listed


@pytest.mark.parametrize("compression", ["gz", "bz2", "xz"])
async def test_a_context_may_be_compressed(builder, compression):
    data = compression.encode() * PART_BYTES
    await builder.build(archive(entry("Dockerfile", RECIPE), entry("f", data), compression=compression))
    assert builder.run("cat f") == [data.decode()]


async def test_files_keep_their_modes_times_and_links_and_belong_to_root(builder):
    await builder.build(
        archive(
            entry(".", type=tarfile.DIRTYPE, mode=0o755, mtime=0.5),
            entry("./Dockerfile", RECIPE),
            entry("z", b"same\n", mode=0o4750, uid=1000, gid=1000, mtime=86400),
            entry("hard", type=tarfile.LNKTYPE, linkname="./z", mode=0o4750, mtime=86400),
            entry("/rooted", b"old\n", type=tarfile.AREGTYPE),
            entry("soft", type=tarfile.SYMTYPE, linkname="/nowhere"),
            entry("empty", type=tarfile.DIRTYPE, mode=0o1777),
            entry("pipe", type=tarfile.FIFOTYPE),
            entry("zero", type=tarfile.CHRTYPE, devmajor=1, devminor=5),
        )
    )
    assert builder.run("stat -c '%n %A %u:%g' *") == [
        "Dockerfile -rw-r--r-- 0:0",
        "empty drwxrwxrwt 0:0",
        "hard -rwsr-x--- 0:0",
        "rooted -rw-r--r-- 0:0",
        "soft lrwxrwxrwx 0:0",
        "z -rwsr-x--- 0:0",
    ]
    assert builder.run("cat hard rooted; readlink soft; stat -c %Y z") == ["same", "old", "/nowhere", "86400"]


async def test_only_the_client_applies_dockerignore(builder):
    """It may have had other rules, from DOCKERFILE.dockerignore."""
    await builder.build(archive(entry("Dockerfile", RECIPE), entry(".dockerignore", b"kept\n"), entry("kept")))
    assert builder.run("ls -A") == [".dockerignore", "Dockerfile", "kept"]


async def test_a_dockerignore_may_be_long(builder):
    """BuildKit puts each pattern into a header of its call."""
    patterns = "".join(f"**/pattern-{number}\n" for number in range(2000))
    await builder.build(archive(entry("Dockerfile", RECIPE), entry(".dockerignore", patterns.encode())))
    assert builder.run("ls") == ["Dockerfile"]


async def test_names_and_patterns_need_not_be_ascii(builder):
    recipe = entry("Rezept-ä", "FROM busybox:local\nCOPY größe /c/f\n".encode())
    await builder.build(archive(recipe, entry("größe", b"1"), entry(".dockerignore", "für\n".encode())), "Rezept-ä")
    assert builder.run("cat f") == ["1"]


async def test_the_cache_goes_by_contents_and_not_by_times(builder):
    recipe = RECIPE + b"RUN cat /proc/sys/kernel/random/uuid >/id\n"
    first = await builder.build(archive(entry("Dockerfile", recipe), entry("f", b"one")))
    assert await builder.build(archive(entry("Dockerfile", recipe), entry("f", b"one", mtime=9))) == first
    await builder.build(archive(entry("Dockerfile", recipe), entry("f", b"two")))
    assert builder.run("cat f") == ["two"]


async def test_builds_of_one_context_share_its_copy_in_the_cache(builder):
    def copies():
        command = ["curl", "-s", "--unix-socket", builder.host.engine.socket, "http://engine/system/df"]
        records = json.loads(builder.host.run(command).stdout)["BuildCache"]
        return [record for record in records if record["Type"] == "source.local" and record["Size"] >= size]

    size = 2**22  # more than that of the other tests' contexts
    for _ in range(2):
        await builder.build(archive(entry("Dockerfile", RECIPE), entry("large", bytes(size))))
        await until(lambda: (found := copies()) and not any(record["InUse"] for record in found), 60)
    assert len(copies()) == 1


@pytest.mark.parametrize(
    ("context", "is_whole", "reason"),
    [
        pytest.param(archive(entry("Dockerfile", RECIPE)), False, "is incomplete", id="interrupted"),
        pytest.param(archive(entry("Dockerfile", b"WRONG")), True, "WRONG", id="failing"),
        pytest.param(archive(entry("f")), True, "no such file", id="no Dockerfile"),
        pytest.param(b"", True, "not a whole tar archive", id="empty"),
        pytest.param(archive(entry("f", bytes(9999)))[:999], True, "not a whole tar archive", id="cut"),
        pytest.param(gzip.compress(archive(entry("f", bytes(2**20))))[:-9], True, "not a whole tar", id="cut gzip"),
        pytest.param(archive(entry("../f")), True, "is outside", id="outside"),
        pytest.param(archive(entry("f", type=tarfile.LNKTYPE, linkname="g")), True, "lacks", id="lost link"),
        pytest.param(archive(entry("f", type=tarfile.GNUTYPE_SPARSE)), True, "sparse", id="sparse"),
    ],
)
async def test_a_build_that_fails_says_why_and_keeps_no_copy(builder, tmp_path, context, is_whole, reason):
    with pytest.raises(RefusedError, match=reason):
        await builder.build(context, is_whole=is_whole)
    assert not nameless_files_in(tmp_path)
