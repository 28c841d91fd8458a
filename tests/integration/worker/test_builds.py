"""What a real BuildKit makes of the archives that clients send as a context."""

import asyncio
import gzip
import io
import json
import os
import struct
import tarfile
from pathlib import Path

import pytest
import zstandard
from swarm_api.builds_pb2 import BuildImageRequest, BuildStart
from swarm_api.defaults import ADDED_DOCKERFILE
from swarm_api.node_paths import NodePaths
from swarm_worker.engine.api import DockerApi
from swarm_worker.engine.calls import builds
from swarm_worker.engine.http import EngineHttp
from swarm_worker.engine.images import DockerImages
from swarm_worker.images.service import ImageService
from swarm_worker.images.store import ImageStore
from swarm_worker.rpc.builds import BuildRpcs
from swarm_worker.tasks.runtime import RefusedError

from testbed.cluster import Testbed
from tests.engines import OTHERS, fetched
from tests.unit.nameless_files import nameless_files_in
from tests.unit.worker.waiting import until

RECIPE = b"FROM busybox:local\nCOPY . /c\n"
COPY_ALL = b"FROM scratch\nCOPY . /c\n"
PART_BYTES = 256 * 1024


@pytest.fixture(
    scope="module", params=["installed", *(pytest.param(other, marks=pytest.mark.soak) for other in OTHERS)]
)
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

    async def build(self, context, dockerfile="", *, is_whole=True, **options):
        """Build the image `built`, and return its id."""

        async def requests():
            start = BuildStart(service="web", image="built", dockerfile=dockerfile, options=options)
            start.options.tags.append("built")
            yield BuildImageRequest(start=start)
            for offset in range(0, len(context), PART_BYTES):
                yield BuildImageRequest(context=context[offset : offset + PART_BYTES])
            if is_whole:
                yield BuildImageRequest(context=b"")

        answers = [answer async for answer in self.rpcs.BuildImage(requests())]
        return answers[-1].digest

    async def build_by_engine_alone(self, context):
        """Build the image `expected` from a request's body, and return the engine's error, if any."""
        query = {"version": "2", "t": "expected", "nocache": "1"}
        async with self.http.request("POST", "/build", params=query, data=context) as response:
            return "".join([json.loads(line).get("error", "") async for line in response.content])

    async def last_layer(self, image):
        """Return all that an image's last layer says about its files."""
        async with self.http.request("GET", f"/images/{image}:latest/get") as response:
            saved = io.BytesIO(await response.read())
        with tarfile.open(fileobj=saved) as tar:
            name = json.load(tar.extractfile("manifest.json"))[0]["Layers"][-1]
            with tarfile.open(fileobj=tar.extractfile(name)) as layer:
                return [described(layer, member) for member in layer]

    def run(self, script):
        command = ["docker", "run", "--rm", "--network=none", "--workdir=/c", "built", "sh", "-c", script]
        return self.host.run(command).stdout.splitlines()


def described(layer, member):
    facts = member.get_info() | member.pax_headers
    del facts["chksum"]
    if member.mtime > 10**9:  # the time of the build: the tests' own times are earlier
        del facts["mtime"]
    if member.isreg():
        facts["data"] = layer.extractfile(member).read()
    return facts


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


def copying(*entries, compression=""):
    return archive(entry("Dockerfile", COPY_ALL), *entries, compression=compression)


def hard_link(name, target):
    return entry(name, type=tarfile.LNKTYPE, linkname=target)


def sparse(name):
    """Return a file of 8 KiB, of which only the last two bytes are stored."""
    headers = {"GNU.sparse.major": "1", "GNU.sparse.minor": "0", "GNU.sparse.realsize": "8192", "GNU.sparse.name": name}
    return entry(name, b"1\n8190\n2\n".ljust(tarfile.BLOCKSIZE, b"\0") + b"ab", pax_headers=headers)


CAPABILITY = struct.pack("<5I", 0x02000001, 1 << 10, 0, 0, 0).decode()  # to bind low ports
ATTRIBUTES = {"SCHILY.xattr.security.capability": CAPABILITY, "SCHILY.xattr.user.note": "kept"}
BODIES = {
    **{kind: copying(entry("f", b"1"), compression=kind) for kind in ("gz", "bz2", "xz")},
    "bare Dockerfile": b"FROM busybox:local\nWORKDIR /bare\n",
    "only a Dockerfile": copying(),
    "attributes": copying(entry("server", b"1", pax_headers=ATTRIBUTES)),
    "owners, modes and times": copying(
        entry("program", b"1", mode=0o6750, uid=1000, gid=1001, mtime=86400.5),
        entry("tmp", type=tarfile.DIRTYPE, mode=0o1777, uid=7, mtime=9),
    ),
    "devices and pipes": copying(
        entry("pipe", type=tarfile.FIFOTYPE),
        entry("zero", type=tarfile.CHRTYPE, devmajor=1, devminor=5),
    ),
    "symbolic links": copying(
        entry("d", type=tarfile.DIRTYPE, mode=0o755),
        entry("lost", type=tarfile.SYMTYPE, linkname="/nowhere"),
        entry("to-d", type=tarfile.SYMTYPE, linkname="d"),
        entry("to-d/f", b"1"),
    ),
    "hard links": copying(entry("m", b"1"), hard_link("a", "m"), hard_link("z", "./m")),
    "hard links to what is not copied": archive(
        entry("Dockerfile", b"FROM scratch\nCOPY d /c\n"),
        entry("f", b"1"),
        hard_link("d/a", "f"),
        hard_link("d/b", "f"),
    ),
    "repeated entries": copying(entry("f", b"old"), entry("d/lost"), entry("f", b"new"), entry("d", b"a file now")),
    "missing folders": copying(entry("a/b/f", b"1"), entry("/rooted")),
    "sparse file": copying(sparse("holes")),
    "odd names": copying(entry("/".join(["long" * 50] * 3)), entry(os.fsdecode(b"gr\xf6\xdfe"))),
    "dockerignore": copying(entry(".dockerignore", b"f\n"), entry("f")),
}
# Engines refuse these, or differ on them.
DOUBTFUL_BODIES = {
    "zstd": zstandard.compress(copying(entry("f", b"1"))),
    "compressed Dockerfile": gzip.compress(BODIES["bare Dockerfile"]),
    "no bytes": b"",
    "no entries": archive(),
    "no end": copying(entry("f", b"1"))[: 4 * tarfile.BLOCKSIZE],
    "cut": copying(entry("f", bytes(9999)))[:2999],
    "cut gzip": gzip.compress(copying(entry("f", bytes(2**20))))[:-99],
    "outside": copying(entry("../f")),
    "hard link before its target": copying(hard_link("a", "f"), entry("f")),
}


@pytest.mark.parametrize("kind", BODIES)
async def test_an_image_has_what_the_engine_alone_makes_of_the_body(builder, kind):
    assert not await builder.build_by_engine_alone(BODIES[kind])
    await builder.build(BODIES[kind], no_cache=True)
    assert await builder.last_layer("built") == await builder.last_layer("expected")


@pytest.mark.parametrize("kind", DOUBTFUL_BODIES)
async def test_a_body_is_refused_only_if_the_engine_alone_refuses_it(builder, kind):
    if await builder.build_by_engine_alone(DOUBTFUL_BODIES[kind]):
        with pytest.raises(RefusedError):
            await builder.build(DOUBTFUL_BODIES[kind], no_cache=True)
    else:
        await builder.build(DOUBTFUL_BODIES[kind], no_cache=True)
        assert await builder.last_layer("built") == await builder.last_layer("expected")


async def test_buildkit_can_read_a_context_twice(builder, monkeypatch):
    """The program of a `# syntax` line does so, and the engine gives out a request's body only once."""
    build = builds.build

    async def build_twice(*arguments):
        await build(*arguments)
        return await build(*arguments)

    monkeypatch.setattr(builds, "build", build_twice)
    await builder.build(archive(entry("Dockerfile", RECIPE)), no_cache=True)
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


@pytest.mark.parametrize("dockerfile", ["Dockerfile", ADDED_DOCKERFILE])
async def test_a_file_may_take_several_messages(builder, dockerfile):
    data = b"abc" * PART_BYTES
    await builder.build(archive(entry(dockerfile, RECIPE), entry("f", data)), dockerfile)
    assert builder.run("cat f") == [data.decode()]


async def test_beside_an_added_dockerfile_files_keep_their_modes_times_and_links(builder):
    context = archive(
        entry(ADDED_DOCKERFILE, RECIPE),
        entry("z", mode=0o4750, mtime=86400),
        entry("soft", type=tarfile.SYMTYPE, linkname="/nowhere"),
        entry("empty", type=tarfile.DIRTYPE, mode=0o1777),
    )
    await builder.build(context, ADDED_DOCKERFILE)
    assert builder.run("stat -c '%n %A' *") == ["empty drwxrwxrwt", "soft lrwxrwxrwx", "z -rwsr-x---"]
    assert builder.run("readlink soft; stat -c %Y z") == ["/nowhere", "86400"]


async def test_only_the_client_applies_dockerignore(builder):
    """It may have had other rules, from DOCKERFILE.dockerignore."""
    await builder.build(archive(entry("Dockerfile", RECIPE), entry(".dockerignore", b"kept\n"), entry("kept")))
    assert builder.run("ls -A") == [".dockerignore", "Dockerfile", "kept"]


async def test_a_dockerignore_may_be_long(builder):
    """BuildKit puts each pattern into a header of its call."""
    patterns = "".join(f"**/pattern-{number}\n" for number in range(2000))
    context = archive(entry(ADDED_DOCKERFILE, RECIPE), entry(".dockerignore", patterns.encode()))
    await builder.build(context, ADDED_DOCKERFILE)
    assert builder.run("ls -A") == [".dockerignore"]


@pytest.mark.parametrize("dockerfile", ["Rezept-ä", ADDED_DOCKERFILE])
async def test_names_and_patterns_need_not_be_ascii(builder, dockerfile):
    recipe = entry(dockerfile, "FROM busybox:local\nCOPY größe /c/f\n".encode())
    await builder.build(archive(entry(".dockerignore", "für\n".encode()), recipe, entry("größe", b"1")), dockerfile)
    assert builder.run("cat f") == ["1"]


async def test_the_cache_goes_by_contents_and_not_by_times(builder):
    recipe = RECIPE + b"RUN cat /proc/sys/kernel/random/uuid >/id\n"
    first = await builder.build(archive(entry("Dockerfile", recipe), entry("f", b"one")))
    assert await builder.build(archive(entry("Dockerfile", recipe), entry("f", b"one", mtime=9))) == first
    await builder.build(archive(entry("Dockerfile", recipe), entry("f", b"two")))
    assert builder.run("cat f") == ["two"]


async def test_builds_with_an_added_dockerfile_share_the_context_in_the_cache(builder):
    def copies():
        command = ["curl", "-s", "--unix-socket", builder.host.engine.socket, "http://engine/system/df"]
        records = json.loads(builder.host.run(command).stdout)["BuildCache"]
        return [record for record in records if record["Type"] == "source.local" and record["Size"] >= size]

    size = 2**22  # more than that of the other tests' contexts
    for _ in range(2):
        await builder.build(archive(entry(ADDED_DOCKERFILE, RECIPE), entry("large", bytes(size))), ADDED_DOCKERFILE)
        await until(lambda: (found := copies()) and not any(record["InUse"] for record in found), 60)
    assert len(copies()) == 1


@pytest.mark.parametrize(
    ("context", "dockerfile", "is_whole", "reason"),
    [
        pytest.param(archive(entry("Dockerfile", RECIPE)), "", False, "is incomplete", id="interrupted"),
        pytest.param(archive(entry("Dockerfile", b"WRONG")), "", True, "WRONG", id="failing"),
        pytest.param(archive(entry("f")), "", True, "no such file", id="no Dockerfile"),
        pytest.param(archive(entry("f", bytes(9999)))[:999], ADDED_DOCKERFILE, True, "not a whole tar", id="cut"),
        pytest.param(archive(entry("../f")), ADDED_DOCKERFILE, True, "inside its context", id="outside"),
    ],
)
async def test_a_build_that_fails_says_why_and_keeps_no_copy(builder, tmp_path, context, dockerfile, is_whole, reason):
    with pytest.raises(RefusedError, match=reason):
        await builder.build(context, dockerfile, is_whole=is_whole)
    assert not nameless_files_in(tmp_path)
